//! The steps of an import.

use crate::error::OTHER_GROUP;
use crate::feed::Feed;
use crate::follow::{Followed, follow};
use crate::limits::Limits;
use crate::parts::{Part, read_logs};
use crate::progress::heed;
use crate::run::Run;
use crate::sieve::{Action, Sieve};
use crate::target::Target;
use crate::{
    Connect, Connection, Error, ImportError, ImportOptions, Progress, Reply, Report, Share, Side,
    Stage, Unsupported, aof, claim, download, expiry, load, replay, slots,
};
use slotcask_rdb::{Key, Skipped};
use std::fs::File;
use std::path::PathBuf;

/// The origin of the keys.
pub enum Source {
    /// A dump, or a single append-only file, that can be read twice.
    File(File),
    /// A running server. Its dump takes room in the directory for temporary files.
    Server {
        /// Opens a connection.
        connect: Connect,
        /// Replay later writes until the user asks to stop.
        follows: bool,
    },
}

/// The origin of the keys for [`import_with`].
#[non_exhaustive]
pub enum Origin {
    /// One file, or a server.
    Source(Source),
    /// The manifest of an append-only directory.
    Manifest(PathBuf),
}

/// The treatment of a target that has keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    /// The import fails.
    Refuse,
    /// Imported keys replace those with the same name.
    Merge,
    /// All keys are removed, after the dump is verified.
    Flush,
}

/// The outcome of an import.
#[derive(Debug, Clone, Copy, Default)]
pub struct Imported {
    /// Number of keys that were written from the dump.
    pub keys: u64,
    /// Number of keys of the dump that had expired.
    pub expired: u64,
    /// Number of later writes that were replayed.
    pub writes: u64,
    /// The source had writes after the cut-over began, which the target lacks.
    pub has_late_writes: bool,
}

/// Copies all keys of `source` to `target`.
///
/// # Errors
/// See [`Error`]. The target is unchanged unless [`Stage::Load`] has begun.
pub fn import(
    source: Source,
    target: Connection,
    existing: Existing,
    progress: &mut dyn Progress,
) -> Result<Imported, Error> {
    let options = ImportOptions::new(existing);
    match import_with(Origin::Source(source), target, &options, &mut drop, progress) {
        Ok(report) => Ok(report.imported),
        Err(ImportError::General(error) | ImportError::Unsupported { first: error, .. }) => {
            Err(error)
        }
        Err(other) => {
            Err(Error::Unable { key: "the source's writes".into(), reason: other.to_string() })
        }
    }
}

/// Copies the chosen keys of `origin` to `target`. In a dry run, or if unsupported keys are skipped, `list` gets each of them.
///
/// # Errors
/// See [`ImportError`]. The target is unchanged unless [`Stage::Load`] has begun.
pub fn import_with(
    origin: Origin,
    mut target: Connection,
    options: &ImportOptions,
    list: &mut dyn FnMut(Unsupported),
    progress: &mut dyn Progress,
) -> Result<Report, ImportError> {
    let (limits, merges) =
        (examine(&mut target, options.existing)?, options.existing == Existing::Merge);
    let follows = matches!(origin, Origin::Source(Source::Server { follows: true, .. }));
    if options.group.is_some() && options.group != limits.share {
        return Err(ImportError::Rebalanced);
    }
    let share = limits.share.as_ref().filter(|it| options.group.is_none() || !it.is_partial());
    share.iter().flat_map(|it| &it.warning).for_each(|text| progress.notice(text));
    let mut run = Run::new(Sieve::new(options, &limits, follows && merges), list);
    let (mut logs, followed) =
        target.keep_alive_during(|| fetch(origin, follows, &mut run, progress))?;
    let (dump, id) = target.keep_alive_during(|| check_dump(&mut logs, &mut run, progress))?;
    let id = followed.as_ref().map_or(id, |it| it.feed.position().id);
    let mut has_chosen_writes = false;
    if !logs.is_empty() {
        // Even an empty target may get keys from another import meanwhile.
        if merges {
            return Err(ImportError::MergedLog);
        }
        if options.drops_field_expiry {
            return Err(ImportError::UntimedLog);
        }
        let before = run.sieve.clone();
        target.keep_alive_during(|| {
            read_logs(&mut logs, Stage::Check, progress, |it, progress| {
                has_chosen_writes |= run.decide(it, progress)?.iter().any(Action::may_add_key);
                Ok(())
            })
        })?;
        run.verdict()?;
        has_chosen_writes |= run.sieve.refused > 0;
        if !options.is_dry {
            (run.sieve, run.list, run.report.imported.writes) = (before, None, 0);
        }
    }
    run.verdict()?;
    let Report { imported, excluded, .. } = &run.report;
    let has_choice = options.names.is_some() || !options.databases.is_empty();
    let has_others = *excluded > 0 || has_choice && !logs.is_empty();
    let has_none = has_others && imported.keys == 0 && !has_chosen_writes;
    if has_none && options.existing == Existing::Flush {
        return Err(ImportError::NothingChosen);
    }
    // A download can take long, and clients may have written meanwhile.
    let latest = examine(&mut target, options.existing)?;
    if latest.share != limits.share {
        return Err(ImportError::Rebalanced);
    }
    let mut target = Target::with(target, &latest, progress)?;
    target.drops_field_expiry = options.drops_field_expiry;
    target.postpones = follows || !logs.is_empty();
    if target.postpones && run.has_distant_time {
        progress.notice(replay::MOVED);
    }
    let source = (&*id, target.postpones);
    let claimed = claim::claim(target.connection()?, source, options, progress);
    let claimed = claimed.and_then(|()| heed(progress));
    // A dry run has passed every check of the real one by now.
    if claimed.is_ok() && !options.is_dry {
        write(dump, logs, followed, &mut target, &mut run, progress)?;
        // Keys that have left keep their postponed times, and those of new hash slots were not chosen.
        if Share::of(target.connection()?)? != limits.share {
            return Err(ImportError::Rebalanced);
        }
    }
    claim::release(target.connection()?, claimed.is_ok() && !options.is_dry && !merges)?;
    claimed.and_then(|()| heed(progress))?;
    run.report.share = latest.share;
    Ok(Report { unsupported: run.sieve.refused, functions: run.sieve.functions, ..run.report })
}

