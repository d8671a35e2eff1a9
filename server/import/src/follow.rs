//! Replays the source's commands on the target until the cut-over.

use crate::check::BLOCK_LEN_MAX;
use crate::download::{POLL_EVERY, Position, verified};
use crate::error::describe;
use crate::feed::Feed;
use crate::load::{self, now_ms};
use crate::replay::{self, Step};
use crate::target::Target;
use crate::{Connect, Connection, Error, Progress, Side, Stage};
use slotcask_rdb::Key;
use slotcask_resp::client::{self, Reply};
use std::time::{Duration, Instant};

/// The outcome of following.
#[derive(Debug, Clone, Copy, Default)]
pub struct Followed {
    /// Number of writes that were replayed.
    pub writes: u64,
    /// The source had writes after the cut-over began, other than removals.
    pub has_late_writes: bool,
}

/// Replays commands until the user asks to stop, and the target has all that the source had at that moment. Times to
/// live take effect afterwards, also after a failure.
pub fn follow(
    mut feed: Feed,
    connect: &Connect,
    target: &mut Target,
    progress: &mut dyn Progress,
) -> Result<Followed, Error> {
    let replayed = replay_all(&mut feed, connect, target, progress);
    if let Err(lost @ Error::Lost(Side::Target, _)) = replayed {
        return Err(lost);
    }
    let restored = restore_expiry(target);
    let writes = replayed?;
    restored?;
    let (mut has_late_writes, end) = (false, feed.offset + feed.backlog());
    while !has_late_writes && feed.offset < end {
        // The source sends the removal of expired keys even without clients.
        let is_removal = |name: &[u8]| name == b"DEL" || name == b"UNLINK";
        has_late_writes = match next(&mut feed) {
            Ok(Step::Write(words)) => !is_removal(&words[0]),
            Ok(step) => matches!(step, Step::Restore { .. }),
            Err(_) => break,
        };
    }
    Ok(Followed { writes, has_late_writes })
}

fn next(feed: &mut Feed) -> Result<Step, Error> {
    match Reply::read(feed).and_then(|reply| reply.into_words().ok_or_else(client::foreign)) {
        Ok(words) => Ok(replay::step(words, now_ms())),
        Err(error) => Err(feed.take_failure().unwrap_or(Error::Lost(Side::Source, error))),
    }
}

fn replay_all(
    feed: &mut Feed,
    connect: &Connect,
    target: &mut Target,
    progress: &mut dyn Progress,
) -> Result<u64, Error> {
    let (mut stage, mut reported_at) = (Stage::CatchUp, Instant::now());
    let (mut writes, mut goal, mut has_functions) = (0, None, false);
    progress.begin(stage, None);
    loop {
        if goal.is_none() && progress.is_interrupted() {
            stage = Stage::CutOver;
            progress.begin(stage, None);
            goal = Some(End::of(connect).map_err(|error| give_up(feed, error)));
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
            return if let Some(Err((error, _))) = goal { Err(error) } else { Ok(writes) };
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
        for step in transaction(feed)? {
            match step {
                Step::Ignore | Step::Begin | Step::Commit => continue,
                Step::Function => {
                    if !std::mem::replace(&mut has_functions, true) {
                        progress
                            .notice("the source's functions have changed, and are not imported");
                    }
                    continue;
                }
                Step::Select(database) => {
                    target.select(database);
                    continue;
                }
                Step::Write(words) => {
                    target.write(&words)?;
                    replay::correction(&words).map_or(Ok(()), |words| target.write(&words))?;
                }
                Step::Restore { name, expires_at_ms, payload } => {
                    let database = target.database();
                    let (payload, _) = verified(&payload, (database, &name))?;
                    let key = Key { database, name, kind: payload.kind(), expires_at_ms };
                    load::write(target, &key, |value| {
                        payload.items(BLOCK_LEN_MAX, |item| value.push(item))
                    })?;
                }
            }
            writes += 1;
        }
    }
}

/// Reads one command, or a whole transaction, so that a lost source leaves no half of one. The target runs the commands
/// one by one, because its transactions are limited in size, and to one shard.
fn transaction(feed: &mut Feed) -> Result<Vec<Step>, Error> {
    let mut steps = vec![next(feed)?];
    while steps[0] == Step::Begin && steps.last() != Some(&Step::Commit) {
        steps.push(next(feed)?);
    }
    Ok(steps)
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
    fn of(connect: &Connect) -> Result<Self, Error> {
        let mut source = Connection::to_source(connect)?;
        let fields = source.info("replication")?;
        let text = |name: &str| fields.iter().find(|it| it.0 == name).map(|it| it.1.clone());
        let number = |name: &str| text(name)?.parse().ok();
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

/// Replaces all postponed expiry times by their originals.
fn restore_expiry(target: &mut Target) -> Result<(), Error> {
    let target = target.connection()?;
    for database in target.databases()?.iter().filter(|it| it.may_expire).map(|it| it.number) {
        target.scan(database, |target, keys| {
            keys.iter().for_each(|key| target.queue(&[&b"PEXPIRETIME"[..], key]));
            target.flush()?;
            let mut changed = Vec::new();
            for key in keys {
                if let Reply::Integer(time) = target.receive(|| "PEXPIRETIME".to_owned())?
                    && let Some(time) = replay::original(time)
                {
                    target.queue(&[&b"PEXPIREAT"[..], key, time.to_string().as_bytes()]);
                    changed.push(key);
                }
            }
            target.flush()?;
            changed.iter().try_for_each(|key| {
                target.receive(|| format!("PEXPIREAT for {}", describe(database, key))).map(drop)
            })
        })?;
    }
    Ok(())
}
