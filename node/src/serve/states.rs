//! The states of a running server, from the opening of its first store to its stop. One function for each state returns
//! the next.

use crate::errors::{Exit, Failure};
use crate::serve::archiving::{Archiving, BRIEFLY};
use crate::serve::args::ServeArgs;
use crate::serve::backups::Backups;
use crate::serve::etcd::Port;
use crate::serve::member::Member;
use crate::serve::monitor::Monitor;
use crate::serve::role::{NextRole, Role};
use crate::serve::run::no_threads;
use crate::serve::serving::Serving;
use crate::serve::startup::Startup;
use crate::serve::{descriptors, reserved};
use parking_lot::Mutex;
use slotcask::{CaskTable, Error, Store};
use slotcask_net::Secret;
use slotcask_redis::{Backend, Ending, Keyspace, Replicas, Server};
use std::sync::Arc;
use std::time::Duration;

enum State {
    /// The role may still lack a store.
    Awaiting,
    /// Clients use this store and its table of keys.
    Serving(Store, CaskTable),
    /// The role has no clients any more, and this one is to follow it.
    Leaving(NextRole),
    /// The store is opened for this role.
    Changing(NextRole),
    Stopped(Stop),
}

/// The way out of a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Leave {
    /// Wait for the followers. A client may still abort the stop.
    SeeOff,
    Stop,
    /// Stop without waiting for the archive.
    StopNow,
    Change,
}

/// Decides how a role ends. `has_to_wait` is [`Role::has_to_wait`].
const fn decide(next_role: &NextRole, has_to_wait: bool) -> Leave {
    match next_role {
        NextRole::End if has_to_wait => Leave::SeeOff,
        NextRole::End => Leave::Stop,
        NextRole::EndNow => Leave::StopNow,
        _ => Leave::Change,
    }
}

/// Decides the fate of the connections when a role ends.
const fn ending_for(next_role: &NextRole) -> Ending {
    match next_role {
        NextRole::End | NextRole::EndNow => Ending::Exit,
        // Close the connections, so that clients look for the new leader.
        NextRole::Follow(_) | NextRole::HandOver { .. } => Ending::Demote,
        // Keep the connections: the copy stays readable, and a promotion makes it writable.
        NextRole::Renew | NextRole::Lead(_) => Ending::Renew,
    }
}

/// The end of the last role, whose store is still open.
pub struct Stop {
    pub ended: Result<(), Failure>,
    /// Maximum time for the last uploads to the archive.
    pub upload_time: Duration,
}

type Announce<'a> = &'a mut dyn FnMut(&Role) -> Result<(), Failure>;

/// The parts of the server that outlast a role.
pub struct Roles<'a, 'b> {
    pub args: &'a ServeArgs,
    pub secret: Option<&'a Secret>,
    /// Maximum wait for a lock or a port.
    pub wait: Duration,
    pub member: Option<&'a Arc<Member>>,
    pub archiving: &'a Arc<Archiving>,
    pub monitor: &'a Arc<Monitor>,
    pub etcd: Option<&'a Port<'b>>,
    pub backups: Backups,
    pub startup: &'a mut Startup<'b>,
    /// Reports that the server is ready; `None` once it has run.
    pub announce: Option<Announce<'a>>,
    pub is_first_store: bool,
}

impl Roles<'_, '_> {
    /// Plays `role` and all later ones. Returns the last one.
    ///
    /// # Errors
    /// If a role cannot begin.
    pub fn play(mut self, mut role: Role) -> Result<(Role, Stop), Failure> {
        let mut state = State::Awaiting;
        loop {
            state = match state {
                State::Awaiting => self.await_store(&role)?,
                State::Serving(store, table) => self.serve_store(&mut role, store, table)?,
                State::Leaving(next_role) => self.leave(&role, next_role)?,
                State::Changing(next_role) => {
                    role = self.change(role, &next_role)?;
                    State::Awaiting
                }
                State::Stopped(stop) => return Ok((role, stop)),
            };
        }
    }

    fn announce(&mut self, role: &Role) -> Result<(), Failure> {
        self.announce.take().map_or(Ok(()), |announce| announce(role))
    }

    fn stop(&self, ended: Result<(), Failure>) -> State {
        State::Stopped(Stop { ended, upload_time: self.args.shutdown_timeout })
    }

