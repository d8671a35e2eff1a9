//! Measures the process, its store and its links. Any of this may wait for the disk.

use super::marks::Marks;
use super::{Monitor, Scene, members};
use crate::health::report::{self, AUTHORITY, Backup, Lag, Problem, Server, Verdict, Vitals};
use crate::serve::process::Memory;
use crate::serve::role::Role;
use crate::serve::status::clients_of_leader;
use slotcask::{FollowerState, FollowerStatus, ShardStats};
use slotcask_redis::Host;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Maximum number of followers that a leader remembers.
pub const KNOWN_MAX: usize = 256;

/// The server at one moment. A member uses only the vitals.
#[derive(Debug, Clone, Default)]
pub struct Sample {
    pub vitals: Vitals,
    pub leader: Option<Server>,
    pub own: Server,
    /// The connected followers.
    pub followers: Vec<Server>,
}

/// The state that lasts from one sample to the next.
#[derive(Debug, Default)]
pub struct Sampler {
    /// The last sequences of the store, and a member's last applied entries.
    sequences: Marks,
    entries: Marks,
    archive_error: Since,
    full_log: Since,
    /// The entries in the log of a member that leads.
    proposals: Marks,
    /// Whether the last role was that of a leader.
    has_led: bool,
    roster: super::roster::Roster,
    /// The cluster has had three voters, although `--cluster` may list fewer.
    was_redundant: bool,
}

/// The start of a condition.
#[derive(Debug, Default)]
struct Since(Option<Instant>);

impl Since {
    /// Returns for how long the condition has held.
    fn note(&mut self, now: Instant, holds: bool) -> Duration {
        self.0 = holds.then(|| self.0.unwrap_or(now));
        self.0.map_or(Duration::ZERO, |since| now - since)
    }
}

impl Sampler {
    pub fn take(&mut self, monitor: &Monitor) -> Sample {
        let scene = monitor.scene();
        let mut vitals = measure(monitor, &scene);
        let shards = scene.running.as_ref().and_then(|(_, host)| host.store.quick_stats().ok());
        let (shards, now) = (shards.unwrap_or_default(), Instant::now());
        let by_shard = |of: fn(&ShardStats) -> u64| Vec::from_iter(shards.iter().map(of));
        let durable = by_shard(|it| it.durable_sequence);
        match shards.is_empty() {
            true => self.sequences = Marks::default(),
            false => self.sequences.note(now, by_shard(|it| it.last_sequence)),
        }
        vitals.stuck_seconds = self.sequences.age(now, &durable).as_secs();
        let archive = monitor.archiving.status();
        let has_error = archive.as_ref().is_some_and(|it| it.error.is_some());
        vitals.archive_stalled_seconds = self.archive_error.note(now, has_error).as_secs_f64();
        vitals.archive = archive.map(Into::into);
        if let Some(cluster) = monitor.member.as_ref().and_then(|member| member.cluster()) {
            let ((last, is_full), status) = (cluster.log_state(), cluster.status());
            let applied = status.applied.map_or(0, |last| last.index);
            self.entries.note(now, vec![applied]);
            self.proposals.note(now, vec![if status.is_leader() { last } else { 0 }]);
            vitals.stuck_seconds =
                vitals.stuck_seconds.max(self.proposals.age(now, &[applied]).as_secs());
            vitals.log_full_seconds = self.full_log.note(now, is_full).as_secs();
            self.was_redundant |= status.members.iter().filter(|it| it.votes).count() >= 3;
            let listed = BTreeSet::from_iter(&monitor.args.cluster).len();
            vitals.voters_planned = listed.max(if self.was_redundant { 3 } else { 1 });
            vitals.lags = members::lags(&status, &self.entries, now);
            (vitals.applied, vitals.clock_offset_ms) = (Some(applied), status.clock_offset_ms);
        }
        let own = Server { address: monitor.address.clone(), asked: true, ..Server::default() };
        let mut sample = Sample { vitals, own, ..Sample::default() };
        let Some(role) = &scene.role else { return sample };
        match role {
            Role::Leads { leader: None, .. } => sample.own.role = report::Role::Single,
            Role::Leads { .. } => sample.own.role = report::Role::Leader,
            Role::Rests { .. } => sample.own.role = report::Role::Waiting,
            Role::Follows { follower, .. } => sample.follow(&follower.status()),
        }
        sample.followers = self.followers(monitor, role, &sample.own.address, (now, &durable));
        sample
    }

