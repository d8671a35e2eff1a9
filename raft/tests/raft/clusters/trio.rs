//! Three members with small files, and relays between them.

use bytes::Bytes;
use slotcask::{Options, Secret, Store};
use slotcask_io::{Clock, SystemClock};
use slotcask_raft::cluster::{Application, Change, Cluster, ClusterOptions, Evaluated};
use slotcask_raft::{RaftLogConfig, Result};
use slotcask_testing::addresses::free_address;
use slotcask_testing::relays::Relays;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::runtime::Runtime;

pub const PATIENCE: Duration = Duration::from_secs(120);
/// Segment size of the Raft log in bytes. It limits the size of a write set.
pub const SEGMENT: u64 = 256 << 10;

static SECRET: LazyLock<Secret> =
    LazyLock::new(|| Secret::new(b"the secret of these tests").expect("long enough"));
pub static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Runtime::new().expect("there are threads"));

/// Increments the counter that a request names, and answers with its value. If the name is a digit, the connections of
/// the member with that number are closed first.
#[derive(Default)]
struct Counters(Option<Arc<Relays>>);

pub fn counter(store: &Store, name: &[u8]) -> u64 {
    let found = store.open_cask("counters").ok().and_then(|table| table.get(name).unwrap());
    found.map_or(0, |value| String::from_utf8(value).unwrap().parse().unwrap())
}

impl Application for Counters {
    fn run(&self, store: &Store, requests: &[Bytes], _: usize) -> Evaluated {
        let (mut own, mut evaluated) = (BTreeMap::new(), Evaluated::default());
        for name in requests {
            if let (Some(relays), [digit @ b'0'..=b'9']) = (&self.0, &name[..]) {
                relays.reset(usize::from(digit - b'0'));
            }
            let value = own.entry(name.clone()).or_insert_with(|| counter(store, name));
            *value += 1;
            evaluated.answers.push(value.to_string().into());
        }
        for (name, value) in own {
            evaluated.writes.put("counters", &name, value.to_string().as_bytes(), None);
        }
        evaluated
    }
}

/// The machine's clock, with a wall time that a test can set forward and back.
#[derive(Debug, Default)]
pub struct Skewed(SystemClock, pub AtomicI64);

impl Clock for Skewed {
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms().saturating_add_signed(self.1.load(Ordering::Relaxed))
    }
}

/// Addresses that were free a moment ago.
pub fn addresses(count: usize) -> Vec<String> {
    (0..count).map(|_| free_address().to_string()).collect()
}

pub fn options_with(founders: &[String], own: &str, secret: Secret) -> ClusterOptions {
    let log = RaftLogConfig::default().segment_size(SEGMENT).size_max(24 * SEGMENT);
    ClusterOptions::new(founders, secret)
        .advertise(own)
        .founding_delay(Duration::ZERO)
        .log(log)
        .store(Options::new().log_size(8 << 20))
}

pub fn options(founders: &[String], own: &str) -> ClusterOptions {
    options_with(founders, own, SECRET.clone())
}

/// A cluster of one member.
pub fn sole() -> (Cluster, tempfile::TempDir) {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let member = Cluster::open(dir.path(), &options(&own, &own[0])).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    (member, dir)
}

pub fn start(dir: &Path, founders: &[String], own: &str) -> Result<Cluster> {
    Cluster::start(dir, &options(founders, own), Arc::new(Counters::default()))
}

pub struct Trio {
    pub members: Vec<Option<Cluster>>,
    pub dir: tempfile::TempDir,
    pub addresses: Vec<String>,
    pub clocks: [Arc<Skewed>; 3],
    pub disk_reserve: u64,
    #[cfg(feature = "archive")]
    pub archive: Option<slotcask::archive::ArchiveOptions>,
    relays: Option<Arc<Relays>>,
    is_steady: bool,
}

impl Trio {
    pub fn new() -> Self {
        Self::unstarted().started()
    }

    /// Members that do not replace a paused leader, for tests whose calls cannot be repeated after an election.
    pub fn steady() -> Self {
        Self { is_steady: true, ..Self::unstarted() }.started()
    }

    pub fn unstarted() -> Self {
        let (dir, members) = (tempfile::tempdir().unwrap(), vec![None, None, None]);
        let clocks = Default::default();
        Self {
            members,
            dir,
            addresses: addresses(3),
            clocks,
            disk_reserve: 0,
            #[cfg(feature = "archive")]
            archive: None,
            relays: None,
            is_steady: false,
        }
    }

