//! Limits the items of a long run. The least important go first, and among those the farthest from
//! the violation. Items that are near it or led to it stay.

use super::picture::{Item, ItemId, ItemKind, Omissions, Picture};
use super::slice::is_routine;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The maximum number of items on a page.
const SHOWN_MAX: usize = 20_000;
/// The maximum during the run, when it is not known yet where a violation will be.
const KEPT_MAX: usize = 100_000;
/// This many items before and after the violation always stay.
const NEAR: usize = 5_000;

/// Items with ids that stay valid when others are dropped.
#[derive(Debug, Default)]
pub(super) struct Items {
    kept: BTreeMap<ItemId, Item>,
    next: ItemId,
    left_out: Omissions,
}

impl Items {
    pub(super) fn add(&mut self, item: Item) -> ItemId {
        if self.kept.len() >= KEPT_MAX {
            drop_items(&mut self.kept, KEPT_MAX / 2, self.next, &mut self.left_out);
        }
        let id = self.next;
        self.next = id.saturating_add(1);
        self.kept.insert(id, item);
        id
    }

    /// An item, unless it was dropped.
    pub(super) fn get_mut(&mut self, id: ItemId) -> Option<&mut Item> {
        self.kept.get_mut(&id)
    }

    /// The items, renumbered for the picture, and the counts of those dropped.
    pub(super) fn finish(self) -> (Vec<Item>, Omissions) {
        (numbered(self.kept), self.left_out)
    }
}

/// Drops the items that exceed a page's limit. The causes of the violation must be marked already.
pub(super) fn fit(picture: &mut Picture) {
    if picture.items.len() <= SHOWN_MAX {
        return;
    }
    let until = picture.violation.as_ref().map(|wrong| wrong.at);
    let until = until.unwrap_or(picture.end);
    let around = picture.items.partition_point(|item| item.at <= until);
    let mut items = std::mem::take(&mut picture.items)
        .into_iter()
        .enumerate()
        .collect();
    drop_items(&mut items, SHOWN_MAX, around, &mut picture.left_out);
    picture.items = numbered(items);
}

fn drop_items(
    items: &mut BTreeMap<ItemId, Item>,
    max: usize,
    around: ItemId,
    left_out: &mut Omissions,
) {
    let mut least_important: Vec<_> = items
        .iter()
        .map(|(id, item)| {
            (
                Importance::of(item),
                Reverse(id.abs_diff(around)),
                *id,
                item,
            )
        })
        .filter(|(_, far, _, item)| far.0 > NEAR && !item.in_slice)
        .map(|(importance, far, id, _)| (importance, far, id))
        .collect();
    least_important.sort_unstable();
    least_important.truncate(items.len().saturating_sub(max));
    for (importance, _, id) in least_important {
        items.remove(&id);
        let count = match importance {
            Importance::Lowest => &mut left_out.routine,
            Importance::Low => &mut left_out.messages,
            Importance::Medium | Importance::High => &mut left_out.others,
        };
        *count = count.saturating_add(1);
    }
}

/// The importance of an item, lowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Importance {
    /// A routine message.
    Lowest,
    /// Another message.
    Low,
    /// A store heartbeat or a warning.
    Medium,
    High,
}

impl Importance {
    fn of(item: &Item) -> Self {
        match (item.kind == ItemKind::Message, is_routine(item)) {
            (true, true) => Self::Lowest,
            (true, false) => Self::Low,
            (false, true) => Self::Medium,
            (false, false) => Self::High,
        }
    }
}

/// Renumbers items by position, and removes references to dropped causes.
fn numbered(items: BTreeMap<ItemId, Item>) -> Vec<Item> {
    let ids = items.keys().enumerate();
    let places: BTreeMap<ItemId, ItemId> = ids.map(|(place, id)| (*id, place)).collect();
    let placed = |mut item: Item| {
        let causes = item.causes.iter();
        item.causes = causes.filter_map(|id| places.get(id).copied()).collect();
        item
    };
    items.into_values().map(placed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::explain::picture::ViolationMark;

    /// Gossip, now and then another message, and seldom a write.
    fn run(length: usize) -> Items {
        let mut items = Items::default();
        for number in 0..length {
            let (kind, text) = match number % 100 {
                0 => (ItemKind::Accepted, "writes job 17 (RUNNING)"),
                1..=9 => (ItemKind::Message, "job-hint"),
                _ => (ItemKind::Message, "gossip"),
            };
            items.add(Item {
                causes: number.checked_sub(100).into_iter().collect(),
                in_slice: number == 100,
                ..Item::new(number as u64, 0, kind, text.to_owned())
            });
        }
        items
    }

    fn picture(length: usize, wrong: Option<u64>) -> Picture {
        let (items, left_out) = run(length).finish();
        let mut picture = Picture {
            end: length as u64,
            items,
            left_out,
            violation: wrong.map(|at| ViolationMark {
                at,
                oracle: String::new(),
                what: String::new(),
            }),
            ..Picture::default()
        };
        fit(&mut picture);
        picture
    }

    fn all_of(picture: &Picture, from: u64, to: u64) -> bool {
        let inside = |item: &&Item| (from..to).contains(&item.at);
        picture.items.iter().filter(inside).count() as u64 == to - from
    }

    #[test]
    fn short_run_keeps_all_items() {
        let picture = picture(SHOWN_MAX, None);
        assert_eq!(picture.items.len(), SHOWN_MAX);
        assert_eq!(picture.left_out, Omissions::default());
    }

    /// Nothing near the run's end is dropped.
    #[test]
    fn gossip_is_dropped_before_writes() {
        let picture = picture(90_000, None);
        assert_eq!(picture.items.len(), SHOWN_MAX);
        assert!(all_of(&picture, 85_001, 90_000));
        let writes = |item: &&Item| item.kind == ItemKind::Accepted;
        assert_eq!(picture.items.iter().filter(writes).count(), 900);
        let messages = 0;
        let others = 0;
        let routine = 70_000;
        let left_out = Omissions {
            routine,
            messages,
            others,
        };
        assert_eq!(picture.left_out, left_out);
    }

    #[test]
    fn violation_keeps_surroundings_and_causes() {
        let picture = picture(90_000, Some(30_000));
        assert!(all_of(&picture, 25_002, 35_000));
        assert!(picture.items.iter().any(|item| item.in_slice));
    }

    /// The causes of the remaining items stay the same.
    #[test]
    fn endless_run_is_limited() {
        let picture = picture(3 * KEPT_MAX, None);
        assert_eq!(picture.items.len(), SHOWN_MAX);
        let last = &picture.items[SHOWN_MAX - 1];
        assert_eq!(last.at, 3 * KEPT_MAX as u64 - 1);
        assert_eq!(picture.items[last.causes[0]].at, last.at - 100);
        let Omissions {
            routine,
            messages,
            others,
        } = picture.left_out;
        assert_eq!(routine + messages + others, 3 * KEPT_MAX - SHOWN_MAX);
    }
}
