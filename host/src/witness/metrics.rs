//! The status of a witness as Prometheus metrics.

use prometheus::core::Collector as _;
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntGaugeVec, Opts};

use super::{WitnessState, WitnessStatus};

/// The metrics of a witness, whose names begin with `amaters_cluster_witness_`. Export them besides
/// those of [`ClusterMetrics`](crate::ClusterMetrics).
#[must_use]
pub fn witness_metrics(status: &WitnessStatus) -> Vec<MetricFamily> {
    let options = |name: &str, help: &str| Opts::new(format!("amaters_cluster_witness_{name}"), help);
    let help = "1 for the state of the pair and its witness, as this node sees it; 0 for the other states";
    let states = IntGaugeVec::new(options("state", help), &["state"]).expect("its name is valid");
    for state in WitnessState::ALL {
        states.with_label_values(&[state.name()]).set((state == status.state).into());
    }
    let mut families = states.collect();
    for (name, help, count) in [
        ("reads_total", "Requests to the witness without a write", status.reads),
        ("writes_total", "Conditional writes that were sent to the witness", status.writes),
        ("failures_total", "Requests to the witness that failed, or got no answer in time", status.failures),
    ] {
        let counter = IntCounter::with_opts(options(name, help)).expect("its name is valid");
        counter.inc_by(count);
        families.extend(counter.collect());
    }
    families
}