    pub fn relayed() -> Self {
        let relays = Relays::new(3);
        let addresses = relays.addresses.iter().map(|(relay, _)| relay.to_string()).collect();
        Self { addresses, relays: Some(Arc::new(relays)), ..Self::unstarted() }.started()
    }

    pub fn started(mut self) -> Self {
        (0..3).for_each(|at| self.start(at));
        (0..3).for_each(|at| self.member(at).wait_ready(PATIENCE).unwrap());
        self
    }

    pub fn relays(&self) -> &Relays {
        self.relays.as_ref().unwrap()
    }

    pub fn dir_of(&self, at: usize) -> PathBuf {
        self.dir.path().join(at.to_string())
    }

    pub fn start(&mut self, at: usize) {
        let options = options(&self.addresses, &self.addresses[at]);
        let mut options = options.clock(self.clocks[at].clone()).disk_reserve(self.disk_reserve);
        #[cfg(feature = "archive")]
        if let Some(archive) = &self.archive {
            options = options.archive(archive.clone());
        }
        if self.is_steady {
            options = options.timing(Duration::from_millis(100), PATIENCE);
        }
        if let Some(relays) = &self.relays {
            options = options.listen(relays.addresses[at].1);
        }
        let member =
            Cluster::start(self.dir_of(at), &options, Arc::new(Counters(self.relays.clone())));
        self.members[at] = Some(member.unwrap());
    }

    pub fn stop(&mut self, at: usize) {
        self.members[at].take().unwrap().stop().unwrap();
    }

    pub fn member(&self, at: usize) -> &Cluster {
        self.members[at].as_ref().unwrap()
    }

    pub fn leader(&self) -> usize {
        self.leader_but(3)
    }

    /// Waits for a leader other than `old`. A slow member may not know yet that it has lost the lead, so the highest
    /// term counts.
    pub fn leader_but(&self, old: usize) -> usize {
        let claim = |at: usize| {
            let status = self.members[at].as_ref()?.status();
            status.is_leader().then_some((status.term, at))
        };
        wait_for("a leader", || (0..3).filter(|at| *at != old).filter_map(claim).max()).1
    }

    /// The leader, and the two others.
    pub fn roles(&self) -> [usize; 3] {
        let leader = self.leader();
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    pub fn lead(&self, at: usize) {
        let lead = Change::Lead { address: self.addresses[at].clone() };
        wait_for("another leader", || RUNTIME.block_on(self.member(at).change(lead.clone())).ok());
    }

    /// Waits until all members have applied the same entries, and returns the value of a counter on each.
    pub fn values(&self, name: &str) -> Vec<u64> {
        let members: Vec<&Cluster> = self.members.iter().flatten().collect();
        wait_for("members that agree", || {
            // The index in the status may still be below that of a write that was answered.
            let applied = members.iter().map(|member| member.wait_for_entry(0, Duration::ZERO));
            let applied: Vec<u64> = applied.collect::<Option<_>>()?;
            applied.iter().all(|last| *last == applied[0]).then_some(())
        });
        members.iter().map(|member| counter(&member.store(), name.as_bytes())).collect()
    }

    /// Asserts that all members have the same rows, and returns their number.
    pub fn equal_rows(&self) -> u64 {
        let comparison = wait_for("the digests of all members", || {
            let comparison = RUNTIME.block_on(self.member(0).compare()).ok()?;
            comparison.members.iter().all(|(_, digest)| digest.is_ok()).then_some(comparison)
        });
        assert!(comparison.agree() && comparison.members.len() == 3, "{comparison:?}");
        comparison.members[0].1.as_ref().unwrap().rows
    }
}

#[track_caller]
pub fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let clock = SystemClock::new();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(
            clock.monotonic() < crate::planted::patience(PATIENCE),
            "waited too long for {what}"
        );
        // Yield the processor to the members.
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Retries a call that failed because of an unplanned election, which a loaded machine can cause. The call must be
/// idempotent.
#[track_caller]
pub fn settled<T>(mut call: impl FnMut() -> Result<T>) -> Result<T> {
    use slotcask_raft::Error::{Consensus, NotLeader, TimedOut};
    wait_for("a leader that stays", || {
        Some(call()).filter(|result| {
            !matches!(result, Err(Consensus { .. } | NotLeader { .. } | TimedOut { .. }))
        })
    })
}

pub fn ask(member: &Cluster, name: impl Into<Bytes>) -> Result<Bytes> {
    RUNTIME.block_on(member.run(name))
}
