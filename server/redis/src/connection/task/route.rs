//! Decides where a command runs.

use super::{Backing, Connection};
use crate::commands::command::{Flags, Special};
use crate::commands::{self, Command};
use crate::connection::loading;
use crate::lanes::Lane;
use crate::server::Server;
use slotcask_resp::Arguments;

/// Writes of at least this size may block even if the log has room, because they may wait for earlier writes to reach
/// the disk.
const LARGE: usize = 16 << 10;

/// Commands run alone while the keys are within this number of bytes of `maxmemory`.
const HEADROOM: usize = 64 << 10;

/// A command in the input of a connection.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    /// `None` if the name is unknown.
    pub command: Option<&'static Command>,
    pub arguments: Arguments<'a>,
    /// Its position in the input, and its length.
    pub at: usize,
    pub len: usize,
}

impl<'a> Call<'a> {
    #[inline]
    pub fn new(arguments: Arguments<'a>, at: usize, len: usize) -> Self {
        Self { command: commands::find(arguments.get(0)), arguments, at, len }
    }
}

/// Where a command runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// Alone, on this thread.
    Here,
    /// In the next round, with the short writes of other connections.
    Round,
    /// Alone, on a thread that may block.
    Lane(Lane),
    /// Alone, after the connection has left its lane.
    Loop,
    /// Where `backend::forward` decides.
    Cluster,
}

impl Connection {
    /// The route of a command. `lane` is the lane of this thread, if any.
    #[inline]
    pub(super) fn route(&self, call: &Call<'_>, lane: Option<Lane>) -> Route {
        // These usually read nothing, so they cannot conflict. They share only the sync of a round.
        let is_put =
            |command: &Command| matches!(command.name, "set" | "setex" | "psetex" | "mset");
        match (self.backing.server(), lane) {
            (Some(server), _) if server.cluster.is_some() => Route::Cluster,
            // After one cold key or slow script, a pipeline probably has more.
            (_, Some(Lane::Reads | Lane::Scripts)) => self.route_alone(call, lane),
            (Some(server), _)
                if !call.command.is_some_and(is_put) && self.suits_round(server, call, 0) =>
            {
                Route::Round
            }
            _ => self.route_alone(call, lane),
        }
    }

    /// The route of a command that runs alone on this server.
    #[inline]
    pub(super) fn route_alone(&self, call: &Call<'_>, lane: Option<Lane>) -> Route {
        let Backing::Store(server) = &self.backing else {
            let must_move = lane.is_none() && loading::may_block(call.command);
            return if must_move { Route::Lane(Lane::Statistics) } else { Route::Here };
        };
        let has_backpressure = || call.len >= LARGE || server.has_backpressure();
        match call.command.and_then(|command| command.lane(has_backpressure)) {
            needed if needed == lane => Route::Here,
            Some(_) if call.command.is_some_and(|it| it.is_health(call.arguments)) => Route::Here,
            Some(needed) => Route::Lane(needed),
            // The log may have regained room, or the read may not need the disk.
            None if matches!(lane, Some(Lane::Writes | Lane::Reads | Lane::Scripts)) => Route::Here,
            None => Route::Loop,
        }
    }

    /// Notes whether a finished command has written.
    #[inline]
    pub(super) fn note_writes(&mut self, command: Option<&Command>, has_writes: bool) {
        if command.is_some_and(|command| command.special == Special::Eval) {
            self.scripts_write = has_writes;
        }
    }

    /// Returns whether a command of a single server may run in a round that has written `pending` bytes.
    #[inline]
    pub(super) fn suits_round(&self, server: &Server, call: &Call<'_>, pending: usize) -> bool {
        let (Some(command), session) = (call.command, &self.session) else { return false };
        let is_exec = command.special == Special::Exec;
        let is_short_write = command.lane == Some(Lane::Writes)
            && match &session.queue {
                None if command.special == Special::Eval && !self.scripts_write => false,
                None => !is_exec && !command.flags.contains(Flags::BLOCKING) && call.len < LARGE,
                // The versions of watched keys do not reflect the writes of a round.
                Some(queue) => {
                    is_exec
                        && queue.has_writes
                        && !queue.has_others
                        && queue.size() < LARGE
                        && session.watched.size == 0
                }
            };
        is_short_write
            && call.at >= self.alone
            && self.large_answer == 0
            && session.lock.is_none()
            && session.feed.is_none()
            && session.tracking.is_none()
            && session.wants_answers()
            && server.is_writable
            && server.keyspace.may_span()
            && !server.clients.pause.is_on()
            // The limit counts only committed writes.
            && server.clients.maxmemory.has_room_for(&server.keyspace, pending + HEADROOM)
    }
}
