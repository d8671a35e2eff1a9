//! `CLUSTER`. A member answers from its own store, so clients find the other groups even while its own has no leader.

use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{CommandError, Context, Done};
use crate::groups::gate;
use crate::groups::topology::{Topology, fields, name};
use crate::lanes::may_block;
use crate::words::{integer, is, text};
use slotcask_groups::{Ending, HashSlots, MoveId, Stage, Standing, hash_slot};
use slotcask_resp::{Arguments, Replies};
use std::sync::Arc;

/// Subcommands of `CLUSTER`.
pub const SUBCOMMANDS: &[Subcommand] = subcommands! {
    "CANCELSLOTMIGRATIONS" -2 "CANCELSLOTMIGRATIONS", "Aborts the move from this group, unless it is decided.";
    "COUNTKEYSINSLOT" 3 "COUNTKEYSINSLOT <slot>", "Number of keys in a hash slot. Reads all keys.";
    "FORGET" 3 "FORGET <node-id>", "Removes the group of a master. It must own no hash slots.";
    "GETKEYSINSLOT" 4 "GETKEYSINSLOT <slot> <count>", "Keys of a hash slot. Reads up to all keys.";
    "GETSLOTMIGRATIONS" 2 "GETSLOTMIGRATIONS", "The running moves of this group, and its last ones as a source.";
    "INFO" 2 "INFO", "The state of the groups.";
    "KEYSLOT" 3 "KEYSLOT <key>", "The hash slot of a key.";
    "MEET" -4 "MEET <host> <port> <port-for-members>", "Joins this group and that of another member. One must be new and empty.";
    "MIGRATESLOTS" -7 "MIGRATESLOTS SLOTSRANGE <first> <last> [<first> <last> ...] NODE <node-id>", "Begins to move hash slots to the group of a node.";
    "MYID" 2 "MYID", "The id of this node.";
    "MYSHARDID" 2 "MYSHARDID", "The id of this group.";
    "NODES" 2 "NODES", "A line for each node.";
    "REPLICAS" 3 "REPLICAS <node-id>", "A line for each follower in the group of a node.";
    "SHARDS" 2 "SHARDS", "The hash slots and the nodes of each group.";
    "SLAVES" 3 "SLAVES <node-id>", "The former name of REPLICAS.";
    "SLOTS" 2 "SLOTS", "The nodes of each range of hash slots.";
};

/// Subcommands of Redis and Valkey that assign hash slots without their owner, or roles without an election.
pub const REFUSED: &str = "addslots addslotsrange bumpepoch count-failure-reports delslots delslotsrange failover flushslots links migration replicate reset saveconfig set-config-epoch setslot slot-stats syncslots";

/// Clients detect a single server by this error.
fn expect_hash_slots(context: &Context<'_>) -> Done {
    match context.server.keyspace.has_hash_slots() {
        true => Ok(()),
        false => Err(CommandError::text("ERR This instance has cluster support disabled")),
    }
}

/// `ASKING`, and `READONLY` and `READWRITE` on a single server. They have no effect.
pub fn accept(context: &mut Context<'_>, _: Arguments<'_>) -> Done {
    expect_hash_slots(context).map(|()| context.replies.ok())
}

/// Parses a hash slot.
pub fn hash_slot_of(word: &[u8]) -> Result<u16, CommandError> {
    let number = integer(word).ok().and_then(|it| u16::try_from(it).ok());
    let invalid = || CommandError::text("ERR Invalid or out of range slot");
    number.filter(|it| *it < hash_slot::COUNT).ok_or_else(invalid)
}

/// The error for an id that names no node.
pub fn unknown_node(word: &[u8]) -> CommandError {
    CommandError::Text(format!("ERR Unknown node {}", text(&word[..word.len().min(128)])))
}

