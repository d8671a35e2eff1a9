//! The one function that makes the verdict of the command, the page and the metric. It reads no clock and no state.

use super::report::Verdict::{self, Degraded, Failing, Healthy};
use super::report::{AUTHORITY, Facts, Group, GroupState, Problem, Report, Role, Server, Vitals};
use crate::status::{Archive, seconds};
use crate::text::{count, display_size};
use std::cmp::Reverse;
use std::collections::BTreeSet;

const LAG_SECONDS: f64 = slotcask::Follower::LAG_MAX.as_secs_f64();
/// A store that answers nothing for this time hangs.
pub const STUCK_SECONDS: u64 = 10;
/// Uploads may fail for this time, because services refuse a request now and then.
const STALLED_SECONDS: f64 = 5.0;
/// An upload may be this late.
const LATE_SECONDS: f64 = 300.0;
/// A certificate is near its end in its last 14 days, or in the last fifth of a shorter life.
const RENEW_SECONDS: i64 = 14 * 86_400;
const RENEW_SHARE: i64 = 5;
const MEMORY_PERCENT_MAX: u64 = 90;
const ENCRYPT: &str = "give all members a --key-file, as docs/operating/ENCRYPTION.md describes";

/// Finds the problems in `facts`. The verdict is that of the worst one.
pub fn judge(facts: Facts) -> Report {
    let mut found = Found { problems: Vec::new(), server: None, group: None };
    found.of_group(&facts);
    found.of_hash_slots(&facts);
    found.of_setups(&facts);
    if let Some(what) = &facts.doubt {
        let next = "wait a few seconds. If it lasts, add this group, or start another: see docs/operating/GROUPS.md";
        found.add(Failing, "group_unconfirmed", what, next);
    }
    for server in &facts.servers {
        found.server = Some(server);
        found.of_link(server, &facts);
        if let Some(vitals) = &server.vitals {
            found.of_store(server, vitals, &facts);
            found.of_process(vitals, &facts);
            found.of_copies(server, vitals, &facts);
        }
    }
    let mut problems = found.problems;
    problems.sort_by_key(|problem| Reverse(problem.verdict));
    let verdict = problems.first().map_or(Healthy, |problem| problem.verdict);
    Report { verdict, problems, facts, details: None }
}

/// The address of the asked server, for a command.
fn asked(facts: &Facts) -> &str {
    let asked = facts.servers.iter().find(|it| it.asked);
    asked.map_or("ADDR", |it| it.clients.as_ref().unwrap_or(&it.address))
}

fn all_vitals(facts: &Facts) -> impl Iterator<Item = &Vitals> {
    facts.servers.iter().filter_map(|it| it.vitals.as_ref())
}

fn leader_vitals(facts: &Facts) -> Option<&Vitals> {
    facts.servers.iter().find(|it| it.role == Role::Leader)?.vitals.as_ref()
}

/// Describes the offset of a clock, as in `3 s behind`.
fn offset(ms: i64) -> String {
    let side = if ms > 0 { "ahead of" } else { "behind" };
    format!("{} {side}", seconds(ms.unsigned_abs() as f64 / 1000.0))
}

struct Found<'a> {
    problems: Vec<Problem>,
    /// The server that is being judged.
    server: Option<&'a Server>,
    /// The id of the group that is being judged.
    group: Option<&'a str>,
}

impl<'a> Found<'a> {
    fn add(
        &mut self,
        verdict: Verdict,
        code: &str,
        what: impl Into<String>,
        next: impl Into<String>,
    ) {
        // The clients of the asked server need only it and the leader.
        let is_needed = self.server.is_none_or(|it| it.asked || it.role == Role::Leader);
        self.problems.push(Problem {
            verdict: if is_needed { verdict } else { verdict.min(Degraded) },
            code: code.to_owned(),
            server: self.server.map(|server| server.address.clone()),
            group: self.group.map(str::to_owned),
            what: what.into(),
            next: next.into(),
        });
    }

