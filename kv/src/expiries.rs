//! Keys with an expiry, ordered by time.

use std::collections::{BTreeMap, BTreeSet};

use amaters_cluster_core::Timestamp;

use super::table::Key;

/// Keys are also counted per span of 64 ms, so counting the expired ones needs no visit to each of
/// them.
const SPAN_BITS: u32 = 6;

/// Index of keys with an expiry. Other keys are not in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Expiries {
    order: BTreeSet<(Timestamp, Key)>,
    /// Number of keys that expire in each span of 64 ms, by the span's number.
    spans: BTreeMap<u64, usize>,
}

impl Expiries {
    /// Changes a key's expiry. [`Timestamp::NONE`] means that the key did not or does not expire.
    pub(super) fn change(&mut self, key: &[u8], from: Timestamp, to: Timestamp) {
        if from == to {
            return;
        }
        if !from.is_none() && self.order.remove(&(from, Key::from_slice(key))) {
            let span = from.0 >> SPAN_BITS;
            let left = self.spans.get(&span).map_or(0, |count| count - 1);
            if left == 0 {
                self.spans.remove(&span)
            } else {
                self.spans.insert(span, left)
            };
        }
        if !to.is_none() && self.order.insert((to, Key::from_slice(key))) {
            *self.spans.entry(to.0 >> SPAN_BITS).or_default() += 1;
        }
    }

    /// The earliest expiry and its key.
    pub(super) fn first(&self) -> Option<(Timestamp, &Key)> {
        self.order.first().map(|(at, key)| (*at, key))
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// Number of keys that have expired.
    pub(super) fn count_expired(&self, now: Timestamp) -> usize {
        if self.first().is_none_or(|(first, _)| first > now) {
            return 0;
        }
        let span = now.0 >> SPAN_BITS;
        let whole: usize = self.spans.range(..span).map(|(_, count)| count).sum();
        let rest = self.order.range((Timestamp(span << SPAN_BITS), Key::new())..);
        whole + rest.take_while(|(at, _)| *at <= now).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_keys_are_counted_after_any_changes() {
        let mut expiries = Expiries::default();
        let (mut times, mut seed) = (vec![Timestamp::NONE; 500], 1_u64);
        for _ in 0..5000 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (key, to) = ((seed >> 33) % 500, Timestamp((seed >> 45) % 1000));
            let place = usize::try_from(key).unwrap();
            expiries.change(&key.to_be_bytes(), times[place], to);
            times[place] = to;
            let now = Timestamp((seed >> 20) % 1000);
            let due = times.iter().filter(|at| !at.is_none() && **at <= now).count();
            assert_eq!(expiries.count_expired(now), due);
            assert_eq!(expiries.first().map(|(at, _)| at), times.iter().filter(|at| !at.is_none()).min().copied());
        }
    }

    /// `DBSIZE` would otherwise visit a million keys that have expired together.
    #[test]
    fn expired_keys_of_past_spans_are_counted_without_a_visit() {
        let mut expiries = Expiries::default();
        for at in 1..=1000_u64 {
            expiries.change(&at.to_be_bytes(), Timestamp::NONE, Timestamp(at));
        }
        // Of the past spans, only the earliest key remains to be visited.
        expiries.order.retain(|(at, _)| at.0 == 1 || at.0 >> SPAN_BITS >= 900 >> SPAN_BITS);
        assert_eq!(expiries.count_expired(Timestamp(900)), 900);
    }
}
