//! Two processes with a witness in S3, under load.

use std::time::{Duration, Instant};

use amaters_cluster::witness::WitnessState;
use ukehi::admin::WitnessView;
use ukehi_harness::load::{LoadSize, RunningWriters};
use ukehi_harness::process::{Processes, Version, said, ukehi, wait_until};
use ukehi_harness::slow_link::SlowLink;
use ukehi_harness::timeouts::Timeouts;

use super::s3::Bucket;

/// The number of kills of a long run, in which clients write without pauses, and nodes have the
/// product's timeouts.
pub(crate) fn kills() -> Option<u64> {
    std::env::var("KILLS").ok().map(|kills| kills.parse().expect("KILLS is a number"))
}

pub(crate) struct Pair {
    pub(crate) cluster: Processes,
    pub(crate) bucket: Bucket,
    links: Vec<SlowLink>,
    load: RunningWriters,
}

impl Pair {
    /// Starts nodes 1 and 2, and waits until the witness is ready. `None` if there is no S3 server.
    pub(crate) fn start(flags: &[&str]) -> Option<Self> {
        Self::launch(flags, Version::Present).inspect(Self::is_whole)
    }

    /// Like [`Pair::start`], without waiting.
    pub(crate) fn launch(flags: &[&str], version: Version) -> Option<Self> {
        let bucket = Bucket::create()?;
        let url = format!("s3://{}/pair", bucket.name);
        let timeouts = if kills().is_some() { Timeouts::Product } else { Timeouts::default() };
        let mut cluster = Processes::prepare(2, &[&["--witness", &url], flags].concat()).with(timeouts);
        cluster.add_environment(bucket.variables());
        let links = cluster.slow_links();
        for id in [1, 2] {
            cluster.install(id, version);
            cluster.restart(id);
        }
        let pace = if kills().is_some() { Duration::ZERO } else { Duration::from_millis(10) };
        let load = RunningWriters::start_paced(cluster.nodes(), LoadSize { writers: 2, keys: 16, value: 32 }, pace);
        Some(Self { cluster, bucket, links, load })
    }

    /// Waits until a node reports this state.
    pub(crate) fn has_state(&self, id: u64, state: WitnessState) -> WitnessView {
        let witness = || self.cluster.node(id).status()?.witness.filter(|witness| witness.is(state));
        wait_until(&format!("node {id} reports {state:?}"), witness)
    }

    /// Waits until either node may fail, and writes succeed.
    pub(crate) fn is_whole(&self) {
        wait_until("all nodes find the witness ready", || {
            let mut states = self.cluster.nodes().iter().map(|node| node.status()?.witness);
            states.all(|witness| witness.is_some_and(|it| it.is(WitnessState::Ready))).then_some(())
        });
        self.goes_on();
    }

    /// Waits until the load has made further writes.
    pub(crate) fn goes_on(&self) {
        self.load.let_them_write(50);
    }

    /// Kills a node, and returns the time until the other one has acknowledged a write.
    pub(crate) fn kill(&mut self, id: u64, survivor: u64) -> Duration {
        let mut client = self.cluster.node(survivor).connect();
        self.cluster.kill(id);
        let killed = Instant::now();
        wait_until("the other node writes", || redis::cmd("SET").arg("probe").arg(id).exec(&mut client).ok());
        killed.elapsed()
    }

    pub(crate) fn set_link_cut(&self, is_cut: bool) {
        self.links.iter().for_each(|link| link.set_cut(is_cut));
    }

    /// Waits until `ukehi status`, asked at this node, prints a text. Returns whether it succeeded.
    pub(crate) fn status_says(&self, id: u64, text: &str) -> bool {
        let admin = self.cluster.node(id).admin.to_string();
        wait_until(&format!("the status has {text:?}"), || {
            let (is_healthy, words) = said(ukehi().args(["status", "--admin", &admin]));
            words.contains(text).then_some(is_healthy)
        })
    }

    /// Ends the load, and checks that this node has each acknowledged write.
    pub(crate) fn has_lost_nothing(self, id: u64) {
        self.goes_on();
        let expected = self.load.stop();
        self.cluster.ready(id);
        assert_eq!(expected.lost_at(self.cluster.node(id)), [""; 0]);
        assert!(self.bucket.writes() > 0);
        assert!(!self.cluster.log(id).contains("secret-of-the-test"));
    }
}
