//! `switchover`: makes a follower the leader without losing a write.

use crate::commands::promote::{refuse_unfinished, wait_until_it_leads};
use crate::commands::status::of_server;
use crate::commands::{cluster, health};
use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::remote::{Absence, Remote, SecretArgs, ask_again};
use crate::status::{ACCEPT_LOSS, NOT_HANDED_OVER, Replica, Role, State, Status, differences};
use crate::text::{count, parse_duration};
use serde_json::json;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

const EXAMPLES: &str = "\
The old leader pauses writes and serves reads until the follower has all records. It then closes its connections, and \
tells the follower to lead. The old leader and the other followers follow the new one. For a moment, clients get errors that they can retry (LOADING, READONLY). \
If the follower does not receive all records in time, the old leader takes writes again.

If this command is interrupted, the servers finish the change by themselves. Running it again resumes the remaining \
steps. Update the options of the servers afterwards, because a restarted server takes its role from them.

Examples:
  slotcask switchover 127.0.0.1:6380
  slotcask switchover 127.0.0.1:6380 --leader 127.0.0.1:6379 --timeout 30s";

/// Timeout for the old leader to close its connections and open its store again.
const TURN_WITHIN: Duration = Duration::from_secs(60);

/// Timeout for the new leader to take over once the old leader follows it. A server of an older version must be
/// promoted explicitly.
const LEADS_WITHIN: Duration = Duration::from_secs(5);

/// Timeout for followers to reconnect after an interruption of their leader.
const RECONNECT_WITHIN: Duration = Duration::from_secs(5);

/// Timeout for an answer that only a warning needs.
const GLANCE: Duration = Duration::from_secs(1);

/// Interval at which a server's change of role is checked.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Arguments of `switchover`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct SwitchoverArgs {
    /// Client address of the follower that becomes the leader
    #[arg(value_name = "ADDR", value_parser = parse_address)]
    to: String,
    /// Client address of the current leader [default: as known to the follower]
    #[arg(long, value_name = "ADDR", value_parser = parse_address)]
    leader: Option<String>,
    /// Timeout for the follower to receive all records, and for each answer of a server. If it passes, the old leader
    /// accepts writes again
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    timeout: Duration,
    /// Switch even if the follower has a lower --sync-replicas, so that writes wait for fewer followers from now on
    #[arg(long)]
    lower_sync_replicas: bool,
    /// Authentication at the servers
    #[command(flatten)]
    secret: SecretArgs,
}

/// Parses the address of a server. A bare port means 127.0.0.1, as in `--listen`.
fn parse_address(text: &str) -> Result<String, &'static str> {
    match text.rsplit_once(':') {
        None if text.parse::<u16>().is_ok() => Ok(format!("127.0.0.1:{text}")),
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
            Ok(text.to_owned())
        }
        _ => Err("give HOST:PORT, the address at which the server listens for clients"),
    }
}

impl SwitchoverArgs {
    fn status(&self, address: &str) -> Result<Status, Failure> {
        ask_again(address, &self.secret, self.timeout, of_server)
    }

    /// Gets the status of a server, with retries: a server does not answer while it changes its role.
    fn settled(&self, address: &str) -> Result<Status, Failure> {
        let (start, mut absence) = (Instant::now(), Absence::default());
        loop {
            match self.status(address) {
                Err(failure)
                    if matches!(failure.exit, Exit::Busy | Exit::Io)
                        && !failure.is_unanswered
                        && start.elapsed() < TURN_WITHIN
                        && !absence.is_over(address) =>
                {
                    std::thread::sleep(LOOK_EVERY);
                }
                status => return status,
            }
        }
    }

