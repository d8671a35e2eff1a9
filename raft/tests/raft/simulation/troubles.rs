//! Troubles of a minority, of the network and of disks, under which a cluster must go on.
//!
//! The nodes have the configuration and the upkeep of real members. A seed decides the history before each trouble, its
//! victim and its severity. After the trouble, the cluster is checked as after random faults.

use super::client::{SHARED, query};
use super::life::{Cluster, SMALL_LOG, finish};
use super::machine::{Member, Setup};
use super::network::kind;
use super::runtime::WORK_BLOCKS;
use bytes::Bytes;
use futures_util::FutureExt;
use openraft::RaftLogReader;
use slotcask_io::OpenMode;
use slotcask_io::sim::env_of;
use slotcask_raft::Error;
use slotcask_raft::consensus::adapter::LogStore;
use slotcask_raft::machine::SnapshotMeta;
use slotcask_raft::store::{Command, Expected, Operation};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

type Checked<T = ()> = Result<T, String>;

/// Time for which a client of a real member waits.
const PATIENCE: Duration = Duration::from_secs(5);
/// Maximum time until a connected majority has a working leader.
const ELECTED_WITHIN: Duration = Duration::from_secs(20);
/// Bytes of each entry that fills the log.
const BALLAST: usize = 30_000;
/// A key that the clients do not use.
const KEY: u64 = 1000;

#[derive(Debug, Clone, Copy)]
enum Trouble {
    SlowMember,
    PartialPartition,
    OneWayPartition,
    Distance,
    IdleDistance,
    DamagedLeader,
    StalledLeader,
    SmallDisk,
    FullLog,
    DroppedProposals,
    DeposedSender,
    SlowInstall,
    LostDisk,
    EarlySnapshot,
    AbsentLearner,
    NoRoomForCopy,
    Panic,
    Gap,
    LostRequests,
    SlowLink,
    FullFollower,
    FullLeader,
    FullLeaderBehindPurge,
    OldCopy,
}

impl Trouble {
    /// Simulates a cluster with this trouble.
    fn run(self, seed: u64) -> Checked {
        match self {
            // A store that hangs blocks its thread, which would stop the simulated time.
            Self::StalledLeader => {
                tokio::runtime::Runtime::new().unwrap().block_on(self.live(seed))
            }
            _ => super::simulate(seed, self.live(seed)),
        }
    }

    async fn live(self, seed: u64) -> Checked {
        let setup = match self {
            Self::SlowMember
            | Self::LostDisk
            | Self::OldCopy
            | Self::EarlySnapshot
            | Self::AbsentLearner => Setup::members(4, 3),
            Self::PartialPartition => Setup::members(5, 5),
            Self::SmallDisk => {
                Setup { log_size: 64 << 20, disk_size: Some(6 << 20), ..Setup::members(3, 3) }
            }
            Self::NoRoomForCopy => Setup { disk_size: Some(24 << 20), ..Setup::members(3, 3) },
            Self::FullLog => Setup::members(1, 1),
            Self::DroppedProposals => Setup { log_size: SMALL_LOG, ..Setup::members(1, 1) },
            Self::Gap => Setup::members(1, 1),
            Self::FullFollower => Setup { machines: 3, ..Setup::NODES },
            Self::FullLeader | Self::FullLeaderBehindPurge => {
                Setup { machines: 3, log_size: SMALL_LOG, ..Setup::NODES }
            }
            _ => Setup::members(3, 3),
        };
        let mut cluster = Cluster::new(seed, setup);
        let lived = self.play(&mut cluster).await;
        lived.map_err(|what| format!("{what}\n{}", cluster.story.join("\n")))
    }