    fn of_group(&mut self, facts: &Facts) {
        let number =
            |is: &dyn Fn(&Server) -> bool| facts.servers.iter().filter(|it| is(it)).count();
        let voters = number(&|it| it.votes);
        let answering = number(&|it| it.votes && it.role != Role::Unreachable);
        if voters > 0 && answering * 2 <= voters {
            let what = format!(
                "this member reaches {answering} of {voters} voters, which is no majority, so its requests fail"
            );
            let next = "ask the other members, because this one may be cut off. Start them, or mend the network. If they are lost for good, see `slotcask cluster reset` in docs/operating/FAILOVER.md";
            self.add(Failing, "no_majority", what, next);
        } else if voters > 0 && number(&|it| it.role == Role::Leader) == 0 {
            let next = "wait a few seconds for the election. If none succeeds, check the network and the members' logs";
            self.add(
                Failing,
                "no_leader",
                "this member reaches no leader, so its requests fail",
                next,
            );
        } else if voters > 0 {
            self.of_voters(voters, facts);
        }
        // All members have the same alarms, but only those with `--etcd` report them.
        if let Some(alarm) =
            facts.servers.iter().find_map(|it| it.vitals.as_ref()?.etcd_alarm.as_ref())
        {
            let what = format!("etcd's alarm {alarm} is set, so its writes fail");
            self.add(
                Failing,
                "etcd_alarm",
                what,
                "remove the cause, and run `etcdctl alarm disarm`",
            );
        }
        let confirming = number(&|it| {
            it.role == Role::Follower
                && it
                    .lag
                    .as_ref()
                    .is_some_and(|lag| !lag.copying && lag.seconds <= facts.replica_timeout_seconds)
        });
        if confirming < facts.sync_replicas {
            let needed = count(facts.sync_replicas as u64, "follower");
            let what = format!(
                "each write needs {needed} (--sync-replicas), and {confirming} can confirm it"
            );
            self.add(
                Failing,
                "too_few_followers",
                what,
                "start the missing followers, or lower --sync-replicas",
            );
        }
    }

    /// Judges whether a cluster survives as many failures as it was built for.
    fn of_voters(&mut self, voters: usize, facts: &Facts) {
        let planned = all_vitals(facts).map(|it| it.voters_planned).fold(voters, usize::max);
        let spare = |voters: usize| (voters - 1) / 2;
        let what = match voters {
            2 => "the cluster has 2 voters, so it stops when either one fails".to_owned(),
            1 if planned > 1 => {
                "the cluster has shrunk to 1 voter, so its data has no copy".to_owned()
            }
            _ if spare(voters) < spare(planned) => {
                format!(
                    "the cluster has {voters} of {planned} voters, so it survives fewer failures"
                )
            }
            _ => return,
        };
        let mut next = format!(
            "start a further member, and run `slotcask cluster add {} MEMBER`",
            asked(facts)
        );
        if voters != 2 {
            next += ". If it has shrunk on purpose, restart each member with only the present ones in --cluster";
        }
        self.add(Degraded, "too_few_voters", what, next);
    }

    /// Finds the groups that protect their keys less than others do, or have another time.
    fn of_setups(&mut self, facts: &'a Facts) {
        let Some(own) = leader_vitals(facts) else { return };
        let setups = Vec::from_iter(facts.groups.iter().filter_map(|group| {
            let setup = own.unlike_groups.get(&group.id).copied();
            Some((&group.id, if group.asked { own.setup() } else { setup? }))
        }));
        for (id, setup) in &setups {
            self.group = Some(id);
            if !setup.archived && setups.iter().any(|(_, it)| it.archived) {
                let what = format!(
                    "the group {id} lacks --archive, so only the keys of other groups can be restored"
                );
                self.add(Degraded, "group_archive", what, "give each group its own --archive");
            }
            if setup.encrypted == Some(false)
                && setups.iter().any(|(_, it)| it.encrypted == Some(true))
            {
                let what = format!("the group {id} is not encrypted, unlike other groups");
                self.add(Degraded, "group_key", what, ENCRYPT);
            }
            if setup.clock_offset_ms != 0 {
                let offset = offset(setup.clock_offset_ms);
                let what = format!(
                    "the time of the group {id} is {offset} this group's, so no hash slot can move between them"
                );
                self.add(Degraded, "group_clock", what, "synchronize the clocks of all groups");
            }
        }
        self.group = None;
    }