    /// Status of the future leader. If it has only just started following, waits until it has learned its leader's
    /// client address.
    fn candidate(&self) -> Result<Status, Failure> {
        let start = Instant::now();
        loop {
            let new = self.settled(&self.to)?;
            let is_told = new.leader.is_none() || new.leader_clients.is_some();
            if new.role == Role::Leader
                || self.leader.is_some()
                || is_told
                || start.elapsed() > self.timeout
            {
                return Ok(new);
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    /// Client address of the former leader among the followers of `new`.
    fn former(&self, new: &Status) -> Option<String> {
        let mut addresses = new.followers.iter().filter_map(|one| Some(one.clients?.to_string()));
        addresses.find(|address| self.status(address).is_ok_and(|status| status.has_led))
    }

    /// Returns the other followers that the server at `former` had when it led; `None` if that server has a copy but
    /// follows no leader.
    fn others(&self, former: &str) -> Result<Option<Vec<Replica>>, Failure> {
        let status = self.settled(former)?;
        if status.role == Role::Leader {
            let what = format!("{former} leads, too, and each of the two takes writes of its own");
            let help = "decide which one goes on: `slotcask status` shows how far each is. To keep the one that was promoted last, let the other one follow it with REPLICAOF: its own records are kept aside. To keep the other one, start the promoted one as its follower with an empty directory";
            return Err(Failure::new(Exit::No, what, help));
        }
        if status.leader.is_none() {
            return Ok(None);
        }
        // Older servers and restarted servers do not remember their former followers.
        status.former_followers.map_or_else(|| self.followers_of(former), Ok).map(Some)
    }

    /// Returns the followers of a server, which may have changed its role just before.
    fn followers_of(&self, address: &str) -> Result<Vec<Replica>, Failure> {
        let start = Instant::now();
        loop {
            let followers = self.settled(address)?.followers;
            let is_known = |one: &Replica| one.clients.is_some() && !one.copying;
            let is_complete = !followers.is_empty() && followers.iter().all(is_known);
            // After the first follower has reconnected, give the others some time.
            if start.elapsed() > RECONNECT_WITHIN / if is_complete { 2 } else { 1 } {
                return Ok(followers);
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    fn order(&self, address: &str, words: &[&[u8]]) -> Result<(), Failure> {
        Remote::connect_within(address, &self.secret, self.timeout)?.ask(words).map(drop)
    }

    /// Returns the client addresses of the followers that the leader with the status `old` has lost.
    fn lost(&self, leader: &str, old: &Status) -> Vec<String> {
        let report = health::ask(leader, &self.secret, false);
        let servers = report.into_iter().flat_map(|it| it.facts.servers);
        // The report may still list a follower as connected that has left in the last second.
        let is_lost = |address: &String| {
            address.parse::<SocketAddr>().is_ok()
                && old.followers.iter().all(|it| it.name() != *address)
        };
        servers.filter(|it| !it.asked).map(|it| it.address).filter(is_lost).collect()
    }

    /// Makes the new leader miss these followers until they follow it.
    fn expect(&self, followers: &[String]) {
        let words = ["SLOTCASK", "EXPECT"].into_iter().chain(followers.iter().map(String::as_str));
        if let Err(failure) = self.order(&self.to, &Vec::from_iter(words.map(str::as_bytes)))
            && !followers.is_empty()
        {
            let (to, followers) = (&self.to, followers.join(", "));
            tracing::warn!(cause = failure.what, "the health of {to} will not miss {followers}");
        }
    }

    /// Makes the server at `address` follow the new leader, whose replication address is `listens`. Returns whether
    /// that succeeded.
    fn follow(&self, address: &str, listens: SocketAddr) -> bool {
        let (host, port) = (host_of(listens, &self.to), listens.port().to_string());
        let (start, words) =
            (Instant::now(), [&b"REPLICAOF"[..], host.as_bytes(), port.as_bytes()]);
        if self.order(address, &words).is_err() {
            return false;
        }
        let new = format!("{host}:{port}");
        while start.elapsed() < LEADS_WITHIN {
            if self.status(address).is_ok_and(|status| status.leader.as_ref() == Some(&new)) {
                return true;
            }
            std::thread::sleep(LOOK_EVERY);
        }
        false
    }
}

/// Changes the leader. Servers that are already changing their role refuse commands for a moment.
pub fn run(args: &SwitchoverArgs, output: &mut Output) -> Result<Exit, Failure> {
    // While it starts, a member of a cluster looks like any other server.
    let new = args.settled(&args.to)?;
    if let Some(cause) = archive_trouble(args, new) {
        tracing::warn!(
            cause,
            "the archive stops while {} leads: correct the cause, or switch back",
            args.to
        );
    }
    if cluster::lead(&args.to, &args.secret, output)? {
        return Ok(Exit::Done);
    }
    let start = Instant::now();
    loop {
        match go_on(args, output) {
            Err(failure) if failure.exit == Exit::Busy && start.elapsed() < TURN_WITHIN => {
                std::thread::sleep(LOOK_EVERY);
            }
            result => return result,
        }
    }
}

/// Returns why the future leader cannot continue the archive of the present one.
fn archive_trouble(args: &SwitchoverArgs, new: Status) -> Option<String> {
    if let Some(archive) = new.archive {
        return archive.error;
    }
    let leader = args.leader.clone().or(new.leader_clients);
    let leader = leader.or_else(|| cluster::clients_of_leader(&args.to, &args.secret))?;
    let old = ask_again(&leader, &args.secret, GLANCE, of_server).ok()?;
    old.archive.map(|_| "it has no --archive".to_owned())
}

/// Runs the remaining steps of the switchover, which an earlier run may have begun.
fn go_on(args: &SwitchoverArgs, output: &mut Output) -> Result<Exit, Failure> {
    let new = args.candidate()?;
    let leader = args.leader.clone().or_else(|| new.leader_clients.clone());
    if new.role == Role::Leader {
        // An earlier run has already promoted the follower. Only the former leader knows the other followers.
        let former = args.leader.clone().or_else(|| new.former_leader.clone());
        let former = former.or_else(|| args.former(&new));
        let others = match former.as_ref().map(|former| args.others(former)) {
            // After a failover, the former leader is usually unreachable.
            Some(Err(failure)) if args.leader.is_none() && failure.exit == Exit::Io => None,
            Some(others) => others?,
            None => Some(Vec::new()),
        };
        return finish(args, &new, former.as_deref(), others.as_deref(), Vec::new(), output);
    }
    let Some(leader) = leader else {
        let what = format!("{} does not know the client address of its leader", args.to);
        return Err(Failure::usage(what, "name the leader: --leader ADDR"));
    };
    refuse_unfinished(&args.to, &new)?;
    let old = args.settled(&leader)?;
    if old.store != new.store {
        let what = format!("{leader} and {} have different stores", args.to);
        return Err(Failure::usage(what, "name a follower, and its own leader"));
    }
    let listens = new.replicate.as_deref().and_then(|address| address.parse().ok());
    let Some(listens) = listens else {
        let what = format!("no other server can follow {}", args.to);
        return Err(Failure::usage(what, "start it with --replicate ADDRESS"));
    };
    let mut lost = Vec::new();
    let others = match old.role {
        Role::Leader => {
            check_sync_replicas(args, &leader, &old, &new)?;
            lost = args.lost(&leader, &old);
            hand_over(args, &leader, &old, &new, listens, &lost)?;
            old.followers
        }
        // An earlier run was interrupted after the old leader had stepped down.
        Role::Follower if is_at(old.leader.as_deref(), listens) => Vec::new(),
        Role::Follower => return Err(does_not_lead(args, &leader, &old, &new)),
    };
    let told = || {
        check_nothing_is_missing(args, &leader)?;
        let promote = ["SLOTCASK", "PROMOTE", ACCEPT_LOSS].map(str::as_bytes);
        args.order(&args.to, &promote)?;
        wait_until_it_leads(&args.to, &args.secret, TURN_WITHIN)
    };
    let promoted = wait_until_it_leads(&args.to, &args.secret, LEADS_WITHIN).or_else(|_| told());
    let promoted = promoted.map_err(|failure| {
        let help = format!(
            "no server takes writes now: run this again when {} answers, or use `slotcask promote {leader} --accept-loss`, because that server has all records",
            args.to
        );
        Failure { help, ..failure }
    })?;
    let others = if others.is_empty() { args.others(&leader)? } else { Some(others) };
    // The former leader still lists the new leader under its follower id.
    let promoted = Status { id: new.id, ..promoted };
    finish(args, &promoted, Some(&leader), others.as_deref(), lost, output)
}

/// Refuses a new leader whose writes would wait for fewer followers than those of the old one.
fn check_sync_replicas(
    args: &SwitchoverArgs,
    leader: &str,
    old: &Status,
    new: &Status,
) -> Result<(), Failure> {
    // A leader of 0.3.0 names the number only in its report, and a follower not at all.
    let reported = || Some(health::ask(leader, &args.secret, false).ok()?.facts.sync_replicas);
    let (wanted, to) = (old.sync_replicas.or_else(reported).unwrap_or(0), &args.to);
    match new.sync_replicas {
        Some(own) if own < wanted && !args.lower_sync_replicas => Err(Failure::new(
            Exit::No,
            format!(
                "{leader} has --sync-replicas {wanted} and {to} has {own}, so its writes would be less safe"
            ),
            format!("restart {to} with --sync-replicas {wanted}, or give --lower-sync-replicas"),
        )),
        None if wanted > 0 => {
            tracing::warn!(
                "check that {to} has --sync-replicas {wanted}: its release does not report that"
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

/// True if `address`, as configured on a follower, refers to `listens`. The hosts are compared only if `listens` is not
/// a wildcard address.
fn is_at(address: Option<&str>, listens: SocketAddr) -> bool {
    address.is_some_and(|address| {
        address.ends_with(&format!(":{}", listens.port()))
            && (listens.ip().is_unspecified() || host(address) == listens.ip().to_string())
    })
}

/// Builds the failure for a supposed leader that is itself a follower.
fn does_not_lead(args: &SwitchoverArgs, leader: &str, old: &Status, new: &Status) -> Failure {
    let follows = old.leader.as_deref().unwrap_or("no leader");
    let what = format!("{leader} does not lead: it follows {follows}");
    if new.leader_clients.as_deref() != Some(leader) {
        return Failure::usage(what, "name the leader: --leader ADDR");
    }
    if old.leader.is_some() && old.state == State::Following {
        let help = format!("first make {} follow the leader: {}", args.to, replica_of(follows));
        return Failure::usage(what, help);
    }
    let promote = format!(
        "`slotcask promote {leader} --accept-loss` makes {leader} lead, without writes that another server took since"
    );
    match &old.leader {
        Some(address) => Failure::usage(
            format!("{what}, which does not answer it"),
            format!("start the server at {address} again. If it is lost, {promote}"),
        ),
        None => Failure::usage(what, promote),
    }
}

/// Advice with the `REPLICAOF` command that makes a server follow `address`.
fn replica_of(address: &str) -> String {
    let port = address.rsplit_once(':').map_or("", |(_, port)| port);
    format!("send it `REPLICAOF {} {port}`", host(address))
}

/// Makes the old leader follow the future leader. At this point the future leader is still a follower of the old
/// leader.
fn hand_over(
    args: &SwitchoverArgs,
    leader: &str,
    old: &Status,
    new: &Status,
    listens: SocketAddr,
    lost: &[String],
) -> Result<(), Failure> {
    let id = new.id.as_deref().unwrap_or_default();
    let Some(follower) = old.followers.iter().find(|follower| follower.id == id) else {
        let what = format!("{} is not connected to {leader}", args.to);
        let own = old.replicate.as_deref().and_then(|address| address.parse().ok());
        let help = match own.filter(|own| !is_at(new.leader.as_deref(), *own)) {
            Some(own) => {
                let own = format!("{}:{}", host_of(own, leader), own.port());
                format!("first make it follow the leader: {}", replica_of(&own))
            }
            None => "see `slotcask status` of both".to_owned(),
        };
        return Err(Failure::new(Exit::No, what, help));
    };
    let to = reachable(listens, follower, &args.to)?.to_string();
    let within = args.timeout.as_millis().to_string();
    let words = [b"SLOTCASK", &b"HANDOVER"[..], id.as_bytes(), to.as_bytes(), within.as_bytes()];
    // The old leader forgets its lost followers at the hand-over, after which this command may be interrupted.
    args.expect(lost);
    args.order(leader, &words)?;
    let (start, within) = (Instant::now(), args.timeout + TURN_WITHIN);
    let mut absence = Absence::default();
    loop {
        std::thread::sleep(LOOK_EVERY);
        if args.status(&args.to).is_ok_and(|new| new.role == Role::Leader) {
            return Ok(());
        }
        match args.status(leader) {
            Ok(status) if status.role == Role::Follower => return Ok(()),
            Ok(Status { last_error: Some(why), .. }) if why.starts_with(NOT_HANDED_OVER) => {
                let help = "the old leader takes writes again: wait until the follower keeps up, or give a longer --timeout";
                return Err(Failure::new(Exit::No, format!("{leader}: {why}"), help));
            }
            Err(failure) if failure.is_unanswered => return Err(failure),
            Err(failure) if absence.is_over(leader) => {
                let help = format!(
                    "the leader ended, and no server takes writes: start it and run this again, or `slotcask promote {} --accept-loss`, which gives up the records that only the leader has",
                    args.to
                );
                return Err(Failure { help, ..failure });
            }
            // The old leader was restarted, and has forgotten the hand-over.
            Ok(Status { state: State::Leading, .. })
                if start.elapsed() > args.timeout + LEADS_WITHIN =>
            {
                let what = format!("{leader} did not hand over, and takes writes again");
                return Err(Failure::new(Exit::No, what, "run this again"));
            }
            // The server closes its connections during the change.
            _ if start.elapsed() < within => {}
            Ok(_) => {
                let what = format!("{leader} did not hand over");
                return Err(Failure::new(Exit::Io, what, "see its log, and run this again"));
            }
            Err(failure) => return Err(failure),
        }
    }
}

/// Address at which the old leader can reach the new leader. If the new leader listens on all interfaces, the source
/// address of its replication connection is used.
fn reachable(listens: SocketAddr, follower: &Replica, name: &str) -> Result<SocketAddr, Failure> {
    let Some(from) = follower.address.map(|address| address.ip().to_canonical()) else {
        return Ok(listens);
    };
    if listens.ip().is_unspecified() {
        return Ok(SocketAddr::new(from, listens.port()));
    }
    if listens.ip().is_loopback() && !from.is_loopback() {
        let what = format!("{name} only accepts followers on its own machine, at {listens}");
        return Err(Failure::usage(
            what,
            "start it with an address in --replicate that other machines can reach",
        ));
    }
    Ok(listens)
}

/// Checks that the new leader has all records. The old leader has stopped writing, so the result is final. If records
/// are missing, the old leader resumes.
fn check_nothing_is_missing(args: &SwitchoverArgs, leader: &str) -> Result<(), Failure> {
    let (new, old) = (args.settled(&args.to)?, args.settled(leader)?);
    let missing: u64 = differences(&new, &old).iter().map(|shard| shard.missing).sum();
    if missing == 0 && !old.shards.is_empty() {
        return Ok(());
    }
    args.order(leader, &[b"REPLICAOF", b"NO", b"ONE"])?;
    let what = format!("{} lacks {} of {leader}", args.to, count(missing, "record"));
    Err(Failure::new(Exit::No, what, "the old leader takes writes again: run this again"))
}

/// Makes the other followers follow the new leader, and prints the result. `others` are `None` if the former leader does not
/// answer, or follows no server. `lost` are the followers that it had lost before.
fn finish(
    args: &SwitchoverArgs,
    new: &Status,
    former: Option<&str>,
    others: Option<&[Replica]>,
    lost: Vec<String>,
    output: &mut Output,
) -> Result<Exit, Failure> {
    let listens: Option<SocketAddr> = new.replicate.as_deref().and_then(|text| text.parse().ok());
    let (mut moved, mut left, mut missed) = (Vec::new(), lost.clone(), Vec::new());
    let own: Vec<SocketAddr> = args.to.to_socket_addrs().into_iter().flatten().collect();
    let is_new = |follower: &Replica| follower.clients.is_some_and(|at| own.contains(&at));
    let is_other = |one: &&Replica| Some(&one.id) != new.id.as_ref() && !is_new(one);
    for follower in others.unwrap_or_default().iter().filter(is_other) {
        let follows = follower.clients.zip(listens);
        let follows = follows.is_some_and(|(at, listens)| args.follow(&at.to_string(), listens));
        if follows { &mut moved } else { &mut left }.push(follower.name());
        missed.extend(follower.clients.filter(|_| !follows).map(|it| it.to_string()));
    }
    if !missed.is_empty() {
        args.expect(&[lost, missed].concat());
    }
    // In a chain, the supposed former leader was never a leader, and may follow a different server.
    let is_former_there = others.is_some()
        && former.zip(listens).is_some_and(|(former, listens)| {
            let follows = |status: Status| is_at(status.leader.as_deref(), listens);
            args.settled(former).is_ok_and(follows) || args.follow(former, listens)
        });
    left.extend(former.filter(|_| !is_former_there).map(str::to_owned));
    let object = json!({
        "leader": args.to, "epoch": new.epoch, "replicate": new.replicate, "former": former, "moved": moved, "left": left,
    });
    let mut lines = vec![format!("{} leads, epoch {}", args.to, new.epoch)];
    lines.extend(former.filter(|_| is_former_there).map(|former| format!("{former} follows it")));
    lines.extend(moved.iter().map(|name| format!("{name} follows it")));
    let remedy = listens.map_or_else(
        || "REPLICAOF HOST PORT".to_owned(),
        |listens| format!("REPLICAOF {} {}", host_of(listens, &args.to), listens.port()),
    );
    lines.extend(left.iter().map(|name| {
        format!("{name} does not follow it: send it `{remedy}` when it answers, and its own followers, too")
    }));
    lines.push(
        "change --leader-addr in the options of all servers, because a restart uses it".to_owned(),
    );
    output.result(&object, &lines.join("\n"))?;
    Ok(Exit::Done)
}

/// Host at which followers reach a server whose replication address is `listens` and whose client address is `clients`.
fn host_of(listens: SocketAddr, clients: &str) -> String {
    if listens.ip().is_unspecified() { host(clients) } else { listens.ip().to_string() }
}

fn host(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']').to_owned()
}
