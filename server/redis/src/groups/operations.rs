//! The subcommands of `CLUSTER` that change the groups. Any member takes them.

use crate::client::Client;
use crate::commands::CommandError;
use crate::commands::subcommands;
use crate::groups::command::{SUBCOMMANDS, hash_slot_of, unknown_node};
use crate::groups::link::{ANSWER_WITHIN, Failure, Link, addresses, insist, report};
use crate::groups::topology::{Topology, name};
use crate::host::Deferred;
use crate::lanes;
use crate::server::Server;
use crate::words::{integer, is, text};
use slotcask_groups::{Ending, Group, HashSlots, Refusal, Report, Step};
use slotcask_resp::{Arguments, Replies};
use std::sync::Arc;

enum Operation {
    /// The address of a member of the other group.
    Meet(String),
    Forget(Group),
    Own(Step),
}

/// Takes over a subcommand that changes the groups. Returns `None` for any other, and for a malformed one.
pub fn defer(server: &Arc<Server>, client: &Client, arguments: Arguments<'_>) -> Option<Deferred> {
    let cluster = server.cluster.as_ref().filter(|_| server.keyspace.has_hash_slots())?;
    let word = subcommands::check("CLUSTER", SUBCOMMANDS, arguments).ok()?;
    let topology = || Topology::new(server, server.keyspace.recent_ownership(), client);
    let operation = match word {
        "MEET" => meeting(arguments),
        // valkey-cli sends it to every node, although the first has told all others.
        "FORGET" if topology().was_removed(server, arguments.get(2)) => {
            return Some(Box::pin(async { b"+OK\r\n".to_vec() }));
        }
        "FORGET" => forgetting(&topology(), arguments.get(2)),
        "MIGRATESLOTS" => migration(&topology(), arguments),
        "CANCELSLOTMIGRATIONS" => cancellation(&topology(), arguments),
        _ => return None,
    };
    let (link, server) = (Link(Arc::clone(cluster)), Arc::clone(server));
    Some(Box::pin(async move {
        let mut replies = Replies::new(usize::MAX);
        match operation {
            Ok(operation) => match carry_out(&link, operation).await {
                Ok(()) => replies.ok(),
                Err(failure) => replies.error(&format!("ERR {failure}")),
            },
            Err(error) => replies.error(&error.to_string()),
        }
        // The client's next command may read the state from this member's store, or from its report of health.
        drop(link.0.read().await);
        drop(lanes::run_apart(move || server.keyspace.current_ownership()).await);
        replies.buffer().to_vec()
    }))
}

fn group_of(topology: &Topology, word: &[u8]) -> Result<Group, CommandError> {
    topology.find(word).cloned().ok_or_else(|| unknown_node(word))
}

/// `FORGET id`. In Redis, a replica's id removes only that replica.
fn forgetting(topology: &Topology, word: &[u8]) -> Result<Operation, CommandError> {
    let group = group_of(topology, word)?;
    if group.nodes[1..].iter().any(|node| word == name(node.id).as_bytes()) {
        return Err(CommandError::text(
            "ERR the node is a follower: `slotcask cluster remove` removes one member, and `slotcask group remove` its whole group",
        ));
    }
    Ok(Operation::Forget(group))
}

/// `MEET host port port-for-members`.
fn meeting(arguments: Arguments<'_>) -> Result<Operation, CommandError> {
    let port = integer(arguments.get(4)).ok().and_then(|port| u16::try_from(port).ok());
    let (Some(port), 5, host @ [_, ..]) = (port, arguments.len(), arguments.get(2)) else {
        return Err(CommandError::text(
            "ERR CLUSTER MEET needs the other member's port in --cluster as its third argument; `slotcask group add` finds it",
        ));
    };
    let host = text(host);
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    Ok(Operation::Meet(format!("{host}:{port}")))
}

