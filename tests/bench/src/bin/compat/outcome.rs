//! Parses the output of Valkey's test program.

/// The results of a unit.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct UnitOutcome {
    pub(crate) passed: Vec<String>,
    /// Failed tests, with their messages.
    pub(crate) failed: Vec<(String, String)>,
    /// Why the unit ended early, if it did.
    pub(crate) broken_off: Option<String>,
}

impl UnitOutcome {
    /// Parses lines such as `[ok]: NAME (3 ms)` and `[err]: NAME in FILE`, and the messages after
    /// them.
    pub(crate) fn read(said: &str) -> Self {
        let mut outcome = Self::default();
        let mut lines = said.lines().take_while(|line| line.trim() != "The End").peekable();
        while let Some(line) = lines.next() {
            let Some((kind, rest)) = line.strip_prefix('[').and_then(|line| line.split_once("]: ")) else { continue };
            let mut more = || {
                let mut words = String::new();
                while let Some(line) = lines.next_if(|line| !line.starts_with('[')) {
                    words += &format!("    {line}\n");
                }
                words
            };
            match kind {
                "ok" => outcome.passed.push(rest.rsplit_once(" (").map_or(rest, |(name, _)| name).to_owned()),
                "err" => {
                    let name = rest.rsplit_once(" in tests/").map_or(rest, |(name, _)| name).to_owned();
                    outcome.failed.push((name, more()));
                }
                "exception" => outcome.broken_off = Some(format!("    {rest}\n{}", more())),
                _ => {}
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_names_and_messages_are_parsed() {
        let said = "[ready]: 7\nTesting unit/x\n[ok]: GET (a) b (3 ms)\n[err]: SET in the way in tests/unit/x.tcl\n\
                    Expected 1\n[ignore]: slow: no\n[exception]: it broke\nhere\n\n   The End\n[err]: again in tests/y\n";
        let outcome = UnitOutcome::read(said);
        assert_eq!(outcome.passed, ["GET (a) b"]);
        assert_eq!(outcome.failed, [("SET in the way".to_owned(), "    Expected 1\n".to_owned())]);
        assert!(outcome.broken_off.expect("it was").contains("it broke"));
    }
}