    async fn play(self, cluster: &mut Cluster) -> Checked {
        cluster.found().await?;
        cluster.heal().await?;
        cluster.start_clients();
        sleep(Duration::from_millis(cluster.random.below(500))).await;
        if cluster.random.below(2) == 0 {
            let at = cluster.random.below(cluster.setup.voters) as usize;
            cluster.machines[at].die(Some(cluster.random.word())).await;
            cluster.start_all().await?;
        }
        cluster.heal().await?;
        let leader = cluster.leader().ok_or("the leader is lost")?;
        let mut others: Vec<u64> =
            (1..=cluster.setup.voters).filter(|id| *id != leader.id()).collect();
        let turn = cluster.random.below(others.len().max(1) as u64);
        others.rotate_left(turn as usize);
        cluster.note(&format!("{self:?} begins"));
        let played = match self {
            Self::SlowMember => cluster.slow_member(&leader, others[0]).await,
            Self::PartialPartition => cluster.partial_partition(&leader, &others).await,
            Self::OneWayPartition => cluster.one_way_partition(&leader, &others).await,
            Self::Distance => cluster.distance(&leader, &others).await,
            Self::IdleDistance => {
                // Without other writes, only the answers to heartbeats can confirm a read.
                cluster.stop_clients().await?;
                cluster.distance(&leader, &others).await
            }
            Self::DamagedLeader => cluster.damaged_leader(&leader, &others).await,
            Self::StalledLeader => cluster.stalled_leader(&leader, &others).await,
            Self::SmallDisk => flood(&leader, 5 << 20).await,
            Self::FullLog => cluster.full_log(&leader).await,
            Self::DroppedProposals => dropped_proposals(&leader).await,
            Self::DeposedSender => cluster.deposed_sender(&leader, others[0], others[1]).await,
            Self::SlowInstall => cluster.slow_install(&leader, others[0]).await,
            Self::LostDisk => cluster.lost_disk(&leader, others[0], others[1]).await,
            Self::EarlySnapshot => cluster.early_snapshot(&leader).await,
            Self::AbsentLearner => cluster.absent_learner(&leader).await,
            Self::NoRoomForCopy => cluster.no_room_for_copy(&leader, others[0]).await,
            Self::Panic => cluster.panic(&leader).await,
            Self::Gap => gap(&leader).await,
            Self::LostRequests => cluster.lost_requests(&leader, others[0], others[1]).await,
            Self::SlowLink => cluster.slow_link(&leader, others[0]).await,
            Self::FullFollower => cluster.full_follower(&leader, others[0]).await,
            Self::FullLeader => cluster.full_leader(&leader, &others, false).await,
            Self::FullLeaderBehindPurge => cluster.full_leader(&leader, &others, true).await,
            Self::OldCopy => cluster.old_copy(&leader, others[0], others[1]).await,
        };
        drop(leader);
        cluster.note(&format!("{self:?} ends"));
        played?;
        finish(cluster).await
    }
}

