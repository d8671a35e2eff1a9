//! Converts a plain store into the first member of a cluster, and a member's data into a plain store.
//!
//! Both conversions copy the store and leave the source unchanged. An interrupted copy is never mistaken for a complete
//! one.
//!
//! The source may lack the last terms of its cluster, whose fencing tokens are still in use. So the copy continues with
//! a term or epoch of at least the seconds since 1970, which no cluster outruns with its elections.

use crate::cluster::claims::{Claims, mark_unconfirmed};
use crate::cluster::embedded::adoption;
use crate::cluster::identity::{self, Identity};
use crate::cluster::leader::lessor;
use crate::cluster::leader::overlay::{OWN, Rows};
use crate::cluster::leader::tables::types_key;
use crate::consensus::sole_member;
use crate::error::{Error, Result};
use crate::ids::{GroupId, Vote};
use crate::log::directory::create_dir;
use crate::log::{RaftLog, RaftLogConfig};
use crate::machine::StateMachine;
use crate::store::{self, TableMachine};
use slotcask::driven::directory::{LOST_AND_FOUND, Target, refuse_unfinished, swap};
use slotcask::{Durability, Options, Store, driven};
use slotcask_format::file_name::{HISTORY, LOCK, SUPERBLOCK, parse_shard_dir};
use slotcask_format::history::EpochKind::Restored;
use slotcask_format::mutants;
use slotcask_io::{Env, OpenMode, OsOptions};
use std::path::{Path, PathBuf};

/// Subdirectory of a member that keeps the original plain store.
pub(crate) const ORIGINAL: &str = "before-cluster";
/// Subdirectory of a plain store in which the member's files are prepared.
const STAGED: &str = "member.new";
/// Subdirectory of an empty member with the store that it has restored from its archive.
pub(crate) const RESTORED: &str = "member.restored";
/// Empty file in a plain store that was made from a cluster's data.
const WAS_CLUSTER: &str = "was-cluster";
/// Directories of a member.
const PARTS: [&str; 2] = ["data", "log"];
/// Size limit for opening the log of a member whose options are unknown.
const LOG_SIZE_MAX: u64 = 1 << 42;
/// Highest term that a clock can cause. The epoch of a fencing token has 32 bits, and later terms need room.
const CLOCK_TERM_MAX: u64 = 0xf000_0000;

/// A function that advances the application's own counters in a store; see [`reset_with`].
pub(crate) type OnRestore = fn(&Store) -> Result<()>;

/// Facts about the source of a copy that the copy does not keep.
#[derive(Debug, Clone, Copy)]
struct Source {
    /// The highest epoch of the store, or term in which the member has voted.
    term: u64,
    /// True if clients may have seen writes that the source lacks.
    may_lag: bool,
    /// See [`driven::lead_ms`].
    lead_ms: u64,
    /// True if the lead would delay expiry times or jobs, which are on time in the plain store. A cluster's own data is
    /// never refused: its time stood still before, and must go on doing so.
    needs_lead: bool,
}

impl Source {
    /// Reads the facts of a plain store or a member. Refuses one that is in use, or that `check` refuses.
    fn of(env: &Env, dir: &Path, check: fn(&Store) -> Result<()>) -> Result<Self> {
        let is_member = Identity::read(env, dir)?.is_some();
        let drive = if is_member { driven::options } else { driven::source_options };
        let store = open_with(env, &store_in(env, dir)?, drive)?;
        if let Err(refusal) = check(&store) {
            store.close()?;
            return Err(refusal);
        }
        let may_lag = is_member || driven::is_restored(&store)?;
        let lead_ms = if is_member { 0 } else { driven::lead_ms(&store) };
        let is_restore = store.history().epochs.last().is_some_and(|it| it.kind == Restored);
        let was_cluster =
            store::has_entries(&store) || env.disk.stat(&dir.join(WAS_CLUSTER))?.is_some();
        let needs_lead = lead_ms > 0 && !(is_restore && was_cluster) && driven::has_times(&store)?;
        let mut term = u64::from(store.history().last());
        store.close()?;
        if let Some(log) = log_of(env, dir)? {
            term = term.max(log.group(GroupId(0)).state().vote.map_or(0, |vote| vote.term));
            log.close()?;
        }
        Ok(Self { term, may_lag, lead_ms, needs_lead })
    }

