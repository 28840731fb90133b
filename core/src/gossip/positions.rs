//! Finds an identity's position in a list in constant time, where one message needs hundreds of
//! such lookups.

use crate::identity::Identity;

/// A table with linear probing, at most half full. Incarnations are random, so they are the hash.
pub(crate) struct Positions<'a> {
    slots: Vec<Option<(&'a Identity, usize)>>,
}

impl<'a> Positions<'a> {
    pub(crate) fn new(list: impl ExactSizeIterator<Item = &'a Identity>) -> Self {
        let slots = vec![None; (2 * list.len()).next_power_of_two()];
        let mut positions = Self { slots };
        for (position, identity) in list.enumerate() {
            let slot = positions.slot(identity);
            positions.slots[slot].get_or_insert((identity, position));
        }
        positions
    }

    /// The first position of this identity.
    #[inline]
    pub(crate) fn of(&self, identity: &Identity) -> Option<usize> {
        self.slots[self.slot(identity)].map(|(_, position)| position)
    }

    /// The slot that holds this identity, or else the free one where it belongs.
    #[inline]
    fn slot(&self, identity: &Identity) -> usize {
        let mask = self.slots.len() - 1;
        let mut slot = usize::try_from(identity.incarnation.0 & mask as u64).unwrap_or_default();
        while self.slots[slot].is_some_and(|(other, _)| other != identity) {
            slot = (slot + 1) & mask;
        }
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Address, Incarnation};
    use proptest::prelude::*;

    fn any_identity() -> impl Strategy<Value = Identity> {
        (0..3_u16, 0..8_u64)
            .prop_map(|(port, number)| Identity::new(Address::new("h", port), Incarnation(!number)))
    }

    proptest! {
        #[test]
        fn agrees_with_a_search(
            list in proptest::collection::vec(any_identity(), 0..20), wanted in any_identity()
        ) {
            let searched = list.iter().position(|identity| *identity == wanted);
            prop_assert_eq!(Positions::new(list.iter()).of(&wanted), searched);
        }
    }
}