    /// Judges the groups of a Redis Cluster.
    fn of_hash_slots(&mut self, facts @ Facts { groups, .. }: &'a Facts) {
        const RECOVER: &str =
            "when all groups run, give one address of each to `slotcask group recover`";
        if groups.iter().any(|it| it.state == GroupState::Removed) {
            let what = "this group was removed, and only redirects clients";
            return self.add(Degraded, "group_removed", what, "stop its members");
        }
        let recovering = groups.iter().find(|it| it.state == GroupState::Recovering);
        for Group { id, state, hash_slots, members, asked, same_users, .. } in groups {
            self.group = Some(id);
            let address = members.iter().find_map(|it| it.clients.as_deref().filter(|_| it.up));
            let ask = format!("`slotcask health {}`", address.unwrap_or("ADDR"));
            let (verdict, owned) = (
                if *hash_slots > 0 { Failing } else { Degraded },
                count(*hash_slots as u64, "hash slot"),
            );
            let down = Vec::from_iter(members.iter().filter(|it| !it.up).map(|it| &*it.address));
            match state {
                GroupState::Restored => {
                    let what =
                        format!("the group {id} was restored or is outdated, and serves no keys");
                    self.add(Failing, "group_restored", what, RECOVER);
                }
                GroupState::Unreachable => {
                    let what = format!("the group {id} with {owned} does not answer");
                    let next = format!(
                        "run {ask}, and read the log of this group's leader. If the group is lost, see docs/operating/GROUPS.md"
                    );
                    self.add(verdict, "group_unreachable", what, next);
                }
                GroupState::Recovering if Some(id) == recovering.map(|it| &it.id) => {
                    let what = "a recovery is unfinished, so no hash slot can move";
                    self.add(Degraded, "group_recovering", what, RECOVER);
                }
                _ if !down.is_empty() && !asked => {
                    let number = count(down.len() as u64, "member");
                    let what = format!("the group {id} lacks {number}: {}", down.join(", "));
                    self.add(Degraded, "group_member", what, format!("run {ask}"));
                }
                _ => {}
            }
            let trouble = leader_vitals(facts).and_then(|it| it.unlike_groups.get(id)?.trouble);
            if let Some(trouble) = trouble.filter(|_| !asked && *state != GroupState::Unreachable) {
                let what = format!("the group {id} with {owned} has a problem of its own");
                self.add(trouble.min(verdict), "group_health", what, format!("run {ask}"));
            }
            if !same_users && *state != GroupState::Unreachable {
                let what = format!("the group {id} has other users than this one");
                let next = "compare `ACL LIST`, and send each `ACL SETUSER` to all groups";
                self.add(Degraded, "group_users", what, next);
            }
        }
        self.group = None;
        let up = groups.iter().flat_map(|group| &group.members).filter(|member| member.up);
        let mut seen = BTreeSet::new();
        if let Some(address) = up.filter_map(|it| it.clients.as_ref()).find(|it| !seen.insert(*it))
        {
            let what = format!("two members send clients to {address}");
            let next = "give each member its own --listen or --redis-cluster-announce";
            self.add(Failing, "group_address", what, next);
        }
    }

