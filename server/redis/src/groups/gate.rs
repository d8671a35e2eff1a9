//! Decides whether this group serves the keys of a command.
//!
//! Each command passes here where it runs, also within a transaction or script. The view supplies the ownership, so it belongs
//! to the same batch or snapshot as the rows.

use crate::commands::command::{Special, counted};
use crate::commands::{Command, CommandError, Context, Done, databases, find, sort};
use crate::groups::topology::endpoint;
use crate::keyspace::Keyspace;
use crate::server::Server;
use crate::words::is;
use slotcask_groups::{Access, Refusal, Stage, Standing, State, Use, hash_slot};
use slotcask_resp::Arguments;
use std::sync::Arc;

const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// Checks a call with a valid number of arguments.
///
/// # Errors
/// The error for the client, or [`CommandError::Held`] if the command must wait.
#[inline(never)]
pub fn admit(context: &mut Context<'_>, command: &Command, arguments: Arguments<'_>) -> Done {
    check_reach(command, arguments)?;
    let Some(hash_slot) = common(None, command, arguments)? else {
        return admit_keyless(context, command);
    };
    // The client may have selected it before its member has joined the group.
    if context.view.db() != 0 {
        return Err(CommandError::text("ERR groups serve only database 0: send SELECT 0"));
    }
    let has_receipt = context.session.attempt.as_ref().is_some_and(|it| it.receipt.is_some());
    let wanted = match command.is_write() {
        true if has_receipt => Use::Pop,
        true => Use::Write,
        false => Use::Read,
    };
    admit_hash_slot(context, hash_slot, wanted)?;
    // An import recognizes a follower by its `READONLY`.
    let stays =
        wanted == Use::Read || context.server.is_writable || command.name == "slotcask.extend";
    if stays { Ok(()) } else { to_leader(context, hash_slot) }
}

/// Checks the commands of a transaction before the first one runs. All their keys must have one hash slot.
pub fn admit_all<'a>(
    context: &mut Context<'_>,
    commands: impl Iterator<Item = Arguments<'a>>,
) -> Done {
    let mut hash_slot = None;
    for arguments in commands {
        if let Some(command) = find(arguments.get(0)).filter(|it| it.takes(arguments.len())) {
            hash_slot = common(hash_slot, command, arguments)?;
        }
    }
    hash_slot.map_or(Ok(()), |hash_slot| admit_hash_slot(context, hash_slot, Use::Read))
}

/// Checks a call on a server without the protocol, whose store may be the copy of a group during a move.
#[inline]
pub fn admit_to_copy(keyspace: &Keyspace, command: &Command, arguments: Arguments<'_>) -> Done {
    let foreign = &keyspace.ownership.foreign;
    if foreign.is_empty() || !command.keys_of(arguments).any(|key| foreign.has_key(key)) {
        return Ok(());
    }
    Err(CommandError::text(
        "ERR the store is a copy of one group, and this key was arriving or had left: use a copy of its owner, or of another time",
    ))
}

/// Returns whether a call of `CLUSTER` asks for the owners of hash slots.
pub fn asks_for_map(command: &Command, arguments: Arguments<'_>) -> bool {
    command.special == Special::Groups
        && ["NODES", "SLOTS", "SHARDS"].iter().any(|word| is(arguments.get(1), word))
}

/// Returns a test of whether a read, a shard channel or the map on this member must still wait, if it must now.
pub fn held(
    server: &Arc<Server>,
    command: &Command,
    arguments: Arguments<'_>,
) -> Option<impl Fn() -> bool + use<>> {
    let hash_slot = common(None, command, arguments).ok()?;
    if hash_slot.is_none() && !asks_for_map(command, arguments) {
        return None;
    }
    let is_held = move |keyspace: &Keyspace| {
        let (ownership, state) = (&keyspace.ownership, keyspace.recent_ownership());
        match hash_slot.map(|hash_slot| ownership.access(&state, hash_slot, Use::Read)) {
            None | Some(Access::Here) => {
                matches!(expect_no_doubt(keyspace, &state), Err(CommandError::Held))
            }
            access => access == Some(Access::Wait),
        }
    };
    let server = is_held(&server.keyspace).then(|| Arc::clone(server))?;
    Some(move || is_held(&server.keyspace))
}

/// Returns the hash slot of a call's keys, which must be `found` if that is set.
pub fn common(
    mut found: Option<u16>,
    command: &Command,
    arguments: Arguments<'_>,
) -> Result<Option<u16>, CommandError> {
    let others = match command.name {
        _ if command.special == Special::Eval => counted::<2>(arguments),
        // The question of an import about limits concerns no key, so every group answers it. Earlier tools ask in lower
        // case, and need their `MOVED`: they would flush the group, and then fail at a key of another.
        "slotcask.extend" if arguments.from(1).eq([&b"LIMITS"[..], b""]) => return Ok(found),
        "spublish" => vec![1],
        "ssubscribe" => (1..arguments.len()).collect(),
        _ => Vec::new(),
    };
    for key in command.keys_of(arguments).chain(others.into_iter().map(|at| arguments.get(at))) {
        let hash_slot = hash_slot::of(key);
        if *found.get_or_insert(hash_slot) != hash_slot {
            return Err(CommandError::text(CROSS_SLOT));
        }
    }
    Ok(found)
}

