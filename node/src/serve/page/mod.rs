//! The status page: its files, and the figures that it shows beside the report.

use crate::health::report::{Details, Span, Table, Traffic};
use crate::opening::AnyTable;
use crate::serve::monitor::Monitor;
use hyper::StatusCode;
use parking_lot::{Mutex, MutexGuard};
use slotcask::archive::Archive;
use slotcask::{Store, TableInfo};
use slotcask_etcd::{Etcd, Page as Answer};
use slotcask_redis::{Class, Counters};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Headers of every answer. The page can load nothing from another host, and run no script but its own.
pub const HEADERS: [(&str, &str); 3] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
];

/// Number of tables that the page lists.
const TABLES_MAX: usize = 100;

/// While a page is open, the tables and the archive are read at these intervals.
const TABLES_EVERY: Duration = Duration::from_secs(3);
const ARCHIVE_EVERY: Duration = Duration::from_secs(600);
/// The interval while the archive has no time or cannot be read, and after a new line or base.
const ARCHIVE_AGAIN: Duration = Duration::from_secs(10);

/// A request waits this long for the readings that it has started.
const READ_WITHIN: Duration = Duration::from_millis(250);

/// A value that a thread reads on demand, because the reading may take long, or hang.
#[derive(Debug, Default)]
struct Reading<T>(Arc<Mutex<Read<T>>>);

#[derive(Debug, Default)]
struct Read<T> {
    value: T,
    ended: Option<Instant>,
    is_running: bool,
}

impl<T: Send + 'static> Reading<T> {
    /// Returns the last value. Starts `read` if that value has outlived `life`.
    fn get(
        &self,
        life: impl FnOnce(&T) -> Duration,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> MutexGuard<'_, Read<T>> {
        let (mut state, (sender, ended)) = (self.0.lock(), std::sync::mpsc::channel::<()>());
        if state.is_running || state.ended.is_some_and(|at| at.elapsed() < life(&state.value)) {
            return state;
        }
        let shared = Arc::clone(&self.0);
        let thread = std::thread::Builder::new().name("serve-page".to_owned()).spawn(move || {
            let value = read();
            *shared.lock() = Read { value, ended: Some(Instant::now()), is_running: false };
            drop(sender);
        });
        state.is_running = thread.is_ok();
        drop(state);
        let _ = ended.recv_timeout(READ_WITHIN);
        self.0.lock()
    }
}

/// The line and the newest base of the archive's writer.
type Writer = Option<(String, String)>;

/// The state of the page. Any number of visitors cost as many readings as one.
#[derive(Debug, Default)]
pub struct StatusPage {
    tables: Reading<(Vec<Table>, usize)>,
    spans: Reading<(Option<Vec<Span>>, Writer)>,
}

impl StatusPage {
    /// Returns the answer for a path of the page.
    pub fn answer(&self, path: &str, monitor: &Arc<Monitor>) -> Option<Answer> {
        let (kind, text) = match path {
            "/" => ("text/html; charset=utf-8", include_str!("index.html").to_owned()),
            "/page.css" => ("text/css; charset=utf-8", include_str!("page.css").to_owned()),
            "/page.js" => ("text/javascript; charset=utf-8", include_str!("page.js").to_owned()),
            "/status.json" => ("application/json", self.status(monitor)),
            _ => return None,
        };
        let mut answer = Answer::text(StatusCode::OK, text);
        answer.kind = kind;
        Some(answer)
    }

    fn status(&self, monitor: &Arc<Monitor>) -> String {
        let (mut report, mut details) = (monitor.report(), Details::default());
        if let Some((server, host)) = monitor.scene().running {
            details.traffic = traffic(&server.counters, monitor.etcd().as_ref());
            (details.tables, details.table_count) =
                self.tables.get(|_| TABLES_EVERY, move || tables(&host.store)).value.clone();
        }
        if monitor.args.archive.archive.is_some() {
            let mut archivers =
                report.facts.servers.iter().filter_map(|it| it.vitals.as_ref()?.archive.as_ref());
            details.restorable = self.restorable(
                monitor,
                archivers.find(|it| it.state != "standby" && it.state != "refused"),
            );
        }
        report.details = Some(details);
        serde_json::json!(report).to_string()
    }

    fn restorable(
        &self,
        monitor: &Arc<Monitor>,
        archiver: Option<&crate::status::Archive>,
    ) -> Option<Vec<Span>> {
        let writer = archiver.and_then(|it| it.line.clone().zip(it.base.clone()));
        let life = |(spans, then): &(Option<Vec<Span>>, Writer)| match spans.as_deref() {
            Some([_, ..]) if *then == writer => ARCHIVE_EVERY,
            _ => ARCHIVE_AGAIN,
        };
        let (monitor, now) = (Arc::clone(monitor), writer.clone());
        let mut read = self.spans.get(life, move || (spans(&monitor), now));
        let (spans, then) = &mut read.value;
        let spans = spans.as_mut()?;
        // Only the same line is sure to have continued without a gap.
        let newest = archiver
            .filter(|_| writer.is_some() && *then == writer)
            .and_then(|it| it.restorable.clone());
        if let Some((last, newest)) =
            spans.last_mut().zip(newest).filter(|(last, newest)| last.to < *newest)
        {
            last.to = newest;
        }
        Some(spans.clone())
    }
}

fn spans(monitor: &Monitor) -> Option<Vec<Span>> {
    let spans = Archive::open(monitor.archiving.options.as_ref()?).ok()?.outline().ok()?;
    Some(spans.iter().map(|it| Span { from: it.from.to_string(), to: it.to.to_string() }).collect())
}

/// Returns the largest tables, and the number of all.
fn tables(store: &Store) -> (Vec<Table>, usize) {
    let describe = |info: TableInfo| {
        let bytes = match AnyTable::open(store, &info.name).ok()? {
            AnyTable::Fixed(_) => info.len * info.slot_size as u64,
            AnyTable::Cask(table) => table.size(),
            AnyTable::Large(table) => table.stats().bytes,
        };
        Some(Table {
            kind: info.kind.name(),
            rows: info.len,
            bytes,
            memory_bytes: info.memory_bytes,
            name: info.name,
        })
    };
    let mut tables = Vec::from_iter(store.tables().into_iter().flatten().filter_map(describe));
    let count = tables.len();
    tables.sort_by_key(|table| Reverse(table.bytes));
    tables.truncate(TABLES_MAX);
    (tables, count)
}

fn traffic(counters: &Counters, etcd: Option<&Etcd>) -> Vec<Traffic> {
    let series = |name, (bounds_us, counts): (Vec<u64>, Vec<u64>)| Traffic {
        name,
        total: counts.iter().sum(),
        bounds_us,
        counts,
    };
    let of_class = |class: Class| counters.latencies[class as usize].buckets();
    // A writer waits for the commit, which several of its commands may share. A member that forwards writes runs none.
    let mut writes = series("writes", counters.commits.buckets());
    writes.total = writes.total.max(of_class(Class::Write).1.iter().sum());
    [series("reads", of_class(Class::Read)), writes]
        .into_iter()
        .chain(etcd.map(|it| series("etcd", it.latencies())))
        .collect()
}