/// Takes the dump out of `parts`, if they begin with one, and checks it. Only logs remain. Also returns the dump's
/// replication id, which is empty if it has none.
fn check_dump(
    parts: &mut Vec<Part>,
    run: &mut Run<'_>,
    progress: &mut dyn Progress,
) -> Result<(Option<Part>, String), Error> {
    if parts.is_empty() || aof::is_log(&parts[0].start()?) {
        return Ok((None, String::new()));
    }
    let mut dump = parts.remove(0);
    let (skipped, log) = run.survey(&mut dump, progress)?;
    if skipped.field("aof-base") == Some("1") && !dump.is_listed && log.is_none() {
        progress.notice("warning: this is the base of an append-only directory, and lacks all writes since the last rewrite: to get them, import that directory");
    }
    parts.splice(..0, log);
    notices(&skipped).for_each(|text| progress.notice(&text));
    let number = |name| skipped.field(name)?.split('.').next()?.parse::<u64>().ok();
    // A source that is itself a replica passes on its leader's stream, which has selected a database earlier.
    run.sieve.database = number("repl-stream-db").unwrap_or(0);
    run.sieve.sends_counts = number("redis-ver") >= Some(8) || number("valkey-ver") >= Some(9);
    let id = skipped.field("repl-id").unwrap_or_default().to_owned();
    (run.sieve.functions, run.report.modules) = (skipped.functions, skipped.modules);
    Ok((Some(dump), id))
}

fn key_count(target: &mut Connection) -> Result<u64, Error> {
    Ok(target.databases()?.iter().map(|database| database.keys).sum())
}

/// Writes the verified files, and the later writes of a source that is followed.
fn write(
    dump: Option<Part>,
    mut logs: Vec<Part>,
    followed: Option<Followed>,
    target: &mut Target,
    run: &mut Run<'_>,
    progress: &mut dyn Progress,
) -> Result<(), ImportError> {
    if run.sieve.options.existing == Existing::Flush {
        target.connection()?.ask(&[b"FLUSHALL"])?;
    }
    let evicted_before = number(target.connection()?, "stats", "evicted_keys")?;
    if let Some(dump) = dump {
        let place = |key: &Key| run.sieve.place((key.database, &key.name));
        let loaded = match load::load(&dump, place, &mut [], target, progress) {
            Err(error) if target.postpones => {
                return expiry::restore_after(Err(error.into()), target, &run.sieve);
            }
            loaded => loaded?,
        };
        (run.report.imported.keys, run.report.imported.expired) = (loaded.keys, loaded.expired);
    }
    if let Some(source) = followed {
        follow(source, run, target, progress)?;
    } else if !logs.is_empty() {
        let replayed = read_logs(&mut logs, Stage::Load, progress, |it, progress| {
            run.replay(it, target, progress)
        });
        let before = replayed.and_then(|()| Ok(key_count(target.connection()?)?));
        let before = expiry::restore_after(before, target, &run.sieve)?;
        let keys = key_count(target.connection()?)?;
        (run.report.imported.keys, run.report.imported.expired) =
            (keys, before.saturating_sub(keys));
    }
    let evicted = number(target.connection()?, "stats", "evicted_keys")?;
    if let evicted @ 1.. = evicted.saturating_sub(evicted_before) {
        progress.notice(&format!(
            "warning: the target has evicted keys during the import ({evicted} so far): to keep all, raise its maxmemory, and import again"
        ));
    }
    Ok(())
}