    /// Describes the connected followers, and remembers those that are servers.
    fn followers(
        &mut self,
        monitor: &Monitor,
        role: &Role,
        own: &str,
        (now, ends): (Instant, &[u64]),
    ) -> Vec<Server> {
        // A follower may come and go between two samples.
        let introduced = role.leader().map(|it| it.take_introduced()).unwrap_or_default();
        let (replicas, leads) = (role.replicas(), matches!(role, Role::Leads { .. }));
        let earlier = self.roster.read_once(&monitor.args.dir);
        let mut known = monitor.followers.lock();
        known.extend(earlier.into_iter().filter(|_| leads));
        // A switchover moves the followers to the next leader, and tells it of the lost ones.
        if std::mem::replace(&mut self.has_led, leads) && !leads {
            known.clear();
        }
        if leads {
            let expected = std::mem::take(&mut *monitor.expected.lock());
            known.extend(expected.into_iter().map(|address| (address, String::new())));
        }
        let brief = introduced.into_iter().map(|(id, clients)| (id.to_string(), Some(clients)));
        for (id, clients) in brief.chain(replicas.iter().map(|it| (it.id.clone(), it.clients))) {
            // A follower that returns has its id, or after a new copy at least its address.
            known.retain(|_, other| *other != id);
            // The followers of a former leader visit it, until the switchover moves them.
            let visits = matches!(role, Role::Follows { left: Some(left), .. } if left.iter().any(|it| it.id == id));
            if known.len() < KNOWN_MAX && !visits {
                known.extend(clients.map(|address| (address.to_string(), id)));
            }
        }
        let mut followers = Vec::from_iter(replicas.iter().map(|replica| {
            let records =
                ends.iter().zip(&replica.durable).map(|(end, has)| end.saturating_sub(*has));
            let seconds = self.sequences.age(now, &replica.durable).as_secs_f64();
            Server {
                address: replica.name(),
                role: if replica.is_silent() {
                    report::Role::Unreachable
                } else {
                    report::Role::Follower
                },
                follows: Some(own.to_owned()),
                lag: Some(Lag { records: records.collect(), seconds, copying: replica.copying }),
                ..Server::default()
            }
        }));
        // Reports take this lock, and must not wait for the disk.
        let listed = if leads { known.clone() } else { Default::default() };
        drop(known);
        self.roster.write(&monitor.args.dir, listed);
        followers.sort_by(|one, other| one.address.cmp(&other.address));
        followers
    }
}

impl Sample {
    fn follow(&mut self, status: &FollowerStatus) {
        let address = clients_of_leader(status).unwrap_or_else(|| status.leader.clone());
        let (own, leader) = match status.shards.iter().any(|shard| shard.connected) {
            true if status.follows_copy => (report::Role::Follower, report::Role::Follower),
            true => (report::Role::Follower, report::Role::Leader),
            false => (report::Role::Waiting, report::Role::Unreachable),
        };
        let behind = status.shards.iter().map(|shard| shard.behind).max();
        self.own.lag = behind.map(|behind| Lag {
            records: status.shards.iter().map(|shard| shard.lag_records()).collect(),
            seconds: behind.as_secs_f64(),
            copying: status.state == FollowerState::Copying,
        });
        (self.own.role, self.own.follows) = (own, Some(address.clone()));
        let replicate = Some(status.leader.clone());
        self.leader = Some(Server { address, replicate, role: leader, ..Server::default() });
    }
}