/// Refuses a call that reaches another database, or keys of other hash slots that it does not name.
fn check_reach(command: &Command, arguments: Arguments<'_>) -> Done {
    let is_other = |at| databases::database(arguments.get(at)).is_ok_and(|db| db != 0);
    let names_other = |at: usize| is(arguments.get(at), "DB") && is_other(at + 1);
    let stays = |prefix: &&[u8]| {
        hash_slot::tag(prefix).is_some() && hash_slot::of(prefix) == hash_slot::of(arguments.get(1))
    };
    Err(CommandError::text(match command.name {
        "select" if is_other(1) => "ERR SELECT is not allowed in cluster mode",
        "move" => "ERR MOVE is not allowed in cluster mode",
        "swapdb" => "ERR SWAPDB is not allowed in cluster mode",
        "copy" if (3..arguments.len()).any(names_other) => {
            "ERR Copying to another database is not allowed in cluster mode"
        }
        "sort" | "sort_ro" if !sort::prefixes(arguments).iter().all(stays) => {
            "ERR BY and GET options of SORT denied in Cluster mode when keys formed by the pattern may be in different slots."
        }
        _ => return Ok(()),
    }))
}

fn admit_hash_slot(context: &mut Context<'_>, hash_slot: u16, wanted: Use) -> Done {
    let (state, ownership) = (context.view.ownership()?, &context.server.keyspace.ownership);
    if ownership.doubts(&state) && ownership.access(&state, hash_slot, wanted) == Access::Here {
        expect_no_doubt(&context.server.keyspace, &state)?;
    }
    let now_ms = || context.view.now_ms().unwrap_or(0);
    match ownership.access(&state, hash_slot, wanted) {
        Access::Here if wanted == Use::Read || !ownership.slows(&state, hash_slot, now_ms) => {
            Ok(())
        }
        Access::Here | Access::Wait => Err(CommandError::Held),
        Access::Down => Err(down(context)),
        // A client cannot follow a redirection for a key that the script has not declared.
        Access::Moved(_) if context.session.is_in_script => Err(CommandError::ScriptEnded(
            "ERR Script attempted to access a non local key in a cluster node. Nothing was written"
                .to_owned(),
        )),
        Access::Moved(owner) => {
            let nodes = state.known.group(owner).into_iter().flat_map(|group| &group.nodes);
            Err(CommandError::Text(match nodes.filter_map(endpoint).next() {
                Some(endpoint) => moved(context, hash_slot, &endpoint),
                None => "CLUSTERDOWN Hash slot not served".to_owned(),
            }))
        }
    }
}

/// Redirects a write on a follower, because some clients renew their map only after `MOVED`. Without the address of a
/// leader, the store refuses the write.
fn to_leader(context: &Context<'_>, hash_slot: u16) -> Done {
    let (nodes, own) = context.server.host.nodes();
    let leader = nodes[..own].first().filter(|it| it.is_up || context.server.cluster.is_some());
    let Some(leader) = leader.and_then(endpoint) else { return Ok(()) };
    // The client gets the error in place of the whole script's answer.
    let error =
        if context.session.is_in_script { CommandError::ScriptEnded } else { CommandError::Text };
    Err(error(moved(context, hash_slot, &leader)))
}

fn moved(context: &Context<'_>, hash_slot: u16, endpoint: &str) -> String {
    let error = format!("MOVED {hash_slot} {endpoint}");
    if context.client.has_tls { context.server.clients.tls_ports.redirect(error) } else { error }
}

fn admit_keyless(context: &mut Context<'_>, command: &Command) -> Done {
    let flushes = matches!(command.name, "flushall" | "flushdb");
    if !flushes && !matches!(command.name, "keys" | "scan" | "randomkey") {
        return Ok(());
    }
    let (state, cluster) = (context.view.ownership()?, context.server.keyspace.ownership.cluster);
    match &*state {
        _ if state.standing(cluster) == Standing::Restored => Err(down(context)),
        State { incoming: Some(_), .. } if flushes => Err(CommandError::text(
            "ERR this group receives hash slots: wait for the end of the move, or send CLUSTER CANCELSLOTMIGRATIONS to its source",
        )),
        // Until then, the source's leader sees the flush in the log, and aborts.
        State { outgoing: Some(it), .. } if flushes && it.stage >= Stage::Frozen => {
            Err(CommandError::Held)
        }
        _ => expect_no_doubt(&context.server.keyspace, &state),
    }
}

/// Holds a command while the member doubts `state`. A group that waits for an operator refuses it at once.
pub(super) fn expect_no_doubt(keyspace: &Keyspace, state: &State) -> Done {
    match keyspace.ownership.reason_of_doubt(state) {
        None => Ok(()),
        Some(reason) if reason.is_temporary() => Err(CommandError::Held),
        Some(reason) => Err(CommandError::Text(format!("CLUSTERDOWN {reason}"))),
    }
}

/// The error of a restored group.
pub(super) fn down(context: &Context<'_>) -> CommandError {
    CommandError::Text(match context.server.cluster {
        Some(_) => format!("CLUSTERDOWN {}", Refusal::Restored),
        None => "CLUSTERDOWN the store is a copy of one group: start it with --cluster, and run `slotcask group recover`. To read the copy alone, leave out --redis-cluster".to_owned(),
    })
}
