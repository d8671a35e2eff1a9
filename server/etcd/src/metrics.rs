//! Metrics with the names that etcd's alert rules and dashboards use.

use crate::VERSION;
use crate::service::{Identity, Service};
use parking_lot::{Mutex, RwLock};
use slotcask_io::{Env, OsOptions};
use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Code;

/// Upper bounds of the buckets in microseconds. They include the thresholds of etcd's alerts.
const BOUNDS_US: [u64; 15] = [
    250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 150_000, 250_000, 500_000,
    1_000_000, 2_500_000, 10_000_000,
];

/// Names of gRPC's codes in etcd's metrics, by number.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

#[derive(Debug, Default)]
pub(crate) struct Histogram {
    /// The last bucket has no upper bound.
    counts: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

impl Histogram {
    /// Adds `count` samples that took `total` together.
    pub fn add(&self, total: Duration, count: u64) {
        let total_us = u64::try_from(total.as_micros()).unwrap_or(u64::MAX);
        let Some(each_us) = total_us.checked_div(count) else { return };
        self.counts[BOUNDS_US.partition_point(|bound| *bound < each_us)].fetch_add(count, Relaxed);
        self.sum_us.fetch_add(total_us, Relaxed);
    }
}

/// The calls of one method.
#[derive(Debug, Default)]
struct Method {
    labels: String,
    started: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    times: Histogram,
}

/// A running call. If it is dropped before [`Tally::end`], it counts as cancelled.
pub(crate) struct Tally {
    method: Arc<Method>,
    began: Instant,
    code: Code,
}

impl Tally {
    pub fn end(mut self, code: Code) {
        self.code = code;
        drop(self);
    }
}

impl Drop for Tally {
    fn drop(&mut self) {
        self.method.handled[self.code as usize].fetch_add(1, Relaxed);
        self.method.times.add(self.began.elapsed(), 1);
    }
}

#[derive(Debug, Default)]
pub(crate) struct Metrics {
    /// The methods that were called, by their paths.
    methods: RwLock<BTreeMap<String, Arc<Method>>>,
    pub failed_calls: AtomicU64,
    pub failed_logins: AtomicU64,
    pub leader_changes: AtomicU64,
    pub syncs: Histogram,
    /// For each other member, the seconds in which it did not answer.
    pub silences: Mutex<BTreeMap<u64, u64>>,
    commits: Histogram,
    failed_proposals: AtomicU64,
}

impl Metrics {
    /// Counts the start of a call. `path` must be one that the server has, so that clients cannot add labels.
    pub fn begin(&self, path: &str, kind: &str) -> Tally {
        let known = self.methods.read().get(path).cloned();
        let method = known.unwrap_or_else(|| {
            let (service, name) = path[1..].split_once('/').unwrap_or_default();
            let labels =
                format!(r#"grpc_method="{name}",grpc_service="{service}",grpc_type="{kind}""#);
            let method = Arc::new(Method { labels, ..Method::default() });
            Arc::clone(self.methods.write().entry(path.to_owned()).or_insert(method))
        });
        method.started.fetch_add(1, Relaxed);
        Tally { method, began: Instant::now(), code: Code::Cancelled }
    }

    /// See [`Etcd::latencies`](crate::Etcd::latencies).
    pub fn latencies(&self) -> (Vec<u64>, Vec<u64>) {
        let methods = self.methods.read();
        // Streams, locks and elections wait on purpose.
        let brief = || methods.iter().filter(|(path, _)| path.starts_with("/etcdserverpb.KV/"));
        let count =
            |at: usize| brief().map(|(_, it)| it.times.counts[at].load(Relaxed)).sum::<u64>();
        (BOUNDS_US.to_vec(), (0..=BOUNDS_US.len()).map(count).collect())
    }

    /// Counts a write that was submitted to the evaluator.
    pub fn note_proposal(&self, time: Duration, has_outcome: bool) {
        if has_outcome {
            self.commits.add(time, 1);
        } else {
            self.failed_proposals.fetch_add(1, Relaxed);
        }
    }
}

/// A page in the text format of Prometheus.
#[derive(Default)]
struct Text(String);

impl Text {
    fn family(&mut self, name: &str, kind: &str, help: &str) {
        writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}").expect("a string grows");
    }

    fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        let written = match labels {
            "" => writeln!(self.0, "{name} {value}"),
            _ => writeln!(self.0, "{name}{{{labels}}} {value}"),
        };
        written.expect("a string grows");
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "gauge", help);
        self.sample(name, "", value);
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.family(name, "counter", help);
        self.sample(name, "", value);
    }

    fn histogram(&mut self, name: &str, labels: &str, histogram: &Histogram) {
        let bounds = BOUNDS_US.iter().map(|bound| (*bound as f64 / 1e6).to_string());
        let (bucket, comma) = (format!("{name}_bucket"), if labels.is_empty() { "" } else { "," });
        let mut count = 0;
        for (bound, within) in bounds.chain(["+Inf".to_owned()]).zip(&histogram.counts) {
            count += within.load(Relaxed);
            self.sample(&bucket, &format!(r#"{labels}{comma}le="{bound}""#), count);
        }
        self.sample(&format!("{name}_sum"), labels, histogram.sum_us.load(Relaxed) as f64 / 1e6);
        self.sample(&format!("{name}_count"), labels, count);
    }

    fn member(&mut self, service: &Service) {
        let Identity { member, leader, term, .. } = *service.identity.read();
        let (metrics, leads) = (&service.metrics, u8::from(leader == Some(member)));
        self.gauge("etcd_server_is_leader", "1 if this member leads", leads);
        self.gauge("slotcask_etcd_term", "Term of the leader", term);
        self.family("etcd_server_id", "gauge", "Id of this member");
        self.sample("etcd_server_id", &format!(r#"server_id="{member:x}""#), 1);
        self.family("etcd_server_version", "gauge", "Release of etcd that the server reports");
        self.sample("etcd_server_version", &format!(r#"server_version="{VERSION}""#), 1);
        let changes = metrics.leader_changes.load(Relaxed);
        self.counter("etcd_server_leader_changes_seen_total", "New leaders seen", changes);
        let failed = metrics.failed_proposals.load(Relaxed);
        self.counter("etcd_server_proposals_failed_total", "Writes without an outcome", failed);
        let name = "etcd_network_peer_sent_failures_total";
        self.family(name, "counter", "Seconds in which a member did not answer");
        for (id, seconds) in metrics.silences.lock().iter() {
            self.sample(name, &format!(r#"To="{id:x}""#), seconds);
        }
        for (name, help, histogram) in [
            ("etcd_disk_wal_fsync_duration_seconds", "Syncs of the log", &metrics.syncs),
            (
                "etcd_disk_backend_commit_duration_seconds",
                "Time from the arrival of a write until it is durable and applied",
                &metrics.commits,
            ),
        ] {
            self.family(name, "histogram", help);
            self.histogram(name, "", histogram);
        }
    }

    fn store(&mut self, service: &Service) {
        let published = service.hub.current();
        let (state, (streams, watchers)) = (&published.state, service.hub.counts());
        let (size, used) = published.tables.sizes().unwrap_or_default();
        let help = "Size of the store's log and data files";
        self.gauge("etcd_mvcc_db_total_size_in_bytes", help, size);
        let help = "Size of the store's log and data files without dead records";
        self.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", help, used);
        let disk = Env::system(OsOptions::default()).disk;
        if let Some(free) = disk.free_bytes(published.tables.store.path()) {
            let help = "Size at which the store fills its disk";
            self.gauge("etcd_server_quota_backend_bytes", help, size.saturating_add(free));
        }
        self.gauge("etcd_debugging_mvcc_current_revision", "Current revision", state.revision);
        let oldest = state.compacted.max(0);
        self.gauge("etcd_debugging_mvcc_compact_revision", "Oldest revision", oldest);
        self.gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams", streams);
        self.gauge("etcd_debugging_mvcc_watcher_total", "Watchers", watchers);
        self.gauge("slotcask_etcd_leases", "Leases", state.leases);
        let is_enabled = u8::from(state.enabled_auth().is_some());
        self.gauge("slotcask_etcd_auth_enabled", "1 if authentication is enabled", is_enabled);
        let help = "Revision of the users and roles";
        self.gauge("etcd_debugging_auth_revision", help, state.auth_revision());
        let failed = service.metrics.failed_logins.load(Relaxed);
        self.counter("slotcask_etcd_failed_logins_total", "Failed logins", failed);
    }

    fn calls(&mut self, metrics: &Metrics) {
        let methods: Vec<_> = metrics.methods.read().values().cloned().collect();
        let calls = methods.iter().map(|method| method.started.load(Relaxed)).sum();
        self.counter("slotcask_etcd_calls_total", "Calls", calls);
        let (help, failed) = ("Calls that were answered with an error", &metrics.failed_calls);
        self.counter("slotcask_etcd_failed_calls_total", help, failed.load(Relaxed));
        self.family("grpc_server_started_total", "counter", "Calls that have begun");
        for method in &methods {
            self.sample("grpc_server_started_total", &method.labels, method.started.load(Relaxed));
        }
        self.family(
            "grpc_server_handled_total",
            "counter",
            "Calls that have ended, by their codes",
        );
        for method in &methods {
            for (code, count) in CODES.iter().zip(&method.handled) {
                let labels = format!(r#"grpc_code="{code}",{}"#, method.labels);
                self.sample("grpc_server_handled_total", &labels, count.load(Relaxed));
            }
        }
        self.family("grpc_server_handling_seconds", "histogram", "Duration of calls");
        for method in &methods {
            self.histogram("grpc_server_handling_seconds", &method.labels, &method.times);
        }
    }
}

/// Renders the metrics. `service` is `None` until the store is open.
pub(crate) fn render(service: Option<&Service>) -> String {
    let mut text = Text::default();
    let has_leader = service.is_some_and(|service| service.identity.read().leader.is_some());
    text.gauge("etcd_server_has_leader", "1 if this member knows a leader", u8::from(has_leader));
    if let Some(service) = service {
        text.member(service);
        text.store(service);
        text.calls(&service.metrics);
    }
    text.0
}

/// Renders the end of the port's certificate, if it has one.
pub(crate) fn certificate(service: &Service) -> String {
    let (mut text, end) = (Text::default(), service.options.certificate_expiry.load(Relaxed));
    if end > 0 {
        let name = "slotcask_tls_certificate_expiry_timestamp_seconds";
        text.family(name, "gauge", "End of the certificate for clients, Unix time.");
        text.sample(name, r#"port="etcd""#, end);
    }
    text.0
}