    /// Refuses a store whose values would expire late in a cluster, and warns of any other lead.
    fn check_time(self, dir: &Path) -> Result<()> {
        let seconds @ 1.. = (self.lead_ms + 500) / 1000 else { return Ok(()) };
        if !self.needs_lead {
            tracing::warn!(
                "the store is ahead of the clock, so any expiry times, jobs and idle times of pending entries that it has come {seconds} s late in the cluster"
            );
            return Ok(());
        }
        Err(refused(format!(
            "the store is ahead of the clock, so its newer values would expire {seconds} s late in a cluster, and its jobs would wait as long: \
             set the clock if it is behind. Otherwise move a server's keys to an empty cluster with `slotcask redis export` and `redis import`, \
             or empty the queues and accept later expiry with `slotcask repair {} --reset-time --yes`",
            dir.display()
        )))
    }

    /// Ends the membership that the copy of this source records. Returns a term above all that clients may have seen.
    fn retire(self, env: &Env, copy: &Store, on_restore: OnRestore) -> Result<u64> {
        let past = store::retire_members(copy)?;
        if self.may_lag || past.term > 0 {
            store::mark_restored(copy)?;
            on_restore(copy)?;
        }
        if mutants::active("reset_continues_term") {
            return Ok(past.term + 1);
        }
        let seconds = env.clock.wall_ms().max(past.time_ms) / 1000;
        Ok(seconds.min(CLOCK_TERM_MAX).max(self.term).max(past.term) + 1)
    }
}

/// Converts an error of a [`Target`].
fn of_target(error: slotcask::Error) -> Error {
    match error {
        slotcask::Error::NotAStore { path, reason } => {
            refused(format!("{}: {reason}", path.display()))
        }
        error => error.into(),
    }
}

fn refused(reason: String) -> Error {
    Error::Founding { reason }
}

/// Returns the directory of the store in `dir`, which may belong to a member.
fn store_in(env: &Env, dir: &Path) -> Result<PathBuf> {
    match Identity::read(env, dir)? {
        Some(_) => store::current_dir(env, &dir.join("data")),
        None => Ok(dir.to_owned()),
    }
}

/// Copies a store that no process has open. The copy has one shard.
fn copy(env: &Env, from: &Path, to: &Path) -> Result<()> {
    let store = open(env, from)?;
    let has_one_shard = store.shard_count() == 1;
    let copied = if has_one_shard { store.backup(to).map(drop) } else { Ok(()) };
    store.close()?;
    copied?;
    if !has_one_shard {
        slotcask::tools::reshard(env, from, to, 1)?;
    }
    // The first opening of a copy binds it to its lock file, which has to exist.
    drop(env.disk.lock(&to.join(LOCK))?);
    Ok(env.disk.sync_dir(to)?)
}

/// Copies a plain store, or the store of a member together with the entries that only its Raft log has.
fn copy_whole(env: &Env, from: &Path, to: &Path) -> Result<()> {
    copy(env, &store_in(env, from)?, to)?;
    let Some(log) = log_of(env, from)? else { return Ok(()) };
    TableMachine::replay(env, to, &log.group(GroupId(0)))?;
    log.close()
}

/// Opens the Raft log in `dir`, if that belongs to a member and has one.
fn log_of(env: &Env, dir: &Path) -> Result<Option<RaftLog>> {
    if Identity::read(env, dir)?.is_none() || env.disk.stat(&dir.join("log"))?.is_none() {
        return Ok(None);
    }
    let config = RaftLogConfig::default().size_max(LOG_SIZE_MAX).background(false);
    RaftLog::open_in(env.clone(), dir.join("log"), config).map(Some)
}

/// Opens a store with the expiry of values and leases suspended. Writes are durable once the store is closed.
pub(super) fn open(env: &Env, dir: &Path) -> Result<Store> {
    open_with(env, dir, driven::options)
}

fn open_with(env: &Env, dir: &Path, drive: fn(Options) -> Options) -> Result<Store> {
    let options = Options::new().create(false).background(false).durability(Durability::Buffered);
    drive(options).open_in(env.clone(), dir).map_err(|error| match error {
        slotcask::Error::Locked { .. } => Error::Locked { path: dir.to_owned() },
        error => error.into(),
    })
}

/// Returns whether `dir` is a store inside the directory of a member. Clients may have seen writes that it lacks.
#[must_use]
pub fn is_store_of_member(dir: impl AsRef<Path>) -> bool {
    let env = Env::system(OsOptions::default());
    // A store lies in `data`, which lies in the member's directory.
    !matches!(Identity::read(&env, &dir.as_ref().join("../..")), Ok(None))
        && store::has_stores(&env, &dir.as_ref().join(".."))
}

