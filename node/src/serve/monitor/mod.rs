//! Gathers the facts for the server's verdict.
//!
//! A thread takes a [`Sample`] each second. Reports only read the last one, so they cost little, and work while the store
//! hangs. Members fetch each other's vitals with their probes.

mod groups;
mod marks;
mod members;
mod neighbours;
mod roster;
mod sample;

use crate::errors::Failure;
use crate::health::report::{self, Facts, Report, Setup, Vitals};
use crate::health::{STUCK_SECONDS, judge};
use crate::serve::archiving::Archiving;
use crate::serve::args::ServeArgs;
use crate::serve::etcd::Port;
use crate::serve::member::Member;
use crate::serve::role::Role;
use crate::serve::serving::Serving;
use parking_lot::Mutex;
use sample::{KNOWN_MAX, Sample, Sampler};
use slotcask_etcd::Etcd;
use slotcask_net::tls::Tls;
use slotcask_redis::{Admin, Server, is, text};
use slotcask_resp::{Arguments, Replies};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::watch;

const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// The parts of the process that change with its role.
#[derive(Debug, Clone, Default)]
pub struct Scene {
    /// A follower has a role before it has a copy.
    pub role: Option<Role>,
    pub running: Option<(Arc<Server>, Arc<Serving>)>,
}

/// Watches the process across its roles.
#[derive(Debug)]
pub struct Monitor {
    pub args: ServeArgs,
    pub member: Option<Arc<Member>>,
    pub archiving: Arc<Archiving>,
    /// The certificates by their ports, `redis` and `etcd`.
    pub certificates: Vec<(&'static str, Arc<Tls>)>,
    etcd: Option<watch::Receiver<Option<Etcd>>>,
    /// The address for clients, as the operator would give it to a command.
    address: String,
    disk: Arc<dyn slotcask_io::Disk>,
    began: Instant,
    scene: Mutex<Scene>,
    sampler: Mutex<Sampler>,
    /// The last sample, and the start of the one that is being taken.
    last: Mutex<(Sample, Option<Instant>)>,
    /// The servers that have followed this one in its role: their ids by their addresses for clients.
    followers: Mutex<BTreeMap<String, String>>,
    /// The followers that a switchover has named. They join `followers` once this server leads.
    expected: Mutex<Vec<String>>,
    unlike_groups: Mutex<BTreeMap<String, Setup>>,
    group_trouble: Mutex<Option<report::Verdict>>,
}

impl Monitor {
    /// Starts the thread, which ends after the monitor is dropped.
    ///
    /// # Errors
    /// If there is no thread.
    pub fn start(
        args: &ServeArgs,
        member: Option<Arc<Member>>,
        archiving: Arc<Archiving>,
        tls: Option<Arc<Tls>>,
        etcd: Option<&Port<'_>>,
        runtime: &Runtime,
    ) -> Result<Arc<Self>, Failure> {
        let certificates =
            [("redis", tls), ("etcd", etcd.and_then(|port| port.tls.clone()))].into_iter();
        let monitor = Arc::new(Self {
            args: args.clone(),
            member,
            archiving,
            certificates: certificates.filter_map(|(port, tls)| Some((port, tls?))).collect(),
            etcd: etcd.map(Port::server),
            address: address_of(args),
            disk: crate::opening::environment().disk,
            began: Instant::now(),
            scene: Mutex::default(),
            sampler: Mutex::default(),
            last: Mutex::default(),
            followers: Mutex::default(),
            expected: Mutex::default(),
            unlike_groups: Mutex::default(),
            group_trouble: Mutex::default(),
        });
        if args.redis_cluster {
            runtime.spawn(neighbours::watch(Arc::downgrade(&monitor)));
        }
        monitor.sample();
        let weak = Arc::downgrade(&monitor);
        let thread = std::thread::Builder::new().name("serve-health".to_owned()).spawn(move || {
            loop {
                std::thread::sleep(SAMPLE_EVERY);
                let Some(monitor) = weak.upgrade() else { return };
                monitor.sample();
            }
        });
        thread.map(|_| monitor).map_err(|error| Failure::stream("the server's threads", &error))
    }

    /// Sets the role, while it serves no store; `None` between two roles.
    pub fn play(&self, role: Option<&Role>) {
        // The former scene may close files when it is dropped, so the lock is released first.
        let scene = Scene { role: role.cloned(), running: None };
        let _former = std::mem::replace(&mut *self.scene.lock(), scene);
    }

    /// Sets the running server. A report that follows has it.
    pub fn show(self: &Arc<Self>, server: &Arc<Server>, host: &Arc<Serving>) {
        let running = Some((Arc::clone(server), Arc::clone(host)));
        *self.scene.lock() = Scene { role: Some(host.role.clone()), running };
        self.sample();
    }

    /// The server of etcd's API, once there is a store.
    pub fn etcd(&self) -> Option<Etcd> {
        self.etcd.as_ref()?.borrow().clone()
    }

    /// Returns whether a sample has taken so long that any other look at the store would hang too.
    pub fn hangs(&self) -> bool {
        self.last.lock().1.is_some_and(|began| began.elapsed().as_secs() >= STUCK_SECONDS)
    }

    pub fn scene(&self) -> Scene {
        self.scene.lock().clone()
    }

