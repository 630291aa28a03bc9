//! Environment variables.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

/// The variables that are set. Empty ones count as unset, since many tools set them instead of
/// omitting them.
pub(crate) struct Environment(BTreeMap<String, String>);

impl Environment {
    pub(crate) fn new(variables: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>) -> Self {
        let trimmed = variables.into_iter().map(|(name, value)| (name.into(), value.into().trim().to_owned()));
        Self(trimmed.filter(|(_, value)| !value.is_empty()).collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The variables with this prefix that are settings of `object_store`.
    pub(crate) fn settings<Key: FromStr>(&self, prefix: &str) -> impl Iterator<Item = (Key, &str)> {
        let named = self.0.iter().filter(move |(name, _)| name.starts_with(prefix));
        named.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.as_str())))
    }

    /// The path in a variable, or else a path in the user's home directory.
    pub(crate) fn path(&self, variable: &str, in_home: &str) -> Option<PathBuf> {
        let home = || self.get("HOME").or_else(|| self.get("USERPROFILE"));
        self.get(variable).map(PathBuf::from).or_else(|| Some(PathBuf::from(home()?).join(in_home)))
    }
}

/// Whether a setting is switched on, by any of the words that `object_store` takes for that.
pub(crate) fn is_true(value: &str) -> bool {
    ["1", "true", "on", "yes", "y"].iter().any(|word| value.eq_ignore_ascii_case(word))
}
