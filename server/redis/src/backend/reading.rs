//! Runs requests that only read, beside the leader's batches.
//!
//! Most run on their client's member, in the task of the connection. Scripts and `SCAN` run on the leader, which has the
//! script cache and defines the order of the cursor. So do the reads of a member that lags, or cannot read a value. Long
//! commands and disk reads take a thread of a lane, as on a single server.

use crate::backend::evaluate::{ANSWER_MAX, ANSWERS, TOO_LONG, exec};
use crate::backend::format::{self, Answer, Commands, Head, Kind};
use crate::commands::command::{Route, Special};
use crate::commands::waiting::Attempt;
use crate::commands::{CommandError, Context, Session, dispatch, find};
use crate::keyspace::frozen::{Flaw, Frozen};
use crate::keyspace::view::{Evaluation, View};
use crate::lanes::{self, Lane};
use crate::server::Server;
use crate::stats::counters::Tally;
use crate::words::is;
use bytes::{Bytes, BytesMut};
use slotcask_lua::{Script, Sha};
use slotcask_raft::Error;
use slotcask_raft::cluster::Reading;
use slotcask_resp::{Arguments, Replies};
use std::rc::Rc;
use std::sync::Arc;

/// Number of new snapshots after which a command gets the error that ends its snapshots.
const RETRIES_MAX: usize = 8;

impl Route {
    /// The route of a call.
    pub fn of(arguments: Arguments<'_>) -> Self {
        let Some(command) = find(arguments.get(0)) else { return Self::Batch };
        // `SCRIPT KILL` must not wait behind the script that it ends.
        let kills = command.special == Special::Script && is(arguments.get(1), "KILL");
        if kills { Self::Leader } else { command.route }
    }

    /// Returns whether commands of both routes may share a request. A long read in a batch would delay all writers.
    pub fn joins(self, other: Self) -> bool {
        self.max(other) != Self::Batch || matches!(self.min(other), Self::Short | Self::Batch)
    }
}

/// Returns whether a command runs a script with the flag `no-writes`.
pub fn has_no_writes(server: &Server, arguments: Arguments<'_>) -> bool {
    let (name, script) = (arguments.get(0), arguments.get(1));
    if is(name, "EVALSHA") {
        let script = Sha::parse(script).and_then(|sha| server.clients.scripts.find(sha));
        return script.is_some_and(|script| script.is_read_only);
    }
    is(name, "EVAL")
        && script.starts_with(b"#!")
        && Script::new(script).is_ok_and(|script| script.is_read_only)
}

/// The member on which a request runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The client's member, which can still pass the request to the leader.
    Client,
    /// The leader, whose threads for Raft must not run long commands.
    Leader,
}

/// Reason why the next command cannot run yet.
enum Need {
    Thread(Lane),
    Reading(Flaw),
    /// The end of the move of its hash slot.
    Move,
}

/// A running request.
struct Run {
    server: Arc<Server>,
    side: Side,
    request: Bytes,
    head: Head,
    commands: Commands,
    replies: Replies,
    /// Number of commands that have run.
    done: usize,
    /// Number of snapshots that have ended.
    retries: usize,
    /// The last run of a blocking command.
    attempt: Option<Box<Attempt>>,
}

/// Runs a request that only reads. As in a batch, the answer may cover only its first commands.
///
/// # Errors
/// Errors of [`slotcask_raft::Cluster::read`]. [`Error::NotReady`] if this member cannot answer now.
pub async fn read(server: &Arc<Server>, side: Side, request: &Bytes) -> Result<Answer, Error> {
    let unable = |reason: &str| Error::NotReady { reason: reason.to_owned() };
    let cluster = server.cluster.as_ref().ok_or(Error::Stopped)?;
    let (head, commands) = format::decode(request).map_err(|_| unable("a malformed request"))?;
    let (own, request) = (Arc::clone(server), request.clone());
    let mut replies = Replies::new(ANSWER_MAX);
    replies.resp3 = head.resp3;
    let attempt = match (&head.kind, commands.iter(&request).next()) {
        (Kind::Attempt(asking), Some(arguments)) => Attempt::asked(*asking, None, arguments),
        _ => None,
    };
    let mut run =
        Run { server: own, side, request, head, commands, replies, done: 0, retries: 0, attempt };
    let mut lane = run.lane().filter(|_| side == Side::Leader);
    let mut reading = cluster.read().await?;
    loop {
        if reading.store().path() != server.keyspace.store().path() {
            return Err(unable("it has received a new copy of the store"));
        }
        server.refresh_users();
        let need = match lane {
            None => run.go_on(&reading),
            Some(lane) => {
                let permit = server.stage.lanes.enter(lane, &server.stage.drain).await;
                let permit = permit.ok_or_else(|| unable("it stops"))?;
                let need;
                (need, run, reading, _) =
                    lanes::run_apart(move || (run.go_on(&reading), run, reading, permit)).await;
                need
            }
        };
        match need {
            None | Some(Need::Move) => {
                return Ok(Answer {
                    done: run.done,
                    is_held: need.is_some() && run.done == 0,
                    replies: run.replies.take(BytesMut::new()).into(),
                    waiting: run.attempt.and_then(|attempt| attempt.waiting),
                    ..Answer::default()
                });
            }
            Some(Need::Thread(needed)) => lane = Some(needed),
            Some(Need::Reading(Flaw::Unsettled)) => reading = cluster.settle().await?,
            Some(Need::Reading(Flaw::Outdated)) => {
                run.retries += 1;
                reading = cluster.read().await?;
            }
            Some(Need::Reading(Flaw::Unreadable)) => return Err(unable("it cannot read a value")),
        }
    }
}