/// `MIGRATESLOTS SLOTSRANGE first last .. NODE id ..`.
fn migration(topology: &Topology, arguments: Arguments<'_>) -> Result<Operation, CommandError> {
    let (mut words, mut ranges, mut target) = (arguments.from(2), Vec::new(), None);
    while let Some(word) = words.next() {
        // valkey-cli 9.1 sends this word with a zero byte at its end.
        let word = word.strip_suffix(b"\0").unwrap_or(word);
        let mut next = || words.next().ok_or(CommandError::Syntax);
        let mut first = if is(word, "SLOTSRANGE") { next()? } else { Err(CommandError::Syntax)? };
        while !is(first, "NODE") {
            ranges.push((hash_slot_of(first)?, hash_slot_of(next()?)?));
            first = next()?;
        }
        let group = group_of(topology, next()?)?.id;
        if *target.get_or_insert(group) != group {
            return Err(CommandError::text("ERR a group moves to one target at a time"));
        }
    }
    let backwards = || CommandError::text("ERR a range of hash slots ends before it begins");
    let hash_slots = HashSlots::new(ranges).ok_or_else(backwards)?;
    let target = target.filter(|_| !hash_slots.is_empty()).ok_or(CommandError::Syntax)?;
    Ok(Operation::Own(Step::Move { target, hash_slots }))
}

/// `CANCELSLOTMIGRATIONS [ALL]`.
fn cancellation(topology: &Topology, arguments: Arguments<'_>) -> Result<Operation, CommandError> {
    if arguments.len() > 3 || arguments.from(2).any(|word| !is(word, "ALL")) {
        return Err(CommandError::Syntax);
    }
    let outgoing = topology.state.outgoing.as_ref();
    let epoch = outgoing.ok_or_else(|| CommandError::text("ERR No migrations ongoing"))?.id.epoch;
    let reason = "an operator has cancelled the move".to_owned();
    Ok(Operation::Own(Step::End { epoch, ending: Ending::Cancelled, reason }))
}

async fn carry_out(link: &Link, operation: Operation) -> Result<(), Failure> {
    match operation {
        Operation::Meet(address) => meet(link, address).await,
        Operation::Forget(group) => {
            let leave = Step::Leave { cluster: group.cluster };
            announce(link, report(link.other(&addresses(&group), leave).await)?).await
        }
        Operation::Own(step) => {
            insist(|| link.own(Step::PROBE, Vec::new())).await?;
            link.own(step, Vec::new()).await.map(drop)
        }
    }
}

/// Makes the new, empty one of two groups join the other. If both are new and empty, this one joins.
async fn meet(link: &Link, address: String) -> Result<(), Failure> {
    let (look, address) = (|| Step::Look { digest: None }, [address]);
    let (own, other) =
        (report(link.own(look(), Vec::new()).await)?, report(link.other(&address, look()).await)?);
    let (here, there) = (addresses(&own.own), addresses(&other.own));
    let refused = |refusal: Refusal| Err(Failure::Refused(refusal.to_string()));
    let (new, old) = match (own.origin, other.origin) {
        _ if own.own.cluster == other.own.cluster => return refused(Refusal::SameGroup),
        // The steps change nothing then, but the last attempt may have ended before its announcement.
        (origin, its) if origin == its && origin != 0 || own.can_join() => {
            ((own, here), (other, there))
        }
        _ if other.can_join() => ((other, there), (own, here)),
        (0, _) | (_, 0) => return refused(Refusal::NotEmpty),
        _ => return refused(Refusal::Stranger),
    };
    let founded =
        report(insist(|| link.other(&old.1, Step::Found { cluster: old.0.own.cluster })).await)?;
    let join = Step::Join { cluster: new.0.own.cluster, report: founded.clone() };
    let joined = report(link.other(&new.1, join).await)?;
    announce(link, joined).await?;
    announce(link, founded).await
}

async fn announce(link: &Link, report: Box<Report>) -> Result<(), Failure> {
    match link.announce(report, ANSWER_WITHIN).await.first() {
        None => Ok(()),
        Some(failure) => Err(Failure::Silent(format!(
            "not all groups know of the change yet, so repeat the command: {failure}"
        ))),
    }
}
