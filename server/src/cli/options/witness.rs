//! Options for the witness of two nodes.

use std::time::Duration;

use amaters_cluster::RaftNodeBuilder;
use amaters_cluster::witness::{DEFAULT_DELAY, MAX_DELAY};
use anyhow::Context as _;
use clap::Args;

use super::parse;
use super::sources::{Origin, SettingSources, UsageError};

#[cfg_attr(feature = "witness", path = "witness/remote.rs")]
#[cfg_attr(not(feature = "witness"), path = "witness/omitted.rs")]
mod storage;

/// Flags for the witness of two nodes.
#[derive(Args, Clone, Debug, Default)]
pub struct WitnessArgs {
    /// An object that lets either of two nodes go on when the other one fails, the same on both:
    /// s3://BUCKET/NAME, gs://BUCKET/NAME, az://CONTAINER/NAME, or the URL at an HTTP server with
    /// conditional writes. Credentials come from the provider's usual variables and files [default:
    /// no witness]
    #[arg(long, value_name = "URL")]
    pub witness: Option<String>,
    /// Silence of the other node after which this one turns to the witness. A follower waits half
    /// a second longer [default: 1s]
    #[arg(long, value_name = "TIME")]
    pub witness_delay: Option<String>,
}

/// Checked options for the witness.
#[derive(Clone, Debug)]
pub struct WitnessOptions {
    /// The object, and where it is named; `None` without a witness.
    url: Option<(storage::Url, Origin)>,
    delay: Duration,
}

impl WitnessArgs {
    pub(super) fn resolve(&self, sources: &SettingSources<'_>) -> Result<WitnessOptions, UsageError> {
        let in_range = |text: &str| parse::time(text).filter(|it| (Duration::from_millis(1)..=MAX_DELAY).contains(it));
        let delay = sources.value("witness-delay", self.witness_delay.as_deref(), "1ms to 1h, such as 1s", in_range)?;
        let Some(url) =
            sources.value("witness", self.witness.as_deref(), "a URL", |text| Some(storage::parse(text)))?
        else {
            let without = WitnessOptions { url: None, delay: DEFAULT_DELAY };
            return delay.map_or(Ok(without), |delay| Err(delay.refuse("it only together with --witness")));
        };
        // The error does not repeat the text, which may contain a password.
        let parsed = url.value.map_err(|expected| refused("not usable".to_owned(), &url.origin, expected))?;
        Ok(WitnessOptions { url: Some((parsed, url.origin)), delay: delay.map_or(DEFAULT_DELAY, |delay| delay.value) })
    }
}

impl WitnessOptions {
    /// The settings by the names of their flags, without secrets.
    pub(super) fn summary(&self) -> [(&'static str, String); 2] {
        let url = self.url.as_ref().map(|(url, _)| url.to_string()).unwrap_or_default();
        [("witness", url), ("witness-delay", format!("{:?}", self.delay))]
    }

    /// Gives a node its witness, if it has one. The storage need not be reachable yet.
    pub(in crate::cli) fn add_to(&self, builder: RaftNodeBuilder) -> anyhow::Result<RaftNodeBuilder> {
        let Some((url, origin)) = &self.url else { return Ok(builder) };
        let incomplete = || refused(url.to_string(), origin, "complete settings for it".to_owned());
        let builder = storage::add_to(builder, url).with_context(incomplete)?;
        tracing::info!("the witness is {url}");
        Ok(builder.witness_delay(self.delay))
    }
}

fn refused(got: String, origin: &Origin, expected: String) -> UsageError {
    UsageError::Value { key: "witness".to_owned(), got, origin: origin.clone(), expected }
}