    fn of_link(&mut self, server: &Server, facts: &Facts) {
        let (asked, is_member) = (asked(facts), facts.cluster.is_some());
        match (server.role, &server.lag) {
            (Role::Unreachable, _) if is_member => {
                let cause = server.warnings.first().map_or(String::new(), |why| format!(": {why}"));
                // Only a leader can change the members.
                let next = match facts.servers.iter().any(|it| it.role == Role::Leader) {
                    true => format!(
                        "start it, with an empty directory if its disk is lost. If it will not return, run `slotcask cluster remove {asked} {}`, and add another member",
                        server.address
                    ),
                    false => "start it on its own directory".to_owned(),
                };
                return self.add(
                    Degraded,
                    "unreachable",
                    format!("the member is unreachable{cause}"),
                    next,
                );
            }
            (Role::Unreachable, _) if server.follows.is_some() => {
                let next = format!(
                    "check its health, or start it. If it has left on purpose, run `slotcask health {asked} --forget-lost`"
                );
                self.add(
                    Degraded,
                    "unreachable",
                    "the follower has stopped following this server",
                    next,
                );
            }
            (Role::Waiting, _) if !is_member && server.follows.is_none() => {
                let next = "restart it with --leader-addr and the replication address of the server that leads. Only if no server leads, fail over (docs/operating/FAILOVER.md)";
                self.add(Failing, "no_leader", "the store is a copy that follows no leader", next);
            }
            // The library judges the link of a follower that is asked.
            _ if server.asked && !is_member => {}
            (_, Some(lag)) if lag.copying => {
                self.add(
                    Degraded,
                    "copying",
                    "the follower copies the whole store",
                    "wait for the copy",
                );
            }
            (_, Some(lag)) if lag.seconds > LAG_SECONDS => {
                let what = format!("it is {} behind its leader", seconds(lag.seconds));
                self.add(Degraded, "lag", what, "wait if it has just started. Otherwise check the network, and its disk and load");
            }
            _ => {}
        }
        for warning in &server.warnings {
            self.add(
                Degraded,
                "member",
                warning,
                "read the log of that member, and docs/operating/CLUSTER.md",
            );
        }
    }

    fn of_store(&mut self, server: &Server, vitals: &Vitals, facts: &Facts) {
        let is_refusing = server.role == Role::Leader
            && facts.cluster.as_ref().is_some_and(|it| it.refuses_writes);
        if is_refusing {
            let what = "the leader's disk is nearly full, so the cluster refuses writes";
            self.add(
                Failing,
                "disk_full",
                what,
                "enlarge the disks, or delete keys or other files",
            );
        }
        for problem in vitals.problems.iter().filter(|it| !is_refusing || it.code != "disk_low") {
            self.add(problem.verdict, &problem.code, &problem.what, &problem.next);
        }
        // The remaining problems would only be consequences.
        if vitals.problems.iter().any(|problem| problem.verdict == Failing) {
            return;
        }
        if let Some(reason) = &vitals.starting {
            self.add(Failing, "starting", reason, "wait, or read its log");
        } else if vitals.stuck_seconds >= STUCK_SECONDS {
            let what = format!(
                "the store has waited {} for a disk or a lock",
                seconds(vitals.stuck_seconds as f64)
            );
            self.add(Failing, "stuck", what, "check the disk and the kernel's log");
        }
        if vitals.log_full_seconds >= STUCK_SECONDS {
            let what = "its Raft log is full, and takes no writes";
            self.add(
                Failing,
                "log_full",
                what,
                "read the cause in its log, or raise --cluster-log-size",
            );
        }
        if vitals.unfinished_import {
            let what = "an import has ended unfinished, so keys may be missing or may not expire";
            let next = "repeat it through this server with --flush, which removes ALL keys. To keep others, remove only the imported ones, repeat it with --merge, and remove the file was-imported-in-part from this server's directory";
            self.add(Degraded, "import", what, next);
        }
        if vitals.paused {
            let next = "wait for the end of the pause, or send `CLIENT UNPAUSE`";
            self.add(Failing, "paused", "`CLIENT PAUSE` stops its clients", next);
        }
        if vitals.encrypted == Some(false) && all_vitals(facts).any(|it| it.encrypted == Some(true))
        {
            self.add(Degraded, "key_missing", "it is not encrypted, unlike other members", ENCRYPT);
        }
        if vitals.at_maxmemory {
            let what =
                "the keys fill --maxmemory, and its policy evicts none, so writes are refused";
            self.add(
                Failing,
                "maxmemory",
                what,
                "delete keys, or change --maxmemory or --maxmemory-policy",
            );
        }
    }

