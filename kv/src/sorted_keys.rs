//! An ordered set of keys, in pages.
//!
//! A page holds the bytes of neighbouring keys in one allocation. So a short key takes four bytes more
//! than its length, where a tree of single keys takes about fifty.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use super::table::Key;

/// A page with more keys is split.
const PAGE_KEYS: usize = 128;
/// A page with more bytes is split, unless it has a single key.
const PAGE_BYTES: usize = 4 << 10;

/// Pages by their lower bounds. A key belongs to the last page whose bound is not greater.
#[derive(Clone, Debug, Default)]
pub(super) struct SortedKeys(BTreeMap<Key, Page>);

/// Keys in order; at least one.
#[derive(Clone, Debug, Default)]
struct Page {
    bytes: Vec<u8>,
    /// Where each key ends in `bytes`.
    ends: Vec<u32>,
}

impl SortedKeys {
    pub(super) fn insert(&mut self, key: &[u8]) {
        let page = match self.0.range_mut::<[u8], _>((Unbounded, Included(key))).next_back() {
            Some((_, page)) => page,
            None => self.0.entry(Key::new()).or_default(),
        };
        let Err(place) = page.search(key) else { return };
        page.insert(place, key);
        if page.len() > PAGE_KEYS || page.bytes.len() > PAGE_BYTES && page.len() > 1 {
            let upper = page.split_off(page.len() / 2);
            let bound = bound_between(page.key(page.len() - 1), upper.key(0));
            self.0.insert(bound, upper);
        }
    }

    /// Adds a key if it is greater than all others, and returns whether it is.
    pub(super) fn push(&mut self, key: &[u8]) -> bool {
        let Some(mut last) = self.0.last_entry() else {
            self.insert(key);
            return true;
        };
        let page = last.get_mut();
        if key <= page.key(page.len() - 1) {
            return false;
        }
        if page.len() < PAGE_KEYS && page.bytes.len() + key.len() <= PAGE_BYTES {
            page.insert(page.len(), key);
        } else {
            page.shrink();
            let mut next = Page { bytes: Vec::with_capacity(PAGE_BYTES), ends: Vec::with_capacity(PAGE_KEYS) };
            next.insert(0, key);
            let bound = bound_between(page.key(page.len() - 1), key);
            self.0.insert(bound, next);
        }
        true
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        let Some((bound, page)) = self.0.range_mut::<[u8], _>((Unbounded, Included(key))).next_back() else { return };
        let Ok(place) = page.search(key) else { return };
        page.remove(place);
        if page.len() == 0 {
            let bound = bound.clone();
            self.0.remove(&bound);
        }
    }

    /// The keys in a range, in order.
    pub(super) fn range<'a>(
        &'a self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = &'a [u8]> {
        let first = match from {
            Included(key) | Excluded(key) => self.0.range::<[u8], _>((Unbounded, Included(key))).next_back(),
            Unbounded => None,
        };
        let first = first.map_or(&[][..], |(bound, _)| &bound[..]);
        let last = match to {
            Included(key) | Excluded(key) => Included(key.max(first)),
            Unbounded => Unbounded,
        };
        self.0.range::<[u8], _>((Included(first), last)).flat_map(move |(_, page)| {
            let start = match from {
                Included(key) => page.count_less(key),
                Excluded(key) => page.count_up_to(key),
                Unbounded => 0,
            };
            let end = match to {
                Included(key) => page.count_up_to(key),
                Excluded(key) => page.count_less(key),
                Unbounded => page.len(),
            };
            (start..end).map(|place| page.key(place))
        })
    }
}

/// The pages depend on the order of the changes, and don't count.
impl PartialEq for SortedKeys {
    fn eq(&self, other: &Self) -> bool {
        self.range(Unbounded, Unbounded).eq(other.range(Unbounded, Unbounded))
    }
}

impl Eq for SortedKeys {}

impl Page {
    fn len(&self) -> usize {
        self.ends.len()
    }

