//! `/metrics`: the node's status in Prometheus' text format, with all other metrics of the process.

use std::sync::{Mutex, PoisonError};

use amaters_cluster::witness::{WitnessStatus, witness_metrics};
use amaters_cluster::{ClusterMetrics, Status};
use prometheus::{Encoder, IntCounterVec, IntGauge, Opts, Registry, TextEncoder};

/// Metrics of the admin port, and the registry of the process.
#[derive(Debug)]
pub(super) struct AdminMetrics {
    process: Registry,
    closes: IntCounterVec,
    requests: IntCounterVec,
    up: IntGauge,
    // Locked while it is filled and read, so that the output is from a single status.
    cluster: Mutex<ClusterMetrics>,
}

impl AdminMetrics {
    /// Registers the admin port's metrics in the registry of the process.
    pub(super) fn register(process: Registry) -> prometheus::Result<Self> {
        let closes = counters(
            &process,
            "admin_closes_total",
            "Admin connections that were ended before their time, by reason",
            "reason",
        )?;
        let requests = counters(&process, "admin_requests_total", "Admin requests, by status code", "code")?;
        let up = IntGauge::new("amaters_cluster_up", "Whether the node's loop answers")?;
        process.register(Box::new(up.clone()))?;
        Ok(Self { process, closes, requests, up, cluster: Mutex::default() })
    }

    pub(super) fn closed(&self, reason: &'static str) {
        self.closes.with_label_values(&[reason]).inc();
    }

    pub(super) fn answered(&self, code: u16) {
        self.requests.with_label_values(&[&code.to_string()]).inc();
    }

    /// All metrics as text. Without a status, the node's metrics are omitted, since old values
    /// would be misleading.
    pub(super) fn render(
        &self,
        status: Option<&Status>,
        witness: Option<&WitnessStatus>,
    ) -> prometheus::Result<Vec<u8>> {
        self.up.set(status.is_some().into());
        let mut families = self.process.gather();
        if let Some(status) = status {
            families.extend(self.cluster.lock().unwrap_or_else(PoisonError::into_inner).gather(status));
        }
        families.extend(witness.into_iter().flat_map(witness_metrics));
        families.sort_by(|a, b| a.name().cmp(b.name()));
        let mut text = Vec::new();
        TextEncoder::new().encode(&families, &mut text)?;
        Ok(text)
    }
}

fn counters(registry: &Registry, name: &str, help: &str, label: &str) -> prometheus::Result<IntCounterVec> {
    let counters = IntCounterVec::new(Opts::new(format!("amaters_cluster_{name}"), help), &[label])?;
    registry.register(Box::new(counters.clone()))?;
    Ok(counters)
}
