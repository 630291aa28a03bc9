//! Detects misspelt environment variables, which would otherwise be ignored.

use std::collections::BTreeMap;

use super::sources::{SettingSources, flags, variable_of};
use super::{StartArgs, UsageError};

/// Variables for building and testing this project, which may be set while tests start nodes.
const OF_BUILDS: [&str; 5] =
    ["UKEHI_COMMIT", "UKEHI_COMPILED", "UKEHI_COMPONENT", "UKEHI_SKIP_COMPONENT", TEST_COMPONENT];

/// Names the component that a node runs instead of its own, in tests of upgrades.
pub(in crate::cli) const TEST_COMPONENT: &str = "UKEHI_TEST_COMPONENT";

/// Minimum similarity for a suggestion: 0 to 1.
pub(super) const ALIKE: f64 = 0.8;

impl StartArgs {
    /// Checks for environment variables that start with `UKEHI_` but are not options.
    ///
    /// # Errors
    /// The first such variable, with the most similar option.
    pub fn check_variables(&self, given: &BTreeMap<String, String>) -> Result<(), UsageError> {
        let lookup = |name: &str| given.get(name).cloned();
        let known: Vec<String> = flags().map(|(flag, _)| variable_of(&flag)).collect();
        let sources = SettingSources::open(self.config.as_deref(), &lookup)?;
        let of_keys = sources.text("key-env", self.encryption.key_env.as_deref());
        let unknown = given.iter().find(|(name, value)| {
            let is_ours = known.contains(name) || OF_BUILDS.contains(&name.as_str()) || of_keys.as_ref() == Some(*name);
            name.starts_with("UKEHI_") && !value.is_empty() && !is_ours && !is_of_a_service(name, value)
        });
        let Some((name, _)) = unknown else { return Ok(()) };
        let likeness = |other: &str| strsim::jaro_winkler(&name["UKEHI_".len()..], &other["UKEHI_".len()..]);
        let nearest = known.iter().map(|other| (likeness(other), other)).max_by(|a, b| a.0.total_cmp(&b.0));
        let meant = nearest.filter(|(likeness, _)| *likeness >= ALIKE).map(|(_, other)| other.clone());
        Err(UsageError::UnknownVariable { name: name.clone(), meant })
    }
}

/// Whether the variable was set by Kubernetes or Docker. For a service named `ukehi`, they set
/// `UKEHI_SERVICE_HOST`, `UKEHI_PORT=tcp://…` and `UKEHI_PORT_6391_TCP…` in each container.
fn is_of_a_service(name: &str, value: &str) -> bool {
    let is_url = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let has_port = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit());
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.ends_with("_PORT") && is_url
        || name.split("_PORT_").skip(1).any(has_port)
}