fn measure(monitor: &Monitor, scene: &Scene) -> Vitals {
    let (args, now_s) = (&monitor.args, crate::archive::now().ms() / 1000);
    let mut health = match (&scene.role, &scene.running) {
        (Some(Role::Follows { follower, .. }), _) => follower.health(),
        (_, Some((_, host))) => host.store.health(),
        _ => slotcask::Health::default(),
    };
    if let Some(Role::Rests { .. } | Role::Leads { .. }) = scene.role {
        // The verdict finds these itself, and names the server's options.
        health.problems.retain(|it| !["not_following", "too_few_followers"].contains(&it.code));
    }
    let mut vitals = Vitals {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_seconds: monitor.began.elapsed().as_secs(),
        starting: monitor.starting(scene),
        problems: health.problems.into_iter().map(Problem::from).collect(),
        encrypted: Some(crate::keys::given().is_some()),
        etcd: args.etcd.is_on(),
        etcd_alarm: monitor.etcd().and_then(|etcd| etcd.alarm()).map(str::to_owned),
        tls_error: monitor.certificates.iter().find_map(|(_, tls)| tls.failure()),
        disk_free_bytes: monitor.disk.free_bytes(&args.dir),
        disk_size_bytes: monitor.disk.size_bytes(&args.dir),
        memory_bytes: Memory::of_this_process().map(|memory| memory.resident),
        memory_limit_bytes: slotcask_io::resident_limit(),
        clock_offset_ms: health.clock_offset_ms,
        archive_interval_seconds: args.archive.archive_interval.as_secs_f64(),
        ..Vitals::default()
    };
    for (port, tls) in &monitor.certificates {
        for (valid, suffix) in tls.validity().into_iter().zip(["", AUTHORITY]) {
            let Some(valid) = valid else { continue };
            let before_end = |time: u64| valid.end.wrapping_sub(time).cast_signed();
            vitals.certificates.insert(format!("{port}{suffix}"), before_end(now_s));
            vitals.certificate_lives.insert(format!("{port}{suffix}"), before_end(valid.start));
        }
    }
    if let Some((server, host)) = &scene.running {
        let limit = &server.clients.maxmemory;
        vitals.keys = server.keyspace.databases().map(|(_, table)| table.len()).sum();
        // A group may have given its keys to another.
        let is_empty = vitals.keys == 0 && !args.redis_cluster;
        vitals.unfinished_import = server.clients.imports.is_unfinished(is_empty);
        vitals.clients = server.clients.count() as u64;
        vitals.at_clients_max = server.clients.count() >= server.clients.max();
        // Writes run on the leader, so a pause of writes has no effect elsewhere.
        let pause = server.clients.pause.current();
        vitals.paused = pause.is_some_and(|it| !it.is_for_writes || host.is_master());
        vitals.at_maxmemory =
            matches!(host.role, Role::Leads { .. }) && limit.refuses_writes(&server.keyspace);
        vitals.backup = args.backups.is_some().then(|| Backup {
            age_seconds: Some(host.backups.last())
                .filter(|it| *it > 0)
                .map(|it| now_s.saturating_sub(it)),
            error: host.backups.status().and_then(|backup| backup.error),
        });
    }
    vitals
}

impl From<slotcask::Problem> for Problem {
    fn from(problem: slotcask::Problem) -> Self {
        let verdict = match problem.verdict {
            slotcask::Verdict::Healthy => Verdict::Healthy,
            slotcask::Verdict::Degraded => Verdict::Degraded,
            slotcask::Verdict::Failing => Verdict::Failing,
        };
        Self {
            verdict,
            code: problem.code.to_owned(),
            server: None,
            group: None,
            what: problem.what,
            next: problem.next.to_owned(),
        }
    }
}
