//! A program that is built without the feature `witness` refuses each URL.

use amaters_cluster::RaftNodeBuilder;

pub(super) type Url = std::convert::Infallible;

pub(super) fn parse(_: &str) -> Result<Url, String> {
    Err("a program with the feature `witness`, which this one lacks: build it with `cargo build`".to_owned())
}

pub(super) fn add_to(_: RaftNodeBuilder, url: &Url) -> anyhow::Result<RaftNodeBuilder> {
    match *url {}
}
