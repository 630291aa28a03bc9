//! The witnesses of a program that is built with the feature `witness`.

use amaters_cluster::RaftNodeBuilder;
use ukehi_witness::RemoteWitness;
pub(super) use ukehi_witness::WitnessUrl as Url;

/// Parses a URL, or says what was expected.
pub(super) fn parse(text: &str) -> Result<Url, String> {
    text.parse::<Url>().map_err(|error| error.to_string().trim_start_matches("expected ").to_owned())
}

pub(super) fn add_to(builder: RaftNodeBuilder, url: &Url) -> anyhow::Result<RaftNodeBuilder> {
    Ok(builder.witness(RemoteWitness::open(url)?))
}
