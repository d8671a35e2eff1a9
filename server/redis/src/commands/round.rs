//! Rounds: consecutive short writes of a pipeline share one evaluation and one commit on a single server. A collection that
//! several of them change is logged once.
//!
//! A round takes effect entirely or not at all. If a command fails or needs the disk, or another writer interferes, the
//! connection runs the same commands again, one by one. So only `dispatch` writes errors.
//!
//! A round needs all its keys on one shard, and a server below `maxmemory`.

use crate::commands::command::{Flags, columns};
use crate::commands::modes::Muted;
use crate::commands::{Command, Context, Session, dispatch, prefetch, table};
use crate::keyspace::Touched;
use crate::lanes::{self, Lane};
use crate::server::Server;
use slotcask_resp::{Next, Reader, RequestLimits};
use std::sync::atomic::Ordering;

/// Maximum number of commands in a round.
const COMMANDS_MAX: usize = 64;

/// A round ends when its writes or its answers have this number of bytes.
const SIZE_MAX: usize = 64 << 10;

/// A command of this size in bytes runs alone.
const COMMAND_MAX: usize = 4 << 10;

/// A committed round.
#[derive(Debug)]
pub struct Round {
    /// Bytes of its commands.
    pub len: usize,
    /// The end of each answer in the replies.
    pub ends: Vec<usize>,
    /// The shards that must be synced before the answers are sent.
    pub shards: Touched,
}

/// Returns whether a command of `len` bytes may be part of a round.
#[inline]
pub fn joins(command: &Command, len: usize) -> bool {
    command.flags.contains(columns::TAKE_FAST)
        && !command.flags.contains(Flags::BLOCKING)
        && command.keys == columns::ONE
        && len < COMMAND_MAX
}

/// Returns whether the commands of a connection may run in rounds, on a thread of `lane`.
pub fn is_possible(server: &Server, session: &Session, lane: Option<Lane>) -> bool {
    server.cluster.is_none()
        && server.is_writable
        && server.keyspace.only_shard.is_some()
        && session.queue.is_none()
        && session.feed.is_none()
        && session.tracking.is_none()
        && session.muted == Muted::Nothing
        && !server.clients.pause.is_on()
        && match lane {
            Some(Lane::Writes) => true,
            None | Some(Lane::Reads) => !server.has_backpressure(),
            Some(_) => false,
        }
        // The limit counts only committed writes.
        && server.clients.maxmemory.has_room_for(&server.keyspace, SIZE_MAX)
}

/// Runs the commands at the start of `input` that [`joins`] accepts, and writes their answers. Returns `None` if they had
/// no effect, and must run one by one.
pub fn run(
    context: &mut Context<'_>,
    reader: &mut Reader,
    input: &[u8],
    limits: &RequestLimits,
) -> Option<Round> {
    let (server, begin, tally) = (context.server, context.replies.len(), *context.tally);
    let round = evaluate(context, reader, input, limits);
    if round.is_some() {
        context.session.inner_calls.count(&server.clients.slow_log, &server.counters.error_codes);
    } else {
        context.replies.truncate(begin);
        context.replies.begin();
        context.replies.take_back();
        context.session.inner_calls.clear();
        // The reader may be in the middle of a later command.
        (*context.tally, *reader) = (tally, Reader::default());
    }
    round
}

fn evaluate(
    context: &mut Context<'_>,
    reader: &mut Reader,
    input: &[u8],
    limits: &RequestLimits,
) -> Option<Round> {
    let (server, begin) = (context.server, context.replies.len());
    let _in_turn = server.keyspace.turns.take(|| true).ok()?;
    let _brief = lanes::stay_brief();
    context.view.begin_round(context.session.db, context.client.id);
    let (mut used, mut ends) = (0, Vec::with_capacity(16));
    while let Ok(Next::Command(arguments, len)) = reader.next(&input[used..], limits)
        && let Some(command) = table::find(arguments.get(0)).filter(|it| joins(it, len))
    {
        if ends.len() % prefetch::COUNT == 0 {
            prefetch::commands(server, context.session.db, &input[used..]);
        }
        context.client.command.store(command.number(arguments), Ordering::Relaxed);
        context.replies.begin();
        context.replies.limit();
        dispatch::call_in_round(context, command, arguments).ok()?;
        if context.replies.is_too_long() || context.replies.needed().is_some() {
            return None;
        }
        used += len;
        ends.push(context.replies.len());
        // Waiters are served before the next command runs.
        let calls_waiters = !context.view.effects().is_empty() && server.clients.waiters.has_any();
        let size = context.view.size_of_round().max(context.replies.len() - begin);
        if calls_waiters || size >= SIZE_MAX || ends.len() == COMMANDS_MAX {
            break;
        }
    }
    context.view.stage_held().ok()?;
    let hold = &mut context.session.hold;
    let shards =
        context.view.commit(true, |effects| server.clients.deliver(&effects, hold)).ok()?;
    if shards.is_none() {
        server.keyspace.turns.note_conflict();
    }
    Some(Round { len: used, ends, shards: shards? })
}