    fn start(&self, place: usize) -> usize {
        place.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    fn key(&self, place: usize) -> &[u8] {
        &self.bytes[self.start(place)..self.ends[place] as usize]
    }

    /// The place of a key, or the one where it belongs.
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = low.midpoint(high);
            match self.key(middle).cmp(key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    fn count_less(&self, key: &[u8]) -> usize {
        self.search(key).unwrap_or_else(|place| place)
    }

    fn count_up_to(&self, key: &[u8]) -> usize {
        self.search(key).map_or_else(|place| place, |place| place + 1)
    }

    fn insert(&mut self, place: usize, key: &[u8]) {
        let (start, length) = (self.start(place), self.bytes.len());
        grow(&mut self.bytes, key.len());
        grow(&mut self.ends, 1);
        self.bytes.resize(length + key.len(), 0);
        self.bytes.copy_within(start..length, start + key.len());
        self.bytes[start..start + key.len()].copy_from_slice(key);
        self.ends.insert(place, offset(start));
        self.ends[place..].iter_mut().for_each(|end| *end += offset(key.len()));
    }

    fn remove(&mut self, place: usize) {
        let start = self.start(place);
        let length = self.bytes.drain(start..self.ends.remove(place) as usize).len();
        self.ends[place..].iter_mut().for_each(|end| *end -= offset(length));
        if self.bytes.len() < self.bytes.capacity() / 2 {
            self.shrink();
        }
    }

    /// Removes the keys from a place on, and returns them.
    fn split_off(&mut self, place: usize) -> Self {
        let start = self.start(place);
        let mut upper = Self { bytes: self.bytes.split_off(start), ends: self.ends.split_off(place) };
        upper.ends.iter_mut().for_each(|end| *end -= offset(start));
        self.shrink();
        upper
    }

    /// Frees unused memory. Allocators may keep all of a block that `shrink_to_fit` halves.
    fn shrink(&mut self) {
        *self = self.clone();
    }
}

/// The shortest beginning of `upper` that is greater than `lower`.
fn bound_between(lower: &[u8], upper: &[u8]) -> Key {
    let common = lower.iter().zip(upper).take_while(|(one, other)| one == other).count();
    Key::from_slice(&upper[..=common])
}

/// Makes room for `more` items. A quarter is added to a full vector, which would otherwise double.
fn grow<T>(items: &mut Vec<T>, more: usize) {
    if items.capacity() - items.len() < more {
        items.reserve_exact(more.max(items.len() / 4));
    }
}

#[expect(clippy::cast_possible_truncation, reason = "a page has at most 128 keys of 64 KiB")]
fn offset(bytes: usize) -> u32 {
    bytes as u32
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ops::RangeBounds as _;

    use proptest::prelude::*;

    use super::*;

    /// Few enough to repeat, and some so long that they fill a page.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let long = (0..4_u8, 0..3_usize).prop_map(|(byte, pages)| vec![byte; pages * PAGE_BYTES * 2 / 3]);
        prop_oneof![30 => prop::collection::vec(0..4_u8, 0..6), 1 => long]
    }

    fn bound() -> impl Strategy<Value = Bound<Vec<u8>>> {
        prop_oneof![key().prop_map(Included), key().prop_map(Excluded), Just(Unbounded)]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn it_behaves_like_a_tree_of_single_keys(
            pushed in prop::collection::btree_set(key(), 0..400),
            phases in prop::collection::vec((any::<bool>(), prop::collection::vec(key(), 0..900)), 0..4),
            ranges in prop::collection::vec((bound(), bound()), 20),
        ) {
            let (mut keys, mut model): (_, BTreeSet<_>) = (SortedKeys::default(), pushed);
            prop_assert!(model.iter().all(|key| keys.push(key)));
            prop_assert!(model.iter().all(|key| !keys.push(key)));
            for (inserts, changed) in phases {
                for key in changed {
                    if inserts { keys.insert(&key) } else { keys.remove(&key) }
                    if inserts { model.insert(key) } else { model.remove(&key) };
                }
            }
            prop_assert!(keys.0.values().all(|page| (1..=PAGE_KEYS).contains(&page.len())));
            for range in ranges {
                let expected = || model.iter().filter(|key| range.contains(*key)).map(Vec::as_slice);
                let (from, to) = (range.0.as_ref().map(Vec::as_slice), range.1.as_ref().map(Vec::as_slice));
                prop_assert!(keys.range(from, to).eq(expected()));
                prop_assert!(keys.range(from, to).rev().eq(expected().rev()));
            }
        }
    }
}
