//! The random numbers of the simulator. A seed gives the same run on 32-bit and 64-bit machines, so
//! that their decisions can be compared.

use std::ops::{Bound, Deref, DerefMut, RangeBounds};

/// Like [`fastrand::Rng`], except that `usize` does not depend on the machine.
pub(super) struct Rng(fastrand::Rng);

impl Rng {
    pub(super) fn with_seed(seed: u64) -> Self {
        Self(fastrand::Rng::with_seed(seed))
    }

    /// Returns a number in a range, which must have an end.
    pub(super) fn usize(&mut self, range: impl RangeBounds<usize>) -> usize {
        let number = |bound: Bound<&usize>| bound.map(|size| *size as u64);
        let drawn = self.0.u64((number(range.start_bound()), number(range.end_bound())));
        usize::try_from(drawn).expect("the range has an end")
    }

    /// Returns one of the values, if there are any.
    pub(super) fn choice<T>(&mut self, mut values: Vec<T>) -> Option<T> {
        if values.is_empty() { None } else { Some(values.swap_remove(self.usize(..values.len()))) }
    }

    pub(super) fn shuffle<T>(&mut self, values: &mut [T]) {
        for last in 1..values.len() {
            values.swap(last, self.usize(..=last));
        }
    }
}

impl Deref for Rng {
    type Target = fastrand::Rng;

    fn deref(&self) -> &fastrand::Rng {
        &self.0
    }
}

impl DerefMut for Rng {
    fn deref_mut(&mut self) -> &mut fastrand::Rng {
        &mut self.0
    }
}
