//! The list of tests that are expected to fail, with reasons.

use std::collections::BTreeMap;

/// The file has three levels of indentation: unit, reason, and tests.
const LIST: &str = include_str!("expected.txt");

/// Reasons, indexed by unit and test.
#[derive(Debug)]
pub(crate) struct ExpectedFailures(BTreeMap<(&'static str, &'static str), &'static str>);

impl ExpectedFailures {
    pub(crate) fn read() -> Self {
        let (mut unit, mut reason, mut tests) = ("", "", BTreeMap::new());
        for line in LIST.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if let Some(test) = line.strip_prefix("    ") {
                tests.insert((unit, test), reason);
            } else if let Some(why) = line.strip_prefix("  ") {
                reason = why;
            } else {
                unit = line;
            }
        }
        Self(tests)
    }

    /// Why a test is expected to fail, if it is.
    pub(crate) fn reason(&self, unit: &str, test: &str) -> Option<&'static str> {
        self.0.get(&(unit, test)).copied()
    }
}
