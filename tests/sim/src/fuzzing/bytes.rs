//! Splits the input of a fuzzer into values. After its end, all values are 0.

/// The remaining input.
pub(crate) struct FuzzInput<'a>(pub(crate) &'a [u8]);

impl FuzzInput<'_> {
    /// Returns the next byte.
    pub(crate) fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *first
    }

    /// Returns a number below `bound`, from one byte, or from two if the bound needs them.
    pub(crate) fn number(&mut self, bound: u64) -> u64 {
        let high = if bound > 256 { u64::from(self.byte()) << 8 } else { 0 };
        (high | u64::from(self.byte())) % bound
    }

    /// Returns any number, from eight bytes.
    pub(crate) fn any(&mut self) -> u64 {
        (0..8).fold(0, |number, _| number << 8 | u64::from(self.byte()))
    }

    /// Returns the next bytes, as many as there are.
    pub(crate) fn take(&mut self, length: u64) -> &[u8] {
        let length = usize::try_from(length).unwrap_or(usize::MAX).min(self.0.len());
        let (taken, rest) = self.0.split_at(length);
        self.0 = rest;
        taken
    }
}