    fn await_store(&mut self, role: &Role) -> Result<State, Failure> {
        self.monitor.play(Some(role));
        if matches!(role, Role::Follows { .. }) && matches!(role.keys(&self.args.table), Ok(None)) {
            // The first copy may take long, and the server already answers commands about its status.
            self.announce(role)?;
        }
        let keys = match self.startup.keys_of(role, &self.args.table) {
            // The member has received a copy of the leader's store meanwhile.
            Err(_) if self.member.is_some_and(|member| !member.plays(role)) => Err(NextRole::Renew),
            keys => keys?,
        };
        Ok(match keys {
            Ok((store, table)) => State::Serving(store, table),
            Err(next_role) => State::Leaving(next_role),
        })
    }

    fn serve_store(
        &mut self,
        role: &mut Role,
        store: Store,
        table: CaskTable,
    ) -> Result<State, Failure> {
        let args = self.args;
        reserved::check_store(&args.table, &store)?;
        reserved::check_etcd(args, &store)?;
        if !store.is_copy() {
            crate::unfinished::refuse_family(&store, &args.table)?;
        }
        if let Err(error) = role.serve_copy(&store, args, self.secret) {
            return match (&role, store.stats()) {
                // The follower has replaced its copy meanwhile.
                (Role::Follows { .. }, Err(Error::Closed)) => Ok(State::Awaiting),
                _ => Err(error),
            };
        }
        if let Err(refusal) = self.archiving.play(&store, self.startup) {
            return Ok(self.stop(Err(refusal)));
        }
        store.end_history_time();
        let Startup { clients, runtime, .. } = &*self.startup;
        descriptors::fit(clients.count());
        clients.set_max(descriptors::connections_max(descriptors::Port::Clients));
        let host = Arc::new(Serving {
            role: role.clone(),
            store: store.clone(),
            table: args.table.clone(),
            member: self.member.cloned(),
            backups: self.backups.clone(),
            archiving: Arc::clone(self.archiving),
            has_etcd: args.etcd.is_on(),
            monitor: Arc::downgrade(self.monitor),
            value_cache: args.value_cache,
            announced: args.redis_cluster_announce.clone(),
            was_full: false.into(),
            heir: Mutex::default(),
            next_role: Mutex::new(NextRole::End),
            ending: tokio::sync::Notify::new(),
        });
        let (keyspace, backend) = (Keyspace::new(store, table), backend(args, &host));
        if args.redis_cluster && std::mem::take(&mut self.is_first_store) {
            check_databases(&keyspace)?;
        }
        let server = Server::start(clients, keyspace, backend, host.clone(), runtime.handle())
            .map_err(|error| error.downcast::<Error>().map_or_else(no_threads, Failure::from))?;
        if let Some(member) = self.member {
            member.serve(&server);
        }
        if let Some(port) = self.etcd {
            port.serve(args, role, self.member.map(Arc::as_ref))?;
        }
        // A caller may ask `/readyz` as soon as it has the announcement.
        self.monitor.show(&server, &host);
        self.announce(role)?;
        Ok(match run_server(&server, &host, self.startup, args.drain_timeout) {
            Ok(next_role) => State::Leaving(next_role),
            Err(error) => self.stop(Err(error)),
        })
    }

    fn leave(&mut self, role: &Role, next_role: NextRole) -> Result<State, Failure> {
        self.monitor.play(Some(role));
        Ok(match decide(&next_role, role.has_to_wait()) {
            Leave::SeeOff => {
                // The wait ends with a renewal or an immediate stop, so it does not repeat.
                State::Leaving(self.startup.see_off(role, self.args.shutdown_timeout)?)
            }
            Leave::Stop => self.stop(Ok(())),
            Leave::StopNow => {
                let refusal = self.archiving.late_refusal();
                let ended = refusal.map_or(Ok(()), |refusal| Err(refusal.clone().into()));
                State::Stopped(Stop { ended, upload_time: BRIEFLY })
            }
            Leave::Change => State::Changing(next_role),
        })
    }

    /// Ends `role`, and opens the store for the next one.
    fn change(&mut self, role: Role, next_role: &NextRole) -> Result<Role, Failure> {
        let Self { args, secret, wait, member, archiving, .. } = *self;
        self.monitor.play(None);
        let _keeps_log = archiving.stop(BRIEFLY);
        match next_role {
            NextRole::Follow(leader) | NextRole::HandOver { to: leader, .. } => {
                self.startup.host.leader = Some(leader.clone());
            }
            NextRole::Lead(_) => self.startup.host.leader = None,
            _ => {}
        }
        self.startup.open(|| match member {
            Some(member) => member.begin(args, archiving, wait),
            None => role.change(next_role, args, secret, wait),
        })
    }
}

