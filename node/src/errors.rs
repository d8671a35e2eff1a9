//! Failures of a command: exit code, message and advice.

use crate::text::shown;
use slotcask::{Error, Follower};
use slotcask_foreign::database;
use slotcask_format::file_name::{LOCK, SUPERBLOCK};
use slotcask_format::record::VALUE_LEN_MAX;
use slotcask_io::{IoError, IoErrorKind};
use std::net::IpAddr;
use std::path::Path;
use std::process::ExitCode;

/// The exit codes. `slotcask --help` prints this table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// The command succeeded.
    Done = 0,
    /// The answer is no, for example if a key does not exist.
    No = 1,
    /// Usage or bad input.
    Usage = 2,
    /// Stored bytes are damaged.
    Corrupt = 3,
    /// Out of space, quota, file size, descriptors or slots.
    Full = 4,
    /// Locked by another process, or too busy.
    Busy = 5,
    /// Input or output failed, or a shard is poisoned.
    Io = 6,
    /// Interrupted by a signal.
    Interrupted = 130,
}

impl Exit {
    /// The numeric exit code.
    pub const fn code(self) -> u8 {
        self as u8
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

/// Failure of a command.
#[derive(Debug, Clone)]
pub struct Failure {
    /// Exit code of the process.
    pub exit: Exit,
    /// Message that describes the failure.
    pub what: String,
    /// Advice on the next step.
    pub help: String,
    /// The reader of standard output closed it. Such a failure is not reported.
    pub reader_went_away: bool,
    /// A server did not answer in time.
    pub is_unanswered: bool,
}

impl Failure {
    /// Creates a failure.
    pub fn new(exit: Exit, what: impl Into<String>, help: impl Into<String>) -> Self {
        Self {
            exit,
            what: what.into(),
            help: help.into(),
            reader_went_away: false,
            is_unanswered: false,
        }
    }

    /// Creates a failure for invalid arguments or input.
    pub fn usage(what: impl Into<String>, help: impl Into<String>) -> Self {
        Self::new(Exit::Usage, what, help)
    }

    /// Creates a failure for a follower's directory whose first copy was interrupted.
    pub fn unfinished(dir: &Path) -> Self {
        let what = format!("{} holds a first copy that is not complete", dir.display());
        Self::usage(what, "`slotcask serve DIR --leader-addr HOST:PORT` continues it")
    }

    /// Creates a failure for a large table that a server or cluster was asked to take.
    pub fn large(table: &str) -> Self {
        Self::usage(
            format!(
                "table {} is a large table, and servers and clusters take only cask tables",
                shown(table)
            ),
            "use another table, or copy the rows to one: `slotcask export DIR TABLE --format ndjson --output FILE`, then `slotcask load DIR NEW FILE --format ndjson --kind cask`",
        )
    }

    /// Creates a failure if `path`, which should be a store, is a file or directory of another product.
    pub fn foreign(path: &Path) -> Option<Self> {
        let (foreign, name) = (database::at(path)?, path.display().to_string());
        let what = format!("{name} is not a store, it is {}", foreign.name);
        Some(Self::usage(what, foreign.help(Some(&name), "tsv")))
    }

    /// Creates a failure for an I/O error on a user's file or stream, as opposed to a file of the store.
    pub fn stream(name: &str, error: &std::io::Error) -> Self {
        use std::io::ErrorKind;
        match error.kind() {
            ErrorKind::NotFound
            | ErrorKind::PermissionDenied
            | ErrorKind::IsADirectory
            | ErrorKind::NotADirectory => {
                Self::usage(format!("{name}: {error}"), "name a file that can be used here")
            }
            ErrorKind::AlreadyExists => Self::usage(
                format!("{name}: {error}"),
                "existing files are not overwritten: name a new file, or remove this one",
            ),
            ErrorKind::InvalidData => {
                Self::usage(format!("{name}: {error}"), "save it as UTF-8, and load it again")
            }
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => {
                Self::new(Exit::Full, format!("{name}: {error}"), "make room and run it again")
            }
            _ => {
                Self::new(Exit::Io, format!("{name}: {error}"), "run it again; see the kernel log")
            }
        }
    }

    /// As [`Failure::stream`], for the file or directory at `path`.
    pub fn at(path: &Path, error: &std::io::Error) -> Self {
        Self::stream(&path.display().to_string(), error)
    }

    /// Creates a failure for standard output.
    pub fn stdout(error: &std::io::Error) -> Self {
        let mut failure = Self::stream("standard output", error);
        failure.reader_went_away = error.kind() == std::io::ErrorKind::BrokenPipe;
        failure
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        if let Error::NotAStore { path, .. } = &error
            && Follower::is_unfinished(path)
        {
            return Self::unfinished(path);
        }
        if let Error::NotAStore { path, .. } = &error
            && let Some(failure) = Self::foreign(path)
        {
            return failure;
        }
        if let Error::TableKind { table, expected: "cask", found: "large" } = &error {
            return Self::large(table);
        }
        let (exit, help) = meaning(&error);
        Self::new(exit, without_advice(&error), help)
    }
}

/// Strips the advice for programmers that follows the last semicolon of most library errors. The command line adds its
/// own advice.
fn without_advice(error: &Error) -> String {
    let text = error.to_string();
    match error {
        Error::Io(_) | Error::Options { .. } | Error::Schema { .. } => text,
        _ => text.rsplit_once("; ").map_or(text.clone(), |(what, _)| what.to_owned()),
    }
}

impl Failure {
    /// Replaces the advice, if the store is in use.
    #[must_use]
    pub fn if_busy(self, help: &str) -> Self {
        if self.exit == Exit::Busy { Self { help: help.to_owned(), ..self } } else { self }
    }
}

impl From<IoError> for Failure {
    fn from(error: IoError) -> Self {
        Error::from(error).into()
    }
}

impl From<slotcask_net::Error> for Failure {
    fn from(error: slotcask_net::Error) -> Self {
        match error {
            slotcask_net::Error::Invalid(what, help) => Self::usage(what, help),
            slotcask_net::Error::AddressInUse(what, help) => Self::new(Exit::Busy, what, help),
            slotcask_net::Error::Io(name, error) => Self::stream(&name, &error),
        }
    }
}

/// Converts an error of the Raft log.
pub fn raft_failure(error: &slotcask_raft::Error) -> Failure {
    use slotcask_raft::Error;
    let (exit, help) = match error {
        Error::Io(error) => return error.clone().into(),
        Error::Store(error) => return error.clone().into(),
        Error::Locked { .. } => (Exit::Busy, "stop the node that has it open, and run it again"),
        Error::DiskFull { .. } => (Exit::Full, "make room, and keep the member's files"),
        Error::Founding { .. } => (Exit::Usage, "see docs/operating/CLUSTER.md"),
        Error::Archive { .. } => (Exit::Usage, "see docs/operating/ARCHIVE.md"),
        error if error.is_corrupt() => (
            Exit::Corrupt,
            "keep a copy of the directory, then restore this node from its peers as a new member",
        ),
        _ => (Exit::Io, "run it again; see the kernel log"),
    };
    Failure::new(exit, error.to_string(), help)
}

const MAKE_ROOM: &str = "make room (disk, quota, ulimit -f, ulimit -n) and run it again; acknowledged writes are kept, reads and deletes work, but a large range may have to be deleted in parts";

fn meaning(error: &Error) -> (Exit, &'static str) {
    match error {
        Error::KeyLength { .. } | Error::ValueLength { .. } => (
            Exit::Usage,
            "the lengths of a table are fixed; --pad fills shorter ones with zeros, `slotcask stat DIR` shows the lengths",
        ),
        Error::ValueTooLong { found, .. } if *found > VALUE_LEN_MAX => {
            (Exit::Usage, "no table takes values of more than 16 MiB: split it")
        }
        Error::KeyTooLong { .. } | Error::ValueTooLong { .. } => (
            Exit::Usage,
            "`slotcask stat DIR` shows the longest keys and values; a value has to fit a segment of the log (--log-size at creation)",
        ),
        Error::Deadline { .. } => {
            (Exit::Usage, "give a time of at least 1ms, or one that has not passed")
        }
        Error::Options { option: "ttl", .. } => (
            Exit::Usage,
            "load the rows into a table made by `create` with --expiry, or into a cask table",
        ),
        Error::NotOrdered { .. } => (
            Exit::Usage,
            "`slotcask stat DIR` shows which tables are ordered; `create` and `load` make one with --ordered",
        ),
        Error::RangeTooLarge { .. } => (
            Exit::Usage,
            "delete it in parts, with --from and --to; other shards may have deleted their part",
        ),
        Error::IndexNotDeclared { .. } | Error::Migrated { .. } => (
            Exit::Usage,
            "write with the program that owns the table; `slotcask stat DIR` shows its guard, which `slotcask drop` removes",
        ),
        Error::TableKind { .. } => (Exit::Usage, "`slotcask stat DIR` shows the kinds of tables"),
        Error::SchemaMismatch { .. } => {
            (Exit::Usage, "`slotcask stat DIR` shows the tables as they were created")
        }
        Error::NoSuchTable { .. } => (
            Exit::Usage,
            "`slotcask stat DIR` lists the tables; `slotcask create DIR --table TABLE --kind cask` makes one",
        ),
        Error::TableExists { .. } => (
            Exit::Usage,
            "use that table, or choose another name; `slotcask stat DIR` lists the tables",
        ),
        Error::NotAStore { path, .. } if is_unfinished(path) => (
            Exit::Usage,
            "repeat the command that was making this store, or name another directory",
        ),
        Error::NotAStore { path, .. } if path.join("member.new/member").is_file() => (
            Exit::Usage,
            "its conversion to a member was interrupted; `slotcask serve DIR --cluster ..` completes it",
        ),
        Error::NotAStore { path, .. } if path.is_file() => {
            (Exit::Usage, "name a directory, such as the one that has this file")
        }
        Error::NotAStore { path, .. }
            if path.join("member").is_file() || path.join("current").is_file() =>
        {
            (
                Exit::Usage,
                "it belongs to a member of a cluster, whose store is data/store-N; the file data/current names it, unless that is encrypted. `slotcask cluster leave DIR NEW` makes a store that belongs to no cluster",
            )
        }
        Error::NotAStore { path, .. } if path.join(SUPERBLOCK).is_file() => {
            (Exit::Usage, "name another directory")
        }
        Error::NotAStore { path, .. } if has_files(path) => (
            Exit::Usage,
            "name the directory of a store; a new store or backup needs a new or empty directory",
        ),
        Error::NotAStore { path, .. } if is_half_an_address(path) => (
            Exit::Usage,
            "the address of a server has the form HOST:PORT; `slotcask create DIR` makes a store there",
        ),
        Error::NotAStore { .. } => (Exit::Usage, "`slotcask create DIR` makes a store there"),
        Error::HalfCreated { .. } => (
            Exit::Usage,
            "its creation was interrupted; `slotcask create DIR` with the same options completes it",
        ),
        Error::Schema { .. } => (Exit::Usage, "see the limits in `slotcask create --help`"),
        Error::NewerFormat { .. } => {
            (Exit::Usage, "use the version of slotcask that wrote it, or a later one")
        }
        Error::Options { .. } => (Exit::Usage, "see the options in --help"),
        Error::Locked { .. } => (
            Exit::Busy,
            "another process has the store open, and this command needs it alone: end that process, or go through its port if it is a server. \
             get, ttl, scan, export, stat and backup run beside a writer, unless that is of release 0.3.0 or earlier",
        ),
        Error::CopiedDirectory { .. } => (
            Exit::Usage,
            "make sure that no process has it open; then `slotcask repair DIR --adopt --yes` makes the copy a store of its own",
        ),
        Error::LockMissing { .. } => (
            Exit::Usage,
            "do not remove lock files: a killed process gives its lock back by itself. Make sure that no process has the store open; then \
             `slotcask repair DIR --adopt --yes` gives it a new one",
        ),
        Error::WrongKey { .. } => (
            Exit::Usage,
            "give its key with --key-file; after an interrupted `slotcask rekey`, run that again with both keys",
        ),
        Error::KeyNeeded { .. } => (Exit::Usage, "give its key with --key-file"),
        Error::NotEncrypted { .. } => (
            Exit::Usage,
            "leave out --key-file and SLOTCASK_KEY_FILE; to encrypt a store, copy it with `slotcask backup STORE TO --new-key-file FILE`; for a member, see docs/operating/ENCRYPTION.md",
        ),
        Error::Compression { .. } => {
            (Exit::Usage, "use a slotcask that has this compression, or a newer one")
        }
        Error::NotLeader { .. } => (
            Exit::Usage,
            "write to its leader; when that is gone for good, `slotcask promote DIR` makes the copy writable",
        ),
        Error::Replication { .. } => (Exit::Io, "see docs/operating/REPLICATION.md"),
        Error::ReadOnly { .. } => (Exit::Usage, "open it where it can be written"),
        Error::DiskFull { .. } => (Exit::Full, MAKE_ROOM),
        Error::SlotsExhausted { .. } => (
            Exit::Full,
            "delete rows, or create a table with a higher --slot-count-max and load it",
        ),
        Error::NoThread { .. } => (
            Exit::Full,
            "end some processes, or raise the limit (ulimit -u, TasksMax of a systemd unit, pids.max of a control group), and run it again",
        ),
        Error::Memory { .. } => (
            Exit::Full,
            "free memory, or raise the limit (ulimit -d, ulimit -v, cgroup), and run it again",
        ),
        Error::CatalogueInterrupted { .. } => {
            (Exit::Io, "run it again; the next opening completes the change")
        }
        Error::Poisoned { .. } => (
            Exit::Io,
            "a write or sync failed and its outcome is unknown: look at the kernel log and the disk, then open the store again",
        ),
        Error::Corrupt { .. } => (
            Exit::Corrupt,
            "`slotcask check DIR` lists all damage; `slotcask repair DIR` says what can be done; keep a copy of the directory first",
        ),
        Error::TimedOut { accepted: true } => {
            (Exit::Busy, "the store is busy; read the rows before you run it again")
        }
        Error::WouldBlock | Error::TimedOut { .. } => {
            (Exit::Busy, "the store is busy; run it again")
        }
        Error::SnapshotOver { .. } => {
            (Exit::Io, "nothing is damaged: run it again, and make room if the disk is nearly full")
        }
        Error::Io(error) => io_meaning(error),
        _ => (Exit::Io, "run it again; `slotcask check DIR` verifies the store"),
    }
}

/// Returns whether a running or interrupted command has marked `dir` as its target.
pub fn is_unfinished(dir: &Path) -> bool {
    slotcask_directory::refuse_unfinished(&crate::opening::environment(), dir).is_err()
}

fn has_files(dir: &Path) -> bool {
    dir.read_dir().is_ok_and(|entries| entries.flatten().any(|entry| entry.file_name() != LOCK))
}

/// Returns whether the name of a missing directory is a port without a host, or a host without a port.
fn is_half_an_address(dir: &Path) -> bool {
    let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let is_host = name == "localhost" || name.parse::<IpAddr>().is_ok();
    (is_host || name.parse::<u16>().is_ok()) && !dir.exists()
}

fn io_meaning(error: &IoError) -> (Exit, &'static str) {
    if error.kind == IoErrorKind::NoDescriptors {
        return (Exit::Full, "raise `ulimit -n`, or close files, and run it again");
    }
    if error.is_out_of_resources() {
        return (Exit::Full, MAKE_ROOM);
    }
    let os_error = error.os_error.map(std::io::Error::from_raw_os_error);
    if os_error.is_some_and(|error| error.kind() == std::io::ErrorKind::NotADirectory) {
        return (Exit::Usage, "check the path: a part of it is a file, not a directory");
    }
    match error.kind {
        IoErrorKind::NotFound => {
            (Exit::Usage, "check the path; `slotcask create DIR` makes a store")
        }
        IoErrorKind::PermissionDenied => (
            Exit::Io,
            "run it as the user who owns the directory, or change its permissions (a store writes its directory, and creates files that only their owner can read)",
        ),
        IoErrorKind::ReadOnly => (Exit::Io, "the file system is mounted read-only; remount it"),
        IoErrorKind::Locked => (Exit::Busy, "another process has the store open"),
        IoErrorKind::Moved => (
            Exit::Io,
            "the directory was moved, replaced or swept while it was in use; put it back, or run it again on the store where it is now",
        ),
        IoErrorKind::UnexpectedEof => (
            Exit::Corrupt,
            "a file is shorter than it should be; `slotcask check DIR` lists all damage",
        ),
        _ => (Exit::Io, "see the kernel log; `slotcask check DIR` verifies the store"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_the_disk_have_their_codes() {
        let of = |kind| Failure::from(IoError::new("write", Path::new("x"), kind, "y")).exit;
        assert_eq!(of(IoErrorKind::DiskFull), Exit::Full);
        assert_eq!(of(IoErrorKind::FileTooLarge), Exit::Full);
        assert_eq!(of(IoErrorKind::NoDescriptors), Exit::Full);
        assert_eq!(of(IoErrorKind::Moved), Exit::Io);
        assert_eq!(of(IoErrorKind::Locked), Exit::Busy);
        assert_eq!(of(IoErrorKind::UnexpectedEof), Exit::Corrupt);
        assert_eq!(of(IoErrorKind::Other), Exit::Io);
        assert_eq!(of(IoErrorKind::NotFound), Exit::Usage);
    }

    #[test]
    fn a_closed_pipe_is_no_failure_to_report() {
        let closed = std::io::Error::from(std::io::ErrorKind::BrokenPipe);
        assert!(Failure::stdout(&closed).reader_went_away);
        let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
        assert!(!Failure::stdout(&full).reader_went_away);
        assert_eq!(Failure::stdout(&full).exit, Exit::Full);
    }
}