impl Run {
    /// The lane of the first remaining command that may run long.
    fn lane(&self) -> Option<Lane> {
        self.commands.iter(&self.request).skip(self.done).find_map(|arguments| {
            let command = find(arguments.get(0))?;
            let is_script = command.special == Special::Eval;
            if is_script { Some(Lane::Scripts) } else { command.lane(|| false) }
        })
    }

    /// Runs the remaining commands until there are enough answers, or until one of them cannot run yet.
    fn go_on(&mut self, reading: &Reading) -> Option<Need> {
        let frozen = Rc::new(Frozen::new(reading));
        let (commands, request) = (std::mem::take(&mut self.commands), &self.request.clone());
        let mut tally = Tally::default();
        let mut stopped = Ok(());
        if matches!(self.head.kind, Kind::Each | Kind::Attempt(_)) {
            for arguments in commands.iter(request).skip(self.done) {
                stopped = self.call(&frozen, &mut tally, |it| dispatch::call(it, arguments));
                self.done += usize::from(stopped.is_ok());
                if stopped.is_err() || self.replies.len() >= ANSWERS {
                    break;
                }
            }
        } else {
            let (count, all) = (commands.len(), commands.iter(request));
            stopped = self.call(&frozen, &mut tally, |it| exec(it, true, count, all));
            self.done = if stopped.is_ok() { count.max(1) } else { 0 };
        }
        self.commands = commands;
        self.server.counters.add(&tally);
        stopped.err().map(|need| match need {
            Need::Thread(Lane::Reads) => Need::Thread(self.lane().unwrap_or(Lane::Reads)),
            need => need,
        })
    }

    /// Runs a command or a transaction, which writes one answer or none.
    fn call(
        &mut self,
        frozen: &Rc<Frozen>,
        tally: &mut Tally,
        run: impl FnOnce(&mut Context<'_>) -> Result<(), CommandError>,
    ) -> Result<(), Need> {
        self.replies.begin();
        let (mut session, before) = (Session::default(), *tally);
        session.attempt = self.attempt.take();
        let mut evaluation = Evaluation::of_frozen(Rc::clone(frozen), self.head.db.unwrap_or(0));
        let mut result = run(&mut Context {
            server: &self.server,
            client: &self.server.clients.stand_in(self.head.user),
            session: &mut session,
            replies: &mut self.replies,
            view: View::new(&self.server.keyspace, &mut evaluation),
            tally,
        });
        self.attempt = session.attempt.take();
        let has_remedy = |flaw: &Flaw| match flaw {
            Flaw::Unsettled => true,
            Flaw::Outdated => self.retries < RETRIES_MAX,
            Flaw::Unreadable => self.side == Side::Client,
        };
        let need = match (frozen.take_flaw().filter(has_remedy), &result) {
            (Some(flaw), _) => Some(Need::Reading(flaw)),
            (_, Err(CommandError::Store(slotcask::Error::WouldBlock))) => {
                Some(Need::Thread(Lane::Reads))
            }
            (_, Err(CommandError::Held)) => Some(Need::Move),
            (_, Err(CommandError::Paused)) => Some(Need::Thread(Lane::Pause)),
            _ => None,
        };
        if let Some(need) = need {
            self.replies.take_back();
            *tally = before;
            return Err(need);
        }
        if result.is_ok() && self.replies.is_too_long() {
            result = Err(CommandError::text(TOO_LONG));
        }
        if let Err(error) = result {
            self.replies.take_back();
            self.replies.error(&error.to_string());
        }
        session.inner_calls.count(&self.server.clients.slow_log, &self.server.counters.error_codes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_reads_share_no_request_with_writes() {
        let route = |name: &str| Route::of(Arguments::new(name.as_bytes(), &[(0, name.len())]));
        let routes = ["get", "dbsize", "keys", "lcs", "scan", "eval_ro", "eval", "set", "publish"];
        let joins = routes.map(|name| route(name).joins(Route::Batch));
        assert_eq!(joins, [true, true, false, false, false, false, true, true, true]);
        assert!(route("get").joins(route("keys")) && route("keys").joins(route("scan")));
    }
}