    fn of_process(&mut self, vitals: &Vitals, facts: &Facts) {
        if let Some((used, limit)) = vitals.memory_bytes.zip(vitals.memory_limit_bytes)
            && used / MEMORY_PERCENT_MAX > limit / 100
        {
            let what =
                format!("it uses {} of {} of memory", display_size(used), display_size(limit));
            self.add(
                Degraded,
                "memory",
                what,
                "give it more memory, or lower --value-cache (docs/operating/SIZING.md)",
            );
        }
        // A member reports no offset within the tolerance of its cluster.
        if facts.cluster.is_some() && vitals.clock_offset_ms != 0 {
            let what =
                format!("its clock is {} the cluster's time", offset(vitals.clock_offset_ms));
            self.add(
                Degraded,
                "clock",
                what,
                "synchronize its clock, before a second one goes wrong",
            );
        }
        // The other members have their own connections and certificates.
        let refusing = if self.server.is_some_and(|it| it.asked) { Failing } else { Degraded };
        if vitals.at_clients_max {
            let next =
                "close idle connections, or raise --clients-max and the limit on descriptors";
            self.add(refusing, "clients_max", "it refuses further clients", next);
        }
        if let Some(error) = &vitals.tls_error {
            let what = format!("its TLS files have changed, and cannot be used: {error}");
            self.add(Degraded, "certificate", what, "correct them, or its next start fails");
        }
        for (port, left) in &vitals.certificates {
            let life = vitals.certificate_lives.get(port).copied().unwrap_or(i64::MAX);
            let time = seconds(left.unsigned_abs() as f64);
            let (verdict, when) = match *left {
                ..0 => (refusing, format!("ended {time} ago")),
                left if left < RENEW_SECONDS.min(life / RENEW_SHARE) => {
                    (Degraded, format!("ends in {time}"))
                }
                _ => continue,
            };
            let what = match port.strip_suffix(AUTHORITY) {
                Some(port) => format!("the authority for clients of the {port} port {when}"),
                None => format!("a certificate of the {port} port {when}"),
            };
            self.add(
                verdict,
                "certificate",
                what,
                "replace its files; the server reads them again by itself",
            );
        }
    }

    /// Judges backups and the archive.
    fn of_copies(&mut self, server: &Server, vitals: &Vitals, facts: &Facts) {
        if let Some(error) = vitals.backup.as_ref().and_then(|backup| backup.error.as_ref()) {
            let address = server.clients.as_ref().unwrap_or(&server.address);
            let next = format!("remove the cause, and run `slotcask backup {address} NAME`");
            self.add(Degraded, "backup", format!("the last backup failed: {error}"), next);
        }
        let Some(Archive { state, error, age_seconds, new, .. }) = &vitals.archive else {
            let mut all = facts.servers.iter().filter_map(|it| it.vitals.as_ref());
            if server.votes && vitals.starting.is_none() && all.any(|it| it.archive.is_some()) {
                let what = "it lacks --archive, so nothing is archived while it leads";
                self.add(Degraded, "archive_missing", what, "give all members the same --archive");
            }
            return;
        };
        if *new {
            let what = "it found no archive to restore or continue, and began a new one";
            let next = "after a first start, restart with --archive-required. Otherwise stop the server, mount the archive or correct its URL, and move a store that began empty away";
            self.add(Degraded, "archive_new", what, next);
        }
        let is_lasting = vitals.archive_stalled_seconds > STALLED_SECONDS;
        let age = age_seconds.unwrap_or_default();
        let (code, what) = match (state.as_str(), error) {
            ("refused", _) => ("archive_refused", "nothing is archived".to_owned()),
            ("standby", Some(_)) if is_lasting => {
                ("archive_refused", "it could not archive as a leader".to_owned())
            }
            ("stalled", _) if is_lasting => (
                "archive_stalled",
                format!("uploads fail, and the archive is {} old", seconds(age)),
            ),
            ("archiving" | "first_base", Some(_)) => {
                ("archive_retention", "the archive's checks or retention fail".to_owned())
            }
            // Without a base, the uploaded log restores nothing.
            _ if age > LATE_SECONDS + vitals.archive_interval_seconds
                || state == "first_base" && age > STALLED_SECONDS =>
            {
                let what = format!("the last {} cannot be restored yet", seconds(age));
                return self.add(
                    Degraded,
                    "archive_behind",
                    what,
                    "wait for the upload, or give it more bandwidth",
                );
            }
            _ => return,
        };
        // The errors of an archive end with their advice.
        let error = error.as_deref().unwrap_or_default();
        let (cause, next) =
            error.rsplit_once("; ").unwrap_or((error, "see docs/operating/ARCHIVE.md"));
        self.add(Degraded, code, format!("{what}: {cause}"), next);
    }
}

#[cfg(test)]
mod tests;
