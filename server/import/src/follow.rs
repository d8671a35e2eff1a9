//! Replays the source's commands on the target until the cut-over.

use crate::aof::Words;
use crate::download::{POLL_EVERY, Position};
use crate::feed::Feed;
use crate::load::now_ms;
use crate::run::Run;
use crate::sieve::Action;
use crate::target::Target;
use crate::{Connect, Connection, Error, ImportError, Progress, Side, Stage, expiry, slots};
use slotcask_resp::client::{self, Reply};
use std::time::{Duration, Instant};

/// A cut-over ends only after the source has had no write for this long, because its clients may still be running.
const QUIET: Duration = Duration::from_secs(1);

/// A source that is followed.
pub struct Followed {
    pub feed: Feed,
    pub connect: Connect,
    /// Its slots before the dump, if they must not change.
    pub slots: Option<String>,
}

/// Replays commands until the user asks to stop, and the target has all that the source had at that moment. Times to
/// live take effect afterwards, also after a failure.
pub fn follow(
    source: Followed,
    run: &mut Run<'_>,
    target: &mut Target,
    progress: &mut dyn Progress,
) -> Result<(), ImportError> {
    let Followed { mut feed, connect, slots } = source;
    let mut quiet_at = Instant::now();
    let replayed = replay_all((&mut feed, &mut quiet_at), &connect, run, target, progress)
        .and_then(|()| match slots {
            Some(slots) if slots != slots::of_node(&mut Connection::to_source(&connect)?)? => {
                Err(ImportError::Resharded)
            }
            _ => Ok(()),
        });
    expiry::restore_after(replayed, target, &run.sieve)?;
    // The source sends the removal of expired keys and fields even without clients. The target needs it too: the source
    // also passes on an `HPERSIST` of a field that had expired.
    let is_harmless = |action: &Action| match action {
        Action::Write(_, words) => words[0] == b"DEL" || words[0] == b"HDEL",
        action => matches!(action, Action::Notice(_)),
    };
    let end = feed.offset + feed.backlog();
    while feed.offset < end
        || quiet_at.checked_duration_since(Instant::now()).is_some_and(|left| feed.is_ready(left))
    {
        let (Ok(words), mut actions) = (next(&mut feed), Vec::new()) else { break };
        if run.sieve.route(words, now_ms(), &mut actions).is_err()
            || !actions.iter().all(is_harmless)
        {
            run.report.imported.has_late_writes = true;
            break;
        }
        actions.into_iter().try_for_each(|action| run.apply(action, target))?;
    }
    Ok(target.wait()?)
}

fn next(feed: &mut Feed) -> Result<Words, Error> {
    let words = Reply::read(feed).and_then(|reply| reply.into_words().ok_or_else(client::foreign));
    words.map_err(|error| feed.take_failure().unwrap_or(Error::Lost(Side::Source, error)))
}

fn replay_all(
    (feed, quiet_at): (&mut Feed, &mut Instant),
    connect: &Connect,
    run: &mut Run<'_>,
    target: &mut Target,
    progress: &mut dyn Progress,
) -> Result<(), ImportError> {
    let (mut stage, mut reported_at) = (Stage::CatchUp, Instant::now());
    let mut goal = None;
    progress.begin(stage, None);
    loop {
        if goal.is_none() && progress.is_interrupted() {
            stage = Stage::CutOver;
            progress.begin(stage, None);
            goal = Some(End::of(connect, progress).map_err(|error| give_up(feed, error)));
        }
        if let Some(Ok(end)) = &goal
            && !end.continues(&feed.position())
        {
            goal = Some(Err(give_up(feed, Error::OtherHistory)));
        }
        if let Some(Ok(End { offset, .. }) | Err((_, offset))) = goal
            && feed.offset >= offset
        {
            target.wait()?;
            return if let Some(Err((error, _))) = goal { Err(error.into()) } else { Ok(()) };
        }
        let is_idle = !feed.is_ready(Duration::ZERO);
        if is_idle || reported_at.elapsed() > POLL_EVERY {
            target.wait()?;
            target.keep_alive()?;
            feed.acknowledge();
            if is_idle && stage == Stage::CatchUp {
                stage = Stage::Follow;
                progress.begin(stage, None);
            }
            progress.advance(feed.backlog());
            reported_at = Instant::now();
            if !feed.is_ready(POLL_EVERY) {
                continue;
            }
        }
        let writes = run.report.imported.writes;
        run.replay(transaction(feed)?, target, progress)?;
        if run.report.imported.writes > writes {
            *quiet_at = Instant::now() + QUIET;
        }
    }
}

/// Reads one command, or a whole transaction, so that a lost source leaves no half of one.
fn transaction(feed: &mut Feed) -> Result<Vec<Words>, Error> {
    let is =
        |words: &Words, name: &[u8]| words.first().is_some_and(|it| it.eq_ignore_ascii_case(name));
    let mut commands = vec![next(feed)?];
    while is(&commands[0], b"MULTI") && !is(&commands[commands.len() - 1], b"EXEC") {
        commands.push(next(feed)?);
    }
    Ok(commands)
}

/// Returns the error with the offset at which it is due: the target still gets everything that has arrived.
fn give_up(feed: &Feed, error: Error) -> (Error, u64) {
    feed.stop_reconnecting();
    (error, feed.offset + feed.backlog())
}

/// The end of the source's stream at the cut-over.
struct End {
    offset: u64,
    /// The replication id, if the source reports it. Offsets of different ids cannot be compared.
    id: Option<String>,
    /// The id before a restart or failover, and the first offset that is not shared with it.
    fork: Option<Position>,
}

impl End {
    fn of(connect: &Connect, progress: &mut dyn Progress) -> Result<Self, Error> {
        let mut source = Connection::to_source(connect)?;
        let fields = source.info("replication")?;
        let text = |name: &str| fields.iter().find(|it| it.0 == name).map(|it| it.1.clone());
        let number = |name: &str| text(name)?.parse().ok();
        if text("master_link_status").is_some_and(|status| status != "up") {
            progress.notice("warning: the source is a replica that has lost its primary, so the target lacks the primary's later writes");
        }
        let fork = text("master_replid2").zip(number("second_repl_offset"));
        Ok(Self {
            offset: number("master_repl_offset").ok_or_else(|| source.foreign())?,
            id: text("master_replid"),
            fork: fork.map(|(id, offset)| Position { id, offset }),
        })
    }

    /// Returns whether the source's stream begins with the bytes before `position`.
    fn continues(&self, position: &Position) -> bool {
        let is_shared = |fork: &Position| fork.id == position.id && position.offset < fork.offset;
        self.id.as_ref().is_none_or(|id| *id == position.id)
            || self.fork.as_ref().is_some_and(is_shared)
    }
}