/// Refuses keys that the protocol of Redis Cluster would hide.
fn check_databases(keyspace: &Keyspace) -> Result<(), Failure> {
    match keyspace.databases().find(|(db, table)| *db != 0 && !table.is_empty()) {
        None => Ok(()),
        Some((db, _)) => Err(Failure::usage(
            format!("the database {db} has keys, and --redis-cluster serves only database 0"),
            "start without the option, and empty that database with MOVE or FLUSHDB",
        )),
    }
}

fn backend(args: &ServeArgs, host: &Serving) -> Backend {
    match (&host.role, host.member.as_ref().and_then(|member| member.cluster())) {
        (_, Some(cluster)) => Backend::Cluster(Arc::clone(cluster)),
        (Role::Leads { leader, .. }, None) => {
            let (count, timeout) = (args.sync_replicas, args.replica_timeout);
            Backend::Local(leader.clone().filter(|_| count > 0).map(|leader| Replicas {
                leader,
                count,
                timeout,
            }))
        }
        (Role::Follows { .. } | Role::Rests { .. }, None) => Backend::ReadOnly,
    }
}

/// Serves clients until the role ends. Returns the next role after all connections have ended, or `drain` has passed.
fn run_server(
    server: &Arc<Server>,
    host: &Arc<Serving>,
    startup: &mut Startup<'_>,
    drain: Duration,
) -> Result<NextRole, Failure> {
    let spawn = |name: &str, work: fn(&Serving, &Server, &std::sync::mpsc::Receiver<()>)| {
        let ((stop, stopped), host, server) =
            (std::sync::mpsc::channel(), Arc::clone(host), Arc::clone(server));
        let thread = std::thread::Builder::new().name(name.to_owned());
        thread
            .spawn(move || work(&host, &server, &stopped))
            .map(|it| (stop, it))
            .map_err(no_threads)
    };
    let (stop, keeper) = spawn("serve-look", Serving::upkeep)?;
    let (stop_watcher, watcher) = spawn("serve-disk", Serving::watch_disk)?;
    let ended = startup.runtime.block_on(serve(server, host, startup, drain));
    drop((stop, stop_watcher));
    server.stop();
    // A panic was logged when it happened.
    let _ = (keeper.join(), watcher.join());
    ended
}

/// Accepts connections until the server should stop or change its role. Then waits for them to finish.
async fn serve(
    server: &Arc<Server>,
    host: &Serving,
    Startup { listener, signals, .. }: &mut Startup<'_>,
    drain: Duration,
) -> Result<NextRole, Failure> {
    let listener = listener.accepting()?;
    let next_role = loop {
        tokio::select! {
            // Check for a change of role first: later clients belong to the next role.
            biased;
            () = signals.next() => break NextRole::End,
            () = host.ending.notified() => break host.next_role.lock().clone(),
            transfer = server.clients.next(&listener) => server.admit(transfer),
        }
    };
    drop(listener);
    let how = ending_for(&next_role);
    server.stage.end(how, how == Ending::Exit && !host.role.has_to_wait());
    tokio::select! {
        () = server.stage.none() => {}
        () = tokio::time::sleep(drain) => {
            tracing::warn!(clients = server.stage.count(), "connections did not end in time (--drain-timeout)");
            server.stage.abort();
        }
        // A second signal exits at once. The store recovers from that.
        () = signals.next() => std::process::exit(Exit::Interrupted.code().into()),
    }
    // Open connections may have requested another role since.
    Ok(if next_role == NextRole::End { next_role } else { host.next_role.lock().clone() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_stop_waits_for_followers_and_only_a_demotion_closes_connections() {
        let (to, within) = ("a:1".to_owned(), Duration::from_secs(1));
        let hand_over = NextRole::HandOver { follower: "1".to_owned(), to: to.clone(), within };
        // The next role, the way out without and with followers, and the end of the connections.
        for (next_role, ways, ending) in [
            (NextRole::End, [Leave::Stop, Leave::SeeOff], Ending::Exit),
            (NextRole::EndNow, [Leave::StopNow, Leave::StopNow], Ending::Exit),
            (NextRole::Renew, [Leave::Change; 2], Ending::Renew),
            (NextRole::Lead(Vec::new()), [Leave::Change; 2], Ending::Renew),
            (NextRole::Follow(to), [Leave::Change; 2], Ending::Demote),
            (hand_over, [Leave::Change; 2], Ending::Demote),
        ] {
            assert_eq!([false, true].map(|waits| decide(&next_role, waits)), ways, "{next_role:?}");
            assert_eq!(ending_for(&next_role), ending, "{next_role:?}");
        }
    }
}