/// Copies the data of a stopped member to the new directory `to`, as a store that belongs to no cluster.
///
/// # Errors
/// If `from` belongs to no member, or is in use; errors of the store.
pub fn leave(from: impl AsRef<Path>, to: impl AsRef<Path>) -> Result<()> {
    leave_in(Env::system(OsOptions::default()), from, to)
}

/// As [`leave`], in another environment. An encrypted member needs [`Options::env`], and the copy gets the same key.
///
/// # Errors
/// As [`leave`].
pub fn leave_in(env: Env, from: impl AsRef<Path>, to: impl AsRef<Path>) -> Result<()> {
    let (from, to) = (env.disk.absolute(from.as_ref())?, env.disk.absolute(to.as_ref())?);
    if Identity::read(&env, &from)?.is_none() {
        refuse_unfinished(&env, &from).map_err(of_target)?;
        return Err(refused(format!("{} belongs to no member of a cluster", from.display())));
    }
    let target = Target::begin(&env, &to).map_err(of_target)?;
    let source = Source::of(&env, &from, |_| Ok(()))?;
    copy_whole(&env, &from, target.dir())?;
    let store = open(&env, target.dir())?;
    make_plain(&env, &store, source.term)?;
    store.close()?;
    target.publish().map_err(of_target)
}

/// Turns the copy of a member's store into a plain store, whose epoch is above `term`.
pub(super) fn make_plain(env: &Env, store: &Store, term: u64) -> Result<()> {
    let term =
        Source { term, may_lag: true, lead_ms: 0, needs_lead: false }
            .retire(env, store, |_| Ok(()))?;
    driven::begin_epoch_above(store, u32::try_from(term).unwrap_or(u32::MAX))?;
    store::forget_entries(store)?;
    env.disk.open(&store.path().join(WAS_CLUSTER), OpenMode::Create)?.sync()?;
    env.disk.sync_dir(store.path())?;
    driven::writing(|| record_types(store))?;
    Ok(driven::writing(|| lessor::leave(store))?)
}

/// Copies the types of maps from the cluster's own rows to those of a plain store.
fn record_types(store: &Store) -> slotcask::Result<()> {
    for table in store.tables()? {
        let row = Rows::new(store).get(OWN, &types_key(&table.name))?.unwrap_or_default();
        let row = String::from_utf8_lossy(&row);
        // If a type's name has the separator, a guess could lock its program out. The first opening records such types.
        if let [key, value] = row.split(" to ").collect::<Vec<_>>()[..] {
            store.set_map_types(&table.name, (key.to_owned(), value.to_owned()))?;
        }
    }
    Ok(())
}

/// Creates a single-member cluster in the new directory `dir`, from a copy of the store in `from`. More members can be
/// added later. `from` is a plain store, or the directory of a surviving member. `address` is the address of the new
/// member. Returns the index of the last entry that `from` applied in an earlier cluster, or 0.
///
/// Fencing tokens of the new cluster are higher than all of the earlier one, if this machine's clock is right.
///
/// # Errors
/// If `dir` is not empty, or `from` is in use, has large tables, or has expiry times and is ahead of the clock; errors of the store.
pub fn reset(from: impl AsRef<Path>, dir: impl AsRef<Path>, address: &str) -> Result<u64> {
    reset_with(from, dir, address, |_| Ok(()))
}

/// As [`reset`]. If `from` is a member or a backup, clients may have seen writes that it lacks. `advance` is then called
/// with the copy, to move the application's own counters beyond all values that those writes may have had.
///
/// # Errors
/// As [`reset`], and errors of `advance`.
pub fn reset_with(
    from: impl AsRef<Path>,
    dir: impl AsRef<Path>,
    address: &str,
    advance: fn(&Store) -> Result<()>,
) -> Result<u64> {
    reset_in(Env::system(OsOptions::default()), from, dir, address, advance)
}

/// As [`reset_with`], in another environment. An encrypted source needs [`Options::env`], and the new member gets the
/// same key.
///
/// # Errors
/// As [`reset_with`].
pub fn reset_in(
    env: Env,
    from: impl AsRef<Path>,
    dir: impl AsRef<Path>,
    address: &str,
    advance: fn(&Store) -> Result<()>,
) -> Result<u64> {
    let (from, dir) = (env.disk.absolute(from.as_ref())?, env.disk.absolute(dir.as_ref())?);
    if address.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
        return Err(refused(format!(
            "{address} is no address: give host and port, such as db1:7070"
        )));
    }
    let target = Target::begin(&env, &dir).map_err(of_target)?;
    let source = Source::of(&env, &from, adoption::check)?;
    source.check_time(&from)?;
    let (mut identity, index) = create(&env, (&from, source), target.dir(), address, advance)?;
    mark_unconfirmed(&env, target.dir())?;
    let mut cluster = [0; 16];
    env.entropy.fill(&mut cluster);
    identity.cluster = Some(cluster);
    identity.save(&env, target.dir())?;
    target.publish().map_err(of_target).map(|()| index)
}