fn ensure(holds: bool, otherwise: impl Into<String>) -> Checked {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

fn text(error: Error) -> String {
    error.to_string()
}

async fn write(node: &Member, operation: Operation) -> Result<(), Error> {
    let command = Command { time_ms: 0, operations: vec![operation] };
    let late = || Error::Consensus { action: "write", reason: "no answer in time".to_owned() };
    timeout(PATIENCE, node.write(&command)).await.map_err(|_| late())?.map(drop)
}

fn put(value: &'static str) -> Operation {
    let (table, key) = (SHARED.to_owned(), query(SHARED, KEY).key);
    Operation::Put { table, key, value: value.into(), expires_ms: None }
}

/// A large swap that fails. It fills the log, but not the store.
fn ballast() -> Operation {
    let (table, key) = (SHARED.to_owned(), query(SHARED, KEY).key);
    let (expected, value) = (Expected::Value("never".into()), Some(vec![7; BALLAST].into()));
    Operation::CompareAndSwap { table, key, expected, value }
}

/// Writes `bytes` to the log, at about 1.5 MB a second. No write may fail.
async fn flood(leader: &Member, bytes: usize) -> Checked {
    for number in 0..bytes / BALLAST {
        let (written, ()) =
            tokio::join!(write(leader, ballast()), sleep(Duration::from_millis(20)));
        written.map_err(|error| format!("write {number} has failed: {error}"))?;
    }
    Ok(())
}

/// Proposes large entries, which may fail or stay uncommitted.
pub async fn stuff(leader: &Member, count: u64) {
    for _ in 0..count {
        drop(timeout(Duration::from_millis(10), write(leader, ballast())).await);
    }
}

async fn read(node: &Member) -> Option<Option<Bytes>> {
    timeout(PATIENCE, node.read(&query(SHARED, KEY))).await.ok()?.ok()
}

/// Callers give up before openraft has appended their commands. Together, these are larger than the log.
async fn dropped_proposals(leader: &Member) -> Checked {
    let answers: Vec<_> = (0..60).filter_map(|_| write(leader, ballast()).now_or_never()).collect();
    sleep(Duration::from_secs(1)).await;
    leader.state().stopped.map_or(Ok(()), Err)?;
    let are_refusals = answers.iter().all(|answer| matches!(answer, Err(Error::LogFull)));
    ensure(are_refusals && !answers.is_empty(), format!("the answers were {answers:?}"))?;
    // The dropped proposals hold no room any more.
    flood(leader, 4 * BALLAST).await
}

/// A follower gets no entries after a gap.
async fn gap(leader: &Member) -> Checked {
    let mut store = LogStore::new(leader.log().clone());
    purge_all(leader).await?;
    write(leader, put("later")).await.map_err(text)?;
    let entries = store.limited_get_log_entries(1, u64::MAX).await;
    ensure(entries.is_ok_and(|entries| entries.is_empty()), "entries were read after a gap")
}

async fn purge_all(node: &Member) -> Checked {
    let applied = node.state().applied;
    node.snapshot().await.map_err(text)?;
    node.wait_until(PATIENCE, |state| state.snapshot >= applied).await.map_err(text)?;
    node.purge(applied.map_or(0, |last| last.index)).await.map_err(text)?;
    node.wait_until(PATIENCE, |state| state.purged >= applied).await.map(drop).map_err(text)
}

impl Cluster {
    fn machine(&mut self, id: u64) -> &mut super::machine::Machine {
        &mut self.machines[id as usize - 1]
    }

    fn node(&self, id: u64) -> Arc<Member> {
        self.network.wires().nodes[&id].clone()
    }

    fn cut(&self, one: u64, other: u64) {
        self.network.wires().cut.extend([(one, other), (other, one)]);
    }

    /// Waits until one of these nodes takes a write and answers a read, and returns that node.
    async fn leader_among(&self, ids: &[u64]) -> Checked<Arc<Member>> {
        let start = Instant::now();
        while start.elapsed() < ELECTED_WITHIN {
            for node in ids.iter().map(|id| self.node(*id)) {
                if write(&node, put("new")).await.is_ok() && read(&node).await.is_some() {
                    return Ok(node);
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
        Err(format!("none of the nodes {ids:?} works as a leader after {ELECTED_WITHIN:?}"))
    }

    /// Purges entries that the node `late` lacks.
    async fn leave_behind(&mut self, leader: &Member, late: u64) -> Checked {
        flood(leader, 2 << 20).await?;
        let has = self.node(late).log().state().last;
        leader.wait_until(PATIENCE, |state| state.purged > has).await.map(drop).map_err(text)
    }

    /// A voter or a learner gets a fraction of the written bytes.
    async fn slow_member(&mut self, leader: &Member, voter: u64) -> Checked {
        leader.add_learner(4, "node-4").await.map_err(text)?;
        let slow = if self.random.below(2) == 0 { voter } else { 4 };
        let rate = 330_000 + self.random.below(100_000);
        self.network.wires().rates.insert(slow, rate);
        flood(leader, 4 << 20).await?;
        ensure(self.network.wires().count(kind::OFFER) > 0, "the slow member needed no copy")
    }

    /// The leader reaches only one node. That node and two others are a majority.
    async fn partial_partition(&mut self, leader: &Member, others: &[u64]) -> Checked {
        self.machine(others[0]).die(None).await;
        others[2..].iter().for_each(|id| self.cut(leader.id(), *id));
        self.leader_among(&others[1..]).await.map(drop)
    }

    /// The requests of the leader arrive, and their answers do not.
    async fn one_way_partition(&mut self, leader: &Member, others: &[u64]) -> Checked {
        self.network.wires().cut.extend(others.iter().map(|id| (*id, leader.id())));
        let (written, elected) = tokio::join!(write(leader, put("old")), self.leader_among(others));
        ensure(written.is_err(), "a write needed no answer")?;
        elected.map(drop)
    }

    /// A round trip takes more than two heartbeat intervals.
    async fn distance(&mut self, leader: &Member, others: &[u64]) -> Checked {
        self.network.wires().distance_ms = 100 + self.random.below(40);
        for _ in 0..5 {
            sleep(Duration::from_millis(self.random.below(1000))).await;
            ensure(read(leader).await.is_some(), "a read has failed")?;
            write(leader, put("far")).await.map_err(text)?;
        }
        self.machine(leader.id()).die(None).await;
        self.leader_among(others).await?;
        // With two round trips, only the longest election timeouts would win.
        ensure(self.network.wires().count(kind::ROSTER) == 0, "a request took two round trips")
    }

    async fn damaged_leader(&mut self, leader: &Member, others: &[u64]) -> Checked {
        let damaged = [leader.id(), others[0]];
        for id in &damaged[..1 + self.random.below(2) as usize] {
            self.machine(*id).quirks.is_damaged.store(true, Relaxed);
        }
        let heir = self.leader_among(others).await?;
        let term = heir.state().term;
        sleep(Duration::from_secs(3)).await;
        self.machines.iter().for_each(|machine| machine.quirks.is_damaged.store(false, Relaxed));
        ensure(heir.state().term == term, "the lead has left a healthy member")
    }

    /// The store of the leader hangs, and its heartbeats go on.
    async fn stalled_leader(&mut self, leader: &Member, others: &[u64]) -> Checked {
        let (_release, released) = std::sync::mpsc::channel::<()>();
        *self.machine(leader.id()).quirks.apply_waits_for.lock().unwrap() = Some(released);
        tokio::select! {
            elected = self.leader_among(others) => elected.map(drop),
            Ok(()) = write(leader, put("old")) => Err("the store does not hang".to_owned()),
        }
    }

    /// No upkeep purges the log.
    async fn full_log(&mut self, leader: &Member) -> Checked {
        self.machine(leader.id()).upkeep.take().inspect(tokio::task::JoinHandle::abort);
        // Together, these commands are larger than the log.
        let burst =
            futures_util::future::join_all((0..120).map(|_| write(leader, ballast()))).await;
        for error in burst.into_iter().filter_map(Result::err) {
            ensure(matches!(error, Error::LogFull), text(error))?;
        }
        let error = loop {
            if let Err(error) = write(leader, ballast()).await {
                break error;
            }
        };
        ensure(matches!(error, Error::LogFull), text(error))?;
        // Changes of the members take room too.
        let error = loop {
            if let Err(error) = leader.finish_change().await {
                break error;
            }
        };
        ensure(matches!(error, Error::LogFull), text(error))?;
        self.stop_clients().await?;
        purge_all(leader).await?;
        sleep(Duration::from_millis(100)).await;
        write(leader, put("again")).await.map_err(text)
    }

    /// A deposed leader offers a copy to a node that has caught up with the new leader.
    async fn deposed_sender(&mut self, old: &Member, new: u64, late: u64) -> Checked {
        self.cut(old.id(), late);
        self.cut(new, late);
        self.leave_behind(old, late).await?;
        write(old, put("old")).await.map_err(text)?;
        self.network.wires().cut.clear();
        self.cut(old.id(), late);
        self.cut(old.id(), new);
        self.leader_among(&[new, late]).await?;
        // The node forgets the terms of earlier offers.
        self.machine(late).die(None).await;
        self.start_all().await?;
        self.leader_among(&[new, late]).await?;
        let term = old.state().term;
        {
            let mut wires = self.network.wires();
            wires.loses_heartbeats_of = Some(old.id());
            wires.cut.retain(|(from, to)| *from != late && *to != late);
        }
        // A read is always waiting when the answer of `late` arrives.
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(6) && old.state().term == term {
            let found = read(old).await.flatten();
            ensure(found.is_none_or(|found| found == "new"), "the old leader gave a stale value")?;
            tokio::task::yield_now().await;
        }
        ensure(old.state().term > term, "the old leader has not learned of the new one")?;
        // An older build offers its copy without asking first.
        let meta = SnapshotMeta::default().encode();
        let vote = [&term.to_le_bytes()[..], &old.id().to_le_bytes(), &[1]].concat();
        let offer = [&[kind::OFFER][..], &vote, &(meta.len() as u32).to_le_bytes(), &meta].concat();
        let answer = self.node(late).handle(&offer).await;
        let theirs = u64::from_le_bytes(answer[1..9].try_into().unwrap());
        ensure(answer[0] == kind::INSTALLED && theirs > term, format!("an offer got {answer:?}"))
    }

    /// An installation takes longer than the sender waits for an answer.
    async fn slow_install(&mut self, leader: &Member, late: u64) -> Checked {
        (1..=3).for_each(|id| self.cut(id, late));
        self.leave_behind(leader, late).await?;
        self.stop_clients().await?;
        let quirks = self.machine(late).quirks.clone();
        let (release, released) = std::sync::mpsc::channel::<()>();
        *quirks.install_waits_for.lock().unwrap() = Some(released);
        WORK_BLOCKS.set(true);
        self.mend();
        timeout(PATIENCE, quirks.installs.notified()).await.map_err(|_| "no copy has arrived")?;
        // The simulated time stands still while a thread blocks.
        let until = Instant::now() + Duration::from_secs(65 + self.random.below(5));
        while Instant::now() < until {
            tokio::time::advance(Duration::from_millis(50)).await;
            for _ in 0..8 {
                tokio::task::yield_now().await;
            }
        }
        drop(release);
        self.heal().await?;
        sleep(Duration::from_secs(3)).await;
        let offers = self.network.wires().count(kind::OFFER);
        ensure(offers == 1, format!("{offers} copies were offered"))?;
        let files = self.machines.iter().flat_map(|machine| machine.disk.files());
        let left: Vec<_> = files
            .filter(|(path, len)| *len > 0 && path.to_string_lossy().contains("/image-"))
            .collect();
        ensure(left.is_empty(), format!("copies were left: {left:?}"))
    }

    /// A voter returns with an empty disk, while the only other node with the latest writes is down.
    async fn lost_disk(&mut self, leader: &Member, wiped: u64, late: u64) -> Checked {
        self.cut(leader.id(), late);
        self.leave_behind(leader, late).await?;
        self.machine(leader.id()).die(None).await;
        self.machine(wiped).lose_disk().await;
        self.machine(wiped).start().await.map_err(text)?;
        self.mend();
        let upkeep = self.machine(wiped).upkeep.take().ok_or("no upkeep")?;
        let reason = timeout(ELECTED_WITHIN, upkeep).await.map_err(|_| "it takes part")?;
        ensure(reason.is_ok_and(|reason| reason.contains("another log")), "another reason")?;
        ensure(self.leader().is_none(), "a node without the latest writes leads")?;
        self.machine(wiped).die(None).await;
        self.machine(leader.id()).start().await.map_err(text)?;
        let heir = self.leader_among(&[leader.id(), late]).await?;
        heir.add_learner(4, "node-4").await.map_err(text)?;
        heir.set_voters([leader.id(), late, 4].into()).await.map_err(text)?;
        self.machine(wiped).lose_disk().await;
        Ok(())
    }

    /// A voter returns with an old copy of its disk. Later it does so again, while the leader is down.
    async fn old_copy(&mut self, leader: &Member, old: u64, other: u64) -> Checked {
        self.machine(old).die(None).await;
        let copy = self.machine(old).disk.after_kill();
        self.start_all().await?;
        write(leader, put("later")).await.map_err(text)?;
        self.heal().await?;
        for is_leader_down in [false, true] {
            self.machine(old).die(None).await;
            if is_leader_down {
                self.machine(leader.id()).die(None).await;
            }
            self.machine(old).disk = copy.after_kill();
            self.machine(old).start().await.map_err(text)?;
            let upkeep = self.machine(old).upkeep.take().ok_or("no upkeep")?;
            let reason = timeout(ELECTED_WITHIN, upkeep).await.map_err(|_| "it takes part")?;
            ensure(reason.as_ref().is_ok_and(|it| it.contains("old copy")), format!("{reason:?}"))?;
            // The other voter learns of it from the next heartbeats.
            sleep(Duration::from_secs(1)).await;
        }
        self.machine(old).die(None).await;
        let restarted = self.machine(old).start().await;
        ensure(matches!(restarted, Err(Error::LostLog { .. })), "it starts again")?;
        self.machine(leader.id()).start().await.map_err(text)?;
        let heir = self.leader_among(&[leader.id(), other]).await?;
        heir.add_learner(4, "node-4").await.map_err(text)?;
        heir.set_voters([leader.id(), other, 4].into()).await.map_err(text)?;
        self.machine(old).lose_disk().await;
        Ok(())
    }

    /// A node needs a copy from a new leader, and the first request of each kind vanishes.
    async fn lost_requests(&mut self, old: &Member, new: u64, late: u64) -> Checked {
        (1..=3).for_each(|id| self.cut(id, late));
        self.leave_behind(old, late).await?;
        purge_all(&self.node(new)).await?;
        old.hand_over(new).await.map_err(text)?;
        self.leader_among(&[new]).await?;
        self.stop_clients().await?;
        self.network.wires().swallows =
            [kind::APPEND, kind::OFFER, kind::CHUNK, kind::INSTALL].into();
        self.mend();
        self.heal().await?;
        ensure(self.network.wires().swallows.is_empty(), "a request was not lost")
    }

    /// A chunk takes several times as long as its first timeout.
    async fn slow_link(&mut self, leader: &Member, late: u64) -> Checked {
        (1..=3).for_each(|id| self.cut(id, late));
        self.stop_clients().await?;
        let (table, key) = (SHARED.to_owned(), query(SHARED, KEY + 1).key);
        let value = vec![7; BALLAST].into();
        write(leader, Operation::Put { table, key, value, expires_ms: None })
            .await
            .map_err(text)?;
        self.leave_behind(leader, late).await?;
        let (node, applied) = (self.node(late), leader.state().applied);
        self.mend();
        self.network.wires().rates.insert(late, BALLAST as u64 / 8);
        let copied = node.wait_until(Duration::from_secs(120), |state| state.applied >= applied);
        copied.await.map(drop).map_err(text)
    }

    /// A follower's log fills long before its leader purges, and the commits depend on that follower.
    async fn full_follower(&mut self, leader: &Member, small: u64) -> Checked {
        self.stop_clients().await?;
        self.machine(small).die(None).await;
        self.machine(small).setup.log_size = SMALL_LOG;
        self.start_all().await?;
        self.heal().await?;
        self.machine(6 - leader.id() - small).die(None).await;
        flood(leader, 2 << 20).await
    }

    /// A leader is cut off, and fills its log with entries that are never committed.
    async fn full_leader(&mut self, old: &Member, others: &[u64], purges: bool) -> Checked {
        self.stop_clients().await?;
        // The clients may have nearly filled every log, and nothing else purges them.
        for id in others.iter().copied().chain([old.id()]) {
            purge_all(&self.node(id)).await?;
        }
        others.iter().for_each(|id| self.cut(old.id(), *id));
        stuff(old, 40).await;
        ensure(matches!(write(old, ballast()).await, Err(Error::LogFull)), "the log has room")?;
        let heir = self.leader_among(others).await?;
        if purges {
            purge_all(&heir).await?;
        }
        write(&heir, ballast()).await.map_err(text)?;
        // A new leader begins with a probe that carries entries.
        let next = others.iter().find(|id| **id != heir.id()).ok_or("no other node")?;
        if purges {
            purge_all(&self.node(*next)).await?;
        }
        heir.hand_over(*next).await.map_err(text)?;
        self.leader_among(&[*next]).await.map(drop)
    }

    /// A new node takes a snapshot before it has any entry, and then joins behind a purged log.
    async fn early_snapshot(&mut self, leader: &Member) -> Checked {
        let new = self.node(4);
        new.snapshot().await.map_err(text)?;
        self.leave_behind(leader, 4).await?;
        let applied = leader.state().applied;
        leader.add_learner(4, "node-4").await.map_err(text)?;
        new.wait_until(PATIENCE, |state| state.applied >= applied).await.map(drop).map_err(text)
    }

    /// A node is added before it runs. That needs no wait while the log is short, and fails in time once it is long.
    async fn absent_learner(&mut self, leader: &Member) -> Checked {
        self.stop_clients().await?;
        self.machine(4).die(None).await;
        let add = async |limit| {
            timeout(limit, leader.add_learner(4, "node-4")).await.map_err(|_| "the wait goes on")
        };
        add(PATIENCE).await?.map_err(text)?;
        for _ in 0..20 {
            let writes = (0..50).map(|_| write(leader, put("more")));
            futures_util::future::try_join_all(writes).await.map_err(text)?;
        }
        let added = add(Duration::from_secs(150)).await?.map_err(text);
        ensure(
            added.is_err_and(|it| it.contains("does not answer")),
            "the learner lacks no entry",
        )?;
        self.start_all().await?;
        add(PATIENCE).await?.map_err(text)?;
        ensure(leader.state().matched.contains_key(&4), "the wait has ended too early")
    }

    /// A node has room to receive a copy, but not to install it. It must wait until it has.
    async fn no_room_for_copy(&mut self, leader: &Member, late: u64) -> Checked {
        self.cut(leader.id(), late);
        for key in KEY + 1..KEY + 1 + (2 << 20) / BALLAST as u64 {
            let (table, key) = (SHARED.to_owned(), query(SHARED, key).key);
            let value = vec![7; BALLAST].into();
            write(leader, Operation::Put { table, key, value, expires_ms: None })
                .await
                .map_err(text)?;
            // The small log is purged only at intervals.
            sleep(Duration::from_millis(20)).await;
        }
        self.leave_behind(leader, late).await?;
        let (env, path) = (env_of(0, &self.machine(late).disk), Path::new("/other"));
        let free = env.disk.free_bytes(path).ok_or("the disk has no limit")?;
        let other = env.disk.open(path, OpenMode::Create);
        other
            .and_then(|file| file.allocate((free - (3 << 20)) & !4095))
            .map_err(|it| it.to_string())?;
        self.mend();
        sleep(Duration::from_secs(8)).await;
        ensure(self.network.wires().count(kind::OFFER) > 0, "no copy was offered")?;
        let upkeep = self.machine(late).upkeep.as_ref().ok_or("no upkeep")?;
        ensure(!upkeep.is_finished(), "the node has stopped")?;
        ensure(self.node(late).handler().lack_of_room().is_some(), "the node names no reason")?;
        env.disk.remove(path).map_err(|error| error.to_string())
    }

    /// A task that sends entries or heartbeats panics, and then the task that applies entries.
    async fn panic(&mut self, leader: &Member) -> Checked {
        self.network.wires().panics_in = Some(leader.id());
        let heir = self.restart_after_panic(leader.id()).await?;
        self.machine(heir.id()).quirks.panics.store(true, Relaxed);
        drop(write(&heir, put("fatal")).await);
        self.restart_after_panic(heir.id()).await.map(drop)
    }

    /// Checks that the upkeep reports a panic, as it does to end a server, and starts the node again. Returns the new
    /// leader.
    async fn restart_after_panic(&mut self, id: u64) -> Checked<Arc<Member>> {
        let upkeep = self.machine(id).upkeep.take().ok_or("no upkeep")?;
        let reason = timeout(PATIENCE, upkeep).await.map_err(|_| "a panic went unnoticed")?;
        let reason = reason.map_err(|error| error.to_string())?;
        ensure(reason.contains("panicked"), reason)?;
        let others: Vec<u64> = (1..=3).filter(|other| *other != id).collect();
        let heir = self.leader_among(&others).await?;
        self.machine(id).die(None).await;
        self.start_all().await.map(|()| heir)
    }
}

macro_rules! tests {
    ($($name:ident: $trouble:ident,)*) => {$(
        #[test]
        pub fn $name() {
            super::for_seeds(1, |seed| Trouble::$trouble.run(seed));
        }
    )*};
}

tests! {
    a_slow_member_stops_no_write: SlowMember,
    a_half_connected_leader_lets_the_majority_elect_another: PartialPartition,
    a_leader_that_gets_no_answers_lets_the_majority_elect_another: OneWayPartition,
    distant_members_serve_and_elect: Distance,
    distant_members_confirm_reads_while_idle: IdleDistance,
    a_damaged_leader_hands_over: DamagedLeader,
    a_leader_whose_store_hangs_hands_over: StalledLeader,
    logs_fit_small_disks: SmallDisk,
    a_full_log_has_its_own_error: FullLog,
    dropped_proposals_do_not_overfill_the_log: DroppedProposals,
    the_offer_of_a_copy_confirms_no_deposed_leader: DeposedSender,
    a_slow_installation_needs_one_copy: SlowInstall,
    a_node_with_a_lost_disk_elects_no_leader: LostDisk,
    a_new_node_may_take_a_snapshot: EarlySnapshot,
    the_wait_for_an_absent_learner_ends: AbsentLearner,
    a_node_without_room_refuses_a_copy: NoRoomForCopy,
    a_panic_stops_its_node: Panic,
    a_follower_gets_no_entries_after_a_gap: Gap,
    lost_requests_do_not_stall_a_copy: LostRequests,
    a_copy_passes_a_slow_link: SlowLink,
    a_full_follower_makes_room: FullFollower,
    a_full_former_leader_drops_its_entries: FullLeader,
    a_full_former_leader_gets_a_snapshot: FullLeaderBehindPurge,
    a_node_on_an_old_copy_stops: OldCopy,
}