/// `CLUSTER` and one of its subcommands. In a cluster, `operations` has taken those that change the groups.
pub fn run(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let refused = REFUSED.split(' ').find(|word| is(arguments.get(1), word));
    if refused.is_none() {
        subcommands::check("CLUSTER", SUBCOMMANDS, arguments)?;
    }
    expect_hash_slots(context)?;
    // `valkey-cli --cluster del-node` sends these to the members of the group that it has just removed.
    if matches!(refused, Some("replicate" | "reset")) && context.view.ownership()?.is_removed() {
        context.replies.ok();
        return Ok(());
    }
    if let Some(word) = refused {
        let advice = match word {
            "failover" => "`slotcask switchover` changes the leader of a group",
            "replicate" => "`slotcask cluster add` adds a member to a group",
            "reset" => "`slotcask group remove` removes a group",
            "count-failure-reports" | "links" | "slot-stats" => {
                "`slotcask health` shows all groups"
            }
            "bumpepoch" | "saveconfig" | "set-config-epoch" => {
                "Each group commits its state itself"
            }
            _ => {
                "Add groups with `slotcask group add`, and move hash slots with CLUSTER MIGRATESLOTS, or with valkey-cli 9.1 and --cluster-use-atomic-slot-migration"
            }
        };
        let word = word.to_ascii_uppercase();
        return Err(CommandError::Text(format!("ERR CLUSTER {word} is not supported. {advice}")));
    }
    let Some(word) = subcommands::find(context.replies, "CLUSTER", SUBCOMMANDS, arguments)? else {
        return Ok(());
    };
    let (server, mut state) = (context.server, context.view.ownership()?);
    if matches!(word, "NODES" | "SLOTS" | "SHARDS") {
        gate::expect_no_doubt(&server.keyspace, &state)?;
    } else if word == "INFO" && server.keyspace.ownership.doubts(&state) {
        // Like a restored group, it reports the state `fail`.
        Arc::make_mut(&mut state).cluster = None;
    }
    // Clients take the first map that they get. After an error, they ask a node of another group.
    if matches!(word, "NODES" | "SLOTS" | "SHARDS")
        && state.standing(server.keyspace.ownership.cluster) == Standing::Restored
    {
        return Err(gate::down(context));
    }
    let (topology, replies) = (Topology::new(server, state, context.client), &mut *context.replies);
    match word {
        "NODES" | "SLOTS" | "SHARDS" if topology.is_alone() => {
            return Err(CommandError::text("CLUSTERDOWN this member has reached no other one"));
        }
        "KEYSLOT" => replies.count(hash_slot::of(arguments.get(2)).into()),
        "MYID" => replies.bulk(name(topology.own).as_bytes()),
        "MYSHARDID" => replies.bulk(name(topology.state.id.0).as_bytes()),
        "INFO" => topology.info(replies),
        "NODES" => topology.nodes(replies),
        "SLOTS" => topology.slots(replies),
        "SHARDS" => topology.shards(replies, server, context.client),
        "REPLICAS" | "SLAVES" => {
            let group = topology.find(arguments.get(2));
            let lines = topology.lines(group.ok_or_else(|| unknown_node(arguments.get(2)))?);
            replies.array(lines.len() - 1);
            lines[1..].iter().for_each(|line| replies.bulk(line.as_bytes()));
        }
        "GETSLOTMIGRATIONS" => moves(&topology, replies),
        "COUNTKEYSINSLOT" | "GETKEYSINSLOT" => return keys_in(context, arguments),
        _ => {
            return Err(CommandError::text(
                "ERR each group is a Raft cluster, of one member or more: start this server with --cluster",
            ));
        }
    }
    Ok(())
}

/// `COUNTKEYSINSLOT slot` and `GETKEYSINSLOT slot count`. No index has the keys of a hash slot.
fn keys_in(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let wanted = hash_slot_of(arguments.get(2))?;
    let invalid = |_| CommandError::text("ERR Invalid slot or number of keys");
    let limit = arguments.from(3).next().map(integer).transpose()?;
    let limit = limit.map(usize::try_from).transpose().map_err(invalid)?;
    if !may_block() {
        return Err(slotcask::Error::WouldBlock.into());
    }
    let (mut count, mut keys, mut size) = (0, Vec::new(), 0);
    let max = context.server.settings.answer_max;
    context.view.for_each_key(|key| {
        if hash_slot::of(key) == wanted {
            count += 1;
            if limit.is_some_and(|limit| keys.len() < limit) {
                size += key.len();
                keys.push(key.to_vec());
            }
        }
        size <= max && limit != Some(keys.len())
    })?;
    if size > max {
        return Err(CommandError::AnswerTooLong { max });
    } else if limit.is_none() {
        context.replies.count(count);
        return Ok(());
    }
    context.replies.bulks(keys.iter());
    Ok(())
}

/// `GETSLOTMIGRATIONS`, newest first. The names of the last three states are those of Valkey.
fn moves(topology: &Topology, replies: &mut Replies) {
    let state = &*topology.state;
    let running = usize::from(state.outgoing.is_some()) + usize::from(state.incoming.is_some());
    replies.array(running + state.history.len());
    let mut write = |id: MoveId, hash_slots: &HashSlots, times: [u64; 2], words: [&str; 2]| {
        let ranges = hash_slots.ranges().iter().map(|(first, last)| format!("{first}-{last}"));
        let texts = [
            ("name", &*format!("{}{:024x}", id.source, id.epoch)),
            ("operation", if id.source == state.id { "EXPORT" } else { "IMPORT" }),
            ("slot_ranges", &Vec::from_iter(ranges).join(" ")),
            ("target_node", &topology.master(id.target)),
            ("source_node", &topology.master(id.source)),
            ("state", words[0]),
            ("message", words[1]),
        ];
        let [began, changed] = times.map(|ms| ms / 1000);
        fields(replies, &texts, &[("create_time", began), ("last_update_time", changed)]);
    };
    if let Some(it) = &state.outgoing {
        write(it.id, &it.hash_slots, [it.began_ms, it.changed_ms], [stage_name(it.stage), ""]);
    }
    if let Some(it) = &state.incoming {
        write(it.id, &it.hash_slots, [0; 2], ["receiving", ""]);
    }
    for ended in &state.history {
        let (it, ending) = (&ended.outgoing, ending_name(ended.ending));
        write(it.id, &it.hash_slots, [it.began_ms, it.changed_ms], [ending, &ended.reason]);
    }
}

/// The name of a stage, for clients and the log.
pub const fn stage_name(stage: Stage) -> &'static str {
    match stage {
        Stage::Requested => "requested",
        Stage::Copying => "copying",
        Stage::Closing => "closing",
        Stage::Frozen => "frozen",
        Stage::Given => "given",
    }
}

const fn ending_name(ending: Ending) -> &'static str {
    match ending {
        Ending::Success => "success",
        Ending::Failed => "failed",
        Ending::Cancelled => "cancelled",
    }
}