/// Returns a field of `INFO`; 0 if the server lacks it, or refuses the command.
pub fn number(server: &mut Connection, section: &str, name: &str) -> Result<u64, Error> {
    let fields = match server.info(section) {
        Err(Error::Refused { .. }) => Vec::new(),
        fields => fields?,
    };
    Ok(fields.iter().find(|field| field.0 == name).and_then(|it| it.1.parse().ok()).unwrap_or(0))
}

/// Returns the source's files, and its later commands if it is followed.
fn fetch(
    origin: Origin,
    follows: bool,
    run: &mut Run<'_>,
    progress: &mut dyn Progress,
) -> Result<(Vec<Part>, Option<Followed>), ImportError> {
    let (file, followed) = match origin {
        Origin::Manifest(path) => return Ok((Part::of_manifest(&path)?, None)),
        Origin::Source(Source::File(file)) => (file, None),
        Origin::Source(Source::Server { connect, .. }) => {
            let (file, mut source) = (tempfile::tempfile()?, Connection::to_source(&connect)?);
            let is_node = number(&mut source, "cluster", "cluster_enabled")? == 1;
            let (options, share) = (run.sieve.options, run.sieve.limits.share.as_ref());
            if is_node {
                let label = if options.existing == Existing::Merge { "" } else { "warning: " };
                progress.notice(&format!(
                    "{label}the source is one node of a Redis Cluster, and has only its own slots: import each primary, with --merge"
                ));
            } else if let Some(share) = share.filter(|_| follows) {
                if share.is_partial() && options.group.is_none() && options.names.is_none() {
                    let key = "a later key of the source".into();
                    return Err(Error::Unable { key, reason: OTHER_GROUP.into() }.into());
                }
                // This is no warning, because such a write is refused when it arrives.
                progress.notice("the source is no Redis Cluster, so a write such as RENAME may span hash slots, which the target refuses: if its clients do that, start the target without --redis-cluster");
            }
            let slots = (is_node && run.sieve.is_shared)
                .then(|| slots::of_node(&mut source))
                .transpose()?;
            if slots.as_ref().is_some_and(|it| it.contains('[')) {
                return Err(ImportError::Resharded);
            }
            let streams = follows && !options.is_dry;
            match download::replicate(&mut source, &file, streams, progress) {
                Ok(position) if streams => {
                    let feed = Feed::start(source, connect.clone(), position)?;
                    (file, Some(Followed { feed, connect, slots }))
                }
                Ok(_) => (file, None),
                Err(Error::NoReplication(answer)) if !follows => {
                    progress.notice(&format!(
                        "warning: the source refused PSYNC ({answer}), so keys are read one by one: writes meanwhile may be missed"
                    ));
                    download::scan(&mut Connection::to_source(&connect)?, &file, run, progress)?;
                    (file, None)
                }
                Err(error) => return Err(error.into()),
            }
        }
    };
    Ok((vec![Part::new("the append-only file".into(), file)?], followed))
}

/// Refuses other products, so that swapped arguments cannot write to the Redis server. Also fails if the target
/// would refuse the first writes.
pub fn examine(target: &mut Connection, existing: Existing) -> Result<Limits, Error> {
    match target.ask(&[b"COMMAND", b"INFO", b"SLOTCASK.EXTEND"])? {
        Reply::Array(all) if matches!(all[..], [Reply::Array(_)]) => {}
        _ => return Err(Error::Foreign(Side::Target)),
    }
    let limits = Limits::of(target)?;
    // A server checks permissions, and the state of its group, before it refuses these arguments.
    match target.ask(&[b"RESTORE", b"limits", b"-1", b""]) {
        Err(Error::Refused { answer, .. })
            if !answer.starts_with("NOPERM") && !answer.starts_with("CLUSTERDOWN") => {}
        answer => drop(answer?),
    }
    match (existing == Existing::Flush).then(|| target.ask(&[b"FLUSHALL", b"NEVER"])) {
        Some(Err(Error::Refused { answer, .. })) if answer == "ERR syntax error" => {}
        answer => drop(answer.transpose()?),
    }
    match key_count(target)? {
        keys @ 1.. if existing == Existing::Refuse => Err(Error::NotEmpty(keys)),
        _ => Ok(limits),
    }
}

fn notices(skipped: &Skipped) -> impl Iterator<Item = String> {
    let Skipped { functions, modules, streams_with_producers: streams, fields } = skipped;
    let version = skipped.field("valkey-ver").map(|version| format!("Valkey {version}"));
    let version = version.or_else(|| Some(format!("Redis {}", skipped.field("redis-ver")?)));
    let scripts = fields.iter().any(|(name, _)| name == b"lua");
    [
        version
            .map(|version| format!("the dump is from {version}; its auxiliary fields are skipped")),
        (*functions > 0).then(|| format!("libraries of functions are skipped: {functions}")),
        scripts.then(|| "cached scripts are skipped; clients load them again".to_owned()),
        (!modules.is_empty())
            .then(|| format!("data of modules is skipped: {}", modules.join(", "))),
        (*streams > 0)
            .then(|| format!("ids of idempotent producers are skipped in streams: {streams}")),
    ]
    .into_iter()
    .flatten()
}