/// Creates the store of a sole voter in `dir`. Its first start creates the log, with the member's own options. Returns its identity, and the last entry of `from`.
fn create(
    env: &Env,
    (from, source): (&Path, Source),
    dir: &Path,
    address: &str,
    on_restore: OnRestore,
) -> Result<(Identity, u64)> {
    let data = dir.join("data");
    create_dir(env, &data)?;
    let identity = Identity::new(env, address.to_owned());
    let members = sole_member(identity.id, address)?;
    let copied = store::first_dir(&data);
    copy_whole(env, from, &copied)?;
    let store = open(env, &copied)?;
    driven::writing(|| adoption::adopt(&store))?;
    let term = source.retire(env, &store, on_restore)?;
    let last = TableMachine::begin_anew(&store, members, term)?;
    store.close()?;
    store::select_first(env, &data)?;
    Ok((identity, last.index - 1))
}

/// Gives the new log of a member that was made from a store its first vote. Later terms must be higher than that of the
/// store's last entry. No-op for a log that has a vote.
pub(crate) fn begin_log(log: &RaftLog, machine: &TableMachine, id: u64) -> Result<()> {
    let group = log.group(GroupId(0));
    match (group.state().vote, machine.applied()?.last) {
        (None, Some(last)) => group.save_vote(Vote::new(last.term, id)).and_then(|_| log.sync()),
        _ => Ok(()),
    }
}

/// Returns whether a directory holds a plain store.
pub(crate) fn is_plain(env: &Env, dir: &Path) -> Result<bool> {
    Ok(env.disk.stat(&dir.join(SUPERBLOCK))?.is_some())
}

/// Makes a founding member from the plain store in `dir`. The store stays usable until the last step, which moves its
/// superblock; [`finish_conversion`] moves the rest.
pub(crate) fn convert(env: &Env, dir: &Path, address: &str, on_restore: OnRestore) -> Result<()> {
    let original = dir.join(ORIGINAL);
    let is_own =
        |name: &str| PARTS.contains(&name) || [identity::FILE, "snapshots"].contains(&name);
    let found =
        env.disk.list(dir)?.into_iter().find(|entry| is_own(&entry.name)).map(|entry| entry.name);
    let has_original = env.disk.stat(&original)?.is_some() && !env.disk.list(&original)?.is_empty();
    if let Some(name) = found.or_else(|| has_original.then(|| ORIGINAL.to_owned())) {
        let path = dir.join(name);
        return Err(refused(format!(
            "a member needs the name {}: move it elsewhere",
            path.display()
        )));
    }
    stage(env, (dir, dir), address, on_restore)?;
    let _alone = env.disk.lock(&dir.join(LOCK))?;
    create_dir(env, &original)?;
    env.disk.rename(&dir.join(SUPERBLOCK), &original.join(SUPERBLOCK))?;
    env.disk.sync_dir(&original)?;
    Ok(env.disk.sync_dir(dir)?)
}

/// Prepares the files of a founder in `dir`, from the plain store in `from`.
fn stage(
    env: &Env,
    (from, dir): (&Path, &Path),
    address: &str,
    on_restore: OnRestore,
) -> Result<()> {
    let staged = dir.join(STAGED);
    // Refuses a store that is in use, also by another conversion.
    let source = Source::of(env, from, adoption::check)?;
    source.check_time(from)?;
    // The store may have changed since an earlier conversion completed its copy.
    if let Err(slotcask::Error::NotAStore { .. }) = Target::check(env, &staged) {
        env.disk.remove_dir_all(&staged)?;
    }
    tracing::info!(dir = %dir.display(), "copying the store, which becomes the first state of the cluster");
    let target = Target::begin(env, &staged).map_err(of_target)?;
    let (identity, _) = create(env, (from, source), target.dir(), address, on_restore)?;
    Identity { has_store: true, ..identity }.save(env, target.dir())?;
    target.publish().map_err(of_target)
}

