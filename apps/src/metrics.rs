//! The metrics and the log of each app on this node. They outlast its versions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::StatusCode;
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Opts, Registry};
use serde::{Deserialize, Serialize};

use crate::lock;
use crate::logs::AppLog;
use crate::request::failure::{Failure, Reason};

const CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];

/// The requests of an app on one node, since the node's start.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Traffic {
    /// Requests that got a response.
    pub requests: u64,
    /// Runs that were repeated because of other writes.
    pub conflicts: u64,
    /// Requests that the node ended with an error.
    pub failures: u64,
}

/// The monitors of all apps.
#[derive(Debug)]
pub(crate) struct Monitors {
    requests: IntCounterVec,
    seconds: HistogramVec,
    conflicts: IntCounterVec,
    failures: IntCounterVec,
    apps: Mutex<BTreeMap<String, Arc<Monitor>>>,
}

/// The metrics and the log of one app.
#[derive(Debug)]
pub(crate) struct Monitor {
    requests: [IntCounter; CLASSES.len()],
    seconds: Histogram,
    pub(crate) conflicts: IntCounter,
    failures: [(Reason, IntCounter); Reason::ALL.len()],
    pub(crate) log: AppLog,
}

impl Monitors {
    pub(crate) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let counters = |name: &str, help: &str, labels: &[&str]| {
            let counters = IntCounterVec::new(Opts::new(format!("amaters_cluster_app_{name}"), help), labels)?;
            registry.register(Box::new(counters.clone())).map(|()| counters)
        };
        let options = HistogramOpts::new("amaters_cluster_app_request_seconds", "Time until an app's response begins");
        let seconds = HistogramVec::new(options.buckets(prometheus::exponential_buckets(0.000_1, 2.0, 18)?), &["app"])?;
        registry.register(Box::new(seconds.clone()))?;
        Ok(Self {
            requests: counters("requests_total", "Responses of apps, by class of status code", &["app", "code"])?,
            seconds,
            conflicts: counters("conflicts_total", "Runs of requests that were repeated after a conflict", &["app"])?,
            failures: counters("failures_total", "Requests that the node ended with an error", &["app", "reason"])?,
            apps: Mutex::default(),
        })
    }

    pub(crate) fn get(&self, name: &str) -> Option<Arc<Monitor>> {
        lock(&self.apps).get(name).cloned()
    }

    /// The monitor of an app, which is created at its first use.
    pub(crate) fn of(&self, name: &str) -> Arc<Monitor> {
        let new = || Monitor {
            requests: CLASSES.map(|class| self.requests.with_label_values(&[name, class])),
            seconds: self.seconds.with_label_values(&[name]),
            conflicts: self.conflicts.with_label_values(&[name]),
            failures: Reason::ALL.map(|reason| (reason, self.failures.with_label_values(&[name, reason.name()]))),
            log: AppLog::new(name),
        };
        lock(&self.apps).entry(name.to_owned()).or_insert_with(|| Arc::new(new())).clone()
    }

    /// Removes the monitors of apps that no longer exist.
    pub(crate) fn retain(&self, exists: impl Fn(&str) -> bool) {
        // A removal fails only if the series is absent.
        for (name, _) in lock(&self.apps).extract_if(.., |name, _| !exists(name)) {
            let name = name.as_str();
            let _ = (self.seconds.remove_label_values(&[name]), self.conflicts.remove_label_values(&[name]));
            let _ = CLASSES.map(|class| self.requests.remove_label_values(&[name, class]));
            let _ = Reason::ALL.map(|reason| self.failures.remove_label_values(&[name, reason.name()]));
        }
    }
}

impl Monitor {
    pub(crate) fn answered(&self, status: StatusCode, time: Duration) {
        self.requests[usize::from((status.as_u16() / 100).clamp(2, 5) - 2)].inc();
        self.seconds.observe(time.as_secs_f64());
    }

    pub(crate) fn failed(&self, failure: &Failure) {
        self.failures.iter().filter(|(reason, _)| *reason == failure.reason).for_each(|(_, counter)| counter.inc());
        self.log.add("node", &format!("a request failed: {failure}"));
    }

    pub(crate) fn traffic(&self) -> Traffic {
        Traffic {
            requests: self.requests.iter().map(IntCounter::get).sum(),
            conflicts: self.conflicts.get(),
            failures: self.failures.iter().map(|(_, counter)| counter.get()).sum(),
        }
    }
}
