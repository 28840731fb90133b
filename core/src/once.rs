//! Keeps a warning from being reported twice.

use std::collections::BTreeSet;

/// Remembers the first `MAX` things that were reported; further ones are not reported at all.
#[derive(Clone, Debug)]
pub(crate) struct Once<T, const MAX: usize>(BTreeSet<T>);

impl<T, const MAX: usize> Default for Once<T, MAX> {
    fn default() -> Self {
        Self(BTreeSet::new())
    }
}

impl<T: Ord, const MAX: usize> Once<T, MAX> {
    /// Whether to report this: it is new, and the limit is not reached.
    pub(crate) fn is_new(&mut self, thing: T) -> bool {
        self.0.len() < MAX && self.0.insert(thing)
    }
}