/// Prepares a founder in place of an empty member that has restored a store. No-op for other directories.
pub(crate) fn convert_restored(env: &Env, dir: &Path, on_restore: OnRestore) -> Result<()> {
    let restored = dir.join(RESTORED);
    if !matches!(is_plain(env, &restored), Ok(true))
        || env.disk.stat(&dir.join(STAGED).join(identity::FILE))?.is_some()
        || Claims::read(env, dir)?.is_unconfirmed
    {
        return Ok(());
    }
    let empty = Identity::read(env, dir)?.filter(|it| it.cluster.is_none() && !it.has_store);
    let Some(empty) = empty else { return Ok(()) };
    // The lock of the log refuses a member that still runs.
    let log = log_of(env, dir)?;
    stage(env, (&restored, dir), &empty.address, on_restore)?;
    log.map_or(Ok(()), |log| log.close())
}

/// Moves the files of a converted store to [`ORIGINAL`], and then moves the member's staged files into `dir`. No-op for
/// other directories.
pub(crate) fn finish_conversion(env: &Env, dir: &Path) -> Result<()> {
    let (original, staged) = (dir.join(ORIGINAL), dir.join(STAGED));
    if env.disk.stat(&staged.join(identity::FILE))?.is_none() {
        return Ok(());
    }
    let move_all = |from: &Path, to: &Path, moves: &dyn Fn(&str) -> bool| -> Result<()> {
        for entry in env.disk.list(from)?.iter().filter(|entry| moves(&entry.name)) {
            env.disk.rename(&from.join(&entry.name), &to.join(&entry.name))?;
        }
        env.disk.sync_dir(to)?;
        Ok(env.disk.sync_dir(from)?)
    };
    if is_plain(env, &dir.join(RESTORED))? {
        // The staged parts replace those of the empty member.
        for part in env.disk.list(&staged)?.iter().filter(|it| PARTS.contains(&&*it.name)) {
            env.disk.remove_dir_all(&dir.join(&part.name))?;
        }
    } else {
        move_all(dir, &original, &|name| {
            [HISTORY, LOCK, WAS_CLUSTER].contains(&name) || parse_shard_dir(name).is_some()
        })?;
        tracing::info!(dir = %original.display(), "the plain store has moved here; remove it when the cluster runs");
    }
    move_all(&staged, dir, &|name| PARTS.contains(&name))?;
    move_all(&staged, dir, &|name| name == identity::FILE)?;
    Ok(env.disk.remove_dir_all(&staged)?)
}

/// Refuses a directory without the file `member` if it holds data, which a new member would ignore. Other files, such as
/// a secret, only cause a warning.
pub(crate) fn check_new(env: &Env, dir: &Path) -> Result<()> {
    refuse_unfinished(env, dir).map_err(of_target)?;
    if env.disk.stat(dir)?.is_none() {
        return Ok(());
    }
    let is_file = |path: PathBuf| matches!(env.disk.stat(&path), Ok(Some(stat)) if !stat.is_dir);
    let is_store =
        |name: &str| [SUPERBLOCK, identity::FILE].iter().any(|it| is_file(dir.join(name).join(it)));
    let mut others = Vec::new();
    for entry in env.disk.list(dir)? {
        let found = match (entry.name.as_str(), entry.stat.is_dir) {
            ("log" | "snapshots" | LOCK | LOST_AND_FOUND | ORIGINAL, _) => continue,
            ("data", _) => "the data of a member, but not its file `member`: name an empty directory, and the other members bring it up to date".to_owned(),
            ("lines" | "base", true) => {
                "an archive: restore it to a new directory, and start the member there".to_owned()
            }
            (swap::NEXT | swap::INSTALL, true) => "a follower's copy that is not complete: start that follower again, or name an empty directory".to_owned(),
            (name, true) if parse_shard_dir(name).is_some() => "a store that is not complete: restore it again, or name an empty directory".to_owned(),
            (name, _) if is_store(name) => format!(
                "a store or backup in {name:?}: name that directory to use its rows, or an empty directory"
            ),
            _ => {
                others.push(entry.name);
                continue;
            }
        };
        return Err(refused(format!("{} has {found}", dir.display())));
    }
    if let Some(name) = others.first() {
        tracing::warn!(dir = %dir.display(), ?name, "the new member starts without rows, and ignores the other files in its directory");
    }
    Ok(())
}

/// The error for a member whose directory was copied.
pub(crate) fn copied(env: &Env, dir: &Path) -> Error {
    let store = store_in(env, dir).unwrap_or_else(|_| dir.to_owned());
    refused(format!(
        "{} is a copy of a member's directory. An old copy lacks votes and entries: start the member with an empty directory instead. Only if the member has not run since the copy was made, run `slotcask repair {} --adopt --yes`",
        dir.display(),
        store.display()
    ))
}