    fn sample(self: &Arc<Self>) {
        // A start must not wait for a sample that hangs.
        let Some(mut sampler) = self.sampler.try_lock_for(SAMPLE_EVERY) else { return };
        if let Some(cluster) = self.member.as_ref().and_then(|member| member.cluster()) {
            let weak = Arc::downgrade(self);
            cluster.report_with(move || {
                serde_json::json!(weak.upgrade().map(|it| it.vitals())).to_string()
            });
        }
        self.last.lock().1 = Some(Instant::now());
        let sample = sampler.take(self);
        *self.last.lock() = (sample, None);
    }

    /// The vitals of the last sample. A sample that does not end counts as a store that hangs.
    pub fn vitals(&self) -> Vitals {
        let (sample, began) = &*self.last.lock();
        let waited = began.map_or(0, |began| began.elapsed().as_secs());
        let (stuck_seconds, unlike_groups) =
            (sample.vitals.stuck_seconds + waited, self.unlike_groups.lock().clone());
        let group_trouble = *self.group_trouble.lock();
        Vitals { stuck_seconds, unlike_groups, group_trouble, ..sample.vitals.clone() }
    }

    /// Returns the verdict with its facts. Takes no lock of the store.
    pub fn report(&self) -> Report {
        let facts = match self.member.as_ref().and_then(|member| member.status()) {
            Some(status) => Facts { doubt: self.doubt(), ..members::facts(&status, self.vitals()) },
            None => self.facts_of_server(),
        };
        let group = self.scene().running.and_then(|(server, _)| server.group());
        let has_leader = facts.servers.iter().any(|it| it.role == report::Role::Leader);
        let groups =
            group.map(|(state, own)| groups::facts(&state, &own, has_leader)).unwrap_or_default();
        judge(Facts { time_ms: crate::archive::now().ms(), groups, ..facts })
    }

    /// The reason why this member does not answer for the hash slots of its group yet.
    pub fn doubt(&self) -> Option<String> {
        Some(self.scene().running?.0.doubt()?.to_string())
    }

    fn facts_of_server(&self) -> Facts {
        let Sample { leader, own, followers, .. } = self.last.lock().0.clone();
        let known = self.followers.lock();
        let lost =
            known.keys().filter(|address| followers.iter().all(|it| it.address != **address));
        let lost = Vec::from_iter(lost.map(|address| report::Server {
            address: address.clone(),
            role: report::Role::Unreachable,
            follows: Some(own.address.clone()),
            ..report::Server::default()
        }));
        drop(known);
        let sync_replicas =
            if own.role == report::Role::Leader { self.args.sync_replicas } else { 0 };
        let own = report::Server { vitals: Some(self.vitals()), ..own };
        let servers = leader.into_iter().chain([own]).chain(followers).chain(lost).collect();
        let replica_timeout_seconds = self.args.replica_timeout.as_secs_f64();
        Facts { servers, sync_replicas, replica_timeout_seconds, ..Facts::default() }
    }

    /// Answers `SLOTCASK HEALTH | FORGET-LOST | EXPECT address ..`. Returns false for other commands.
    pub fn answer(
        monitor: &Weak<Self>,
        command: Admin,
        arguments: Arguments<'_>,
        replies: &mut Replies,
    ) -> bool {
        let Some(monitor) = monitor.upgrade() else { return false };
        match arguments.get(1) {
            _ if command != Admin::Slotcask => return false,
            word if is(word, "EXPECT") => {
                let parse = |word| text(word).parse().map(|it: SocketAddr| it.to_string());
                match arguments.from(2).take(KNOWN_MAX).map(parse).collect() {
                    Ok(addresses) => *monitor.expected.lock() = addresses,
                    Err(_) => {
                        replies.error("ERR give the IP address and port of each follower");
                        return true;
                    }
                }
            }
            _ if arguments.len() != 2 => return false,
            word if is(word, "HEALTH") => {}
            word if is(word, "FORGET-LOST") => {
                let present = monitor.last.lock().0.followers.clone();
                let mut known = monitor.followers.lock();
                known.retain(|address, _| present.iter().any(|it| it.address == *address));
            }
            _ => return false,
        }
        replies.bulk(serde_json::json!(monitor.report()).to_string().as_bytes());
        true
    }

    /// Returns the reason why the server has no store to serve.
    pub fn starting(&self, scene: &Scene) -> Option<String> {
        scene.running.is_none().then(|| {
            let copy = scene.role.as_ref().and_then(Role::first_copy);
            let reason =
                self.archiving.restoring().or(copy).or_else(|| self.member.as_ref()?.obstacle());
            reason.unwrap_or_else(|| match &scene.role {
                Some(Role::Follows { .. }) => {
                    "the copy is being replaced, or the leader lacks the table to serve (--table)"
                        .to_owned()
                }
                Some(_) => "the server begins or ends its role".to_owned(),
                None => "the store is being opened".to_owned(),
            })
        })
    }
}

/// On another machine, `0.0.0.0` would name that machine's server, so the name of the host replaces it.
fn address_of(args: &ServeArgs) -> String {
    let address = args.address_for_others();
    match (&args.unixsocket, std::fs::read_to_string("/proc/sys/kernel/hostname")) {
        (Some(path), _) if address.port() == 0 => path.clone(),
        (_, Ok(host)) if address.ip().is_unspecified() => {
            format!("{}:{}", host.trim(), address.port())
        }
        _ => address.to_string(),
    }
}
