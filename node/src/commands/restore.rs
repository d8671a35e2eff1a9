//! `restore`: creates a store from a backup or an archive.

use crate::archive::is_archive;
use crate::commands::archive::restore::FromArchive;
use crate::counts::RowCount;
use crate::errors::{Exit, Failure};
use crate::opening::{environment, patiently};
use crate::output::Output;
use crate::progress::Bytes;
use crate::target::into_place;
use crate::text::{printable, shell_word};
use serde_json::json;
use slotcask::tools::{self, Severity};
use slotcask::{Error, Store};
use slotcask_directory::swap::{ASIDE, LAST_BACKUP, NEXT, OLD};
use slotcask_directory::{LOST_AND_FOUND, is_work_name};
use slotcask_format::file_name::SUPERBLOCK;
use slotcask_io::{Disk, inherit_owner};
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const EXAMPLES: &str = "\
Verifies all checksums of the backup, copies it to a new directory, and opens the copy once. Changes neither the \
backup nor an existing store: restore into a new directory, and start the server there.

From an archive, restores any time: the store has every write that was durable by then, and none that began later. \
`slotcask archive changes` finds the moment before a mistake.

Examples:
  slotcask restore s3://bucket/db db-restored --at '10 minutes ago'
  slotcask restore s3://bucket/db db --take-over
  slotcask restore /mnt/archive db-restored --at 2026-12-19T14:01:00Z
  slotcask restore /mnt/backups/db-monday db-restored
  slotcask serve db-restored";

/// Directories in a store that are not part of it.
const OTHERS: [&str; 3] = [NEXT, OLD, LOST_AND_FOUND];

const ANOTHER: &str =
    "restore another backup; `slotcask check BACKUP` lists all damage of this one";

/// Mode of the store's files. Other users must not read the data.
const FILE_MODE: u32 = 0o600;

/// Arguments of `restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct RestoreArgs {
    /// Directory of the backup or archive, or s3://bucket/prefix
    #[arg(value_name = "BACKUP|URL")]
    backup: PathBuf,
    /// New or empty directory for the store
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    archive: FromArchive,
}

/// Restores a backup into a new store.
pub fn run(args: &RestoreArgs, output: &mut Output) -> Result<Exit, Failure> {
    if is_archive(&args.backup)
        || (args.archive.is_given() && !args.backup.join(SUPERBLOCK).exists())
    {
        return args.archive.run(&args.backup, &args.dir, output);
    }
    if args.archive.is_given() {
        let what =
            format!("{} is a store or a backup, which has only one time", args.backup.display());
        return Err(Failure::usage(
            what,
            "leave out --at, --line, --extend-expiry and --take-over, or name the server's --archive",
        ));
    }
    let store = into_place(&args.dir, |to| {
        verify(&args.backup, output)?;
        let files = files_of(&args.backup)?;
        let total = files.iter().map(|(_, size)| size).sum();
        let bar = Bytes::new("restore", total);
        copy(&args.backup, to, &files, &bar)?;
        drop(bar);
        let store = open(to, output)?;
        slotcask_etcd::skip_revisions(&store).map_err(|it| crate::serve::etcd::failure(&it))?;
        let (epoch, rows) = (store.history().last(), RowCount::of_store(&store)?);
        store.close()?;
        Ok((epoch, rows, total))
    });
    let (epoch, rows, total) = store?;
    let dir = args.dir.display().to_string();
    let object = json!({ "dir": dir, "bytes": total, "rows": rows.rows, "rows_estimated": rows.is_estimate, "epoch": epoch });
    let text = format!(
        "{rows} in {}\nto serve it: slotcask serve {}{}",
        printable(&dir),
        shell_word(&dir),
        crate::keys::given().map_or("", |_| " --key-file FILE")
    );
    output.result(&object, &text)?;
    Ok(Exit::Done)
}

fn verify(backup: &Path, output: &Output) -> Result<(), Failure> {
    let bar = Bytes::new("verify", 0);
    let mut progress = |done: u64, total: u64| {
        bar.set(total.max(done));
        bar.set(done);
    };
    let env = environment();
    let report = patiently(output.wait(), || tools::check(&env, backup, &mut progress));
    let report = report.map_err(|error| {
        let is_missing = matches!(error, Error::NotAStore { .. } | Error::HalfCreated { .. });
        let is_damaged = matches!(error, Error::Corrupt { .. });
        let mut failure = Failure::from(error);
        if is_missing {
            failure.help =
                "name the directory that `slotcask backup` made, or the --archive of a server"
                    .to_owned();
        } else if is_damaged {
            failure.help = ANOTHER.to_owned();
        }
        failure.if_busy(
            "this is a running store, not a backup: `slotcask backup` copies it while it runs",
        )
    })?;
    drop(bar);
    let damage = report.findings.iter().find(|finding| finding.severity == Severity::Damage);
    if let Some(found) = damage {
        return Err(Failure::new(
            Exit::Corrupt,
            format!(
                "the backup is damaged: {} at {}: {}",
                found.path.display(),
                found.at,
                found.reason
            ),
            ANOTHER,
        ));
    }
    let store = crate::keys::options()
        .create(false)
        .lock_out_writers()
        .lock_timeout(output.wait())
        .open(backup)?;
    let is_copy = store.is_copy();
    store.close()?;
    if is_copy {
        return Err(Failure::usage(
            format!(
                "{} is not a complete backup: it was interrupted, or is a follower's copy",
                backup.display()
            ),
            "restore another backup; a follower's copy becomes a store with `slotcask promote`",
        ));
    }
    Ok(())
}

/// Relative paths and sizes of all files below `root`.
fn files_of(root: &Path) -> Result<Vec<(PathBuf, u64)>, Failure> {
    let (mut files, mut dirs) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(dir) = dirs.pop() {
        let path = root.join(&dir);
        for entry in std::fs::read_dir(&path).map_err(|error| Failure::at(&path, &error))? {
            let entry = entry.map_err(|error| Failure::at(&path, &error))?;
            let metadata = entry.metadata().map_err(|error| Failure::at(&entry.path(), &error))?;
            let name = entry.file_name();
            let is_other = |name: &str| {
                OTHERS.contains(&name) || name.starts_with(ASIDE) || is_work_name(name)
            };
            if metadata.is_file() && name != LAST_BACKUP {
                files.push((dir.join(name), metadata.len()));
            } else if metadata.is_dir() && !name.to_str().is_some_and(is_other) {
                dirs.push(dir.join(name));
            }
        }
    }
    Ok(files)
}

fn copy(from: &Path, to: &Path, files: &[(PathBuf, u64)], bar: &Bytes) -> Result<(), Failure> {
    let (mut done, mut dirs, disk) = (0, vec![to.to_owned()], environment().disk);
    for (name, size) in files {
        let target = to.join(name);
        if let Some(dir) = target.parent() {
            create_dirs(&*disk, dir)?;
            dirs.push(dir.to_owned());
        }
        copy_file(&from.join(name), &target).map_err(|error| Failure::at(&target, &error))?;
        done += size;
        bar.set(done);
    }
    dirs.sort();
    dirs.dedup();
    dirs.iter().try_for_each(|dir| sync(dir))
}

/// Creates a directory and its missing parents.
fn create_dirs(disk: &dyn Disk, dir: &Path) -> Result<(), Failure> {
    if dir.as_os_str().is_empty() || dir.exists() {
        return Ok(());
    }
    dir.parent().map_or(Ok(()), |parent| create_dirs(disk, parent))?;
    Ok(disk.create_dir(dir)?)
}

fn copy_file(from: &Path, to: &Path) -> std::io::Result<()> {
    let mut options = File::options();
    let mut target = options.write(true).create_new(true).mode(FILE_MODE).open(to)?;
    inherit_owner(&target, to);
    std::io::copy(&mut File::open(from)?, &mut target)?;
    target.sync_all()
}

fn sync(path: &Path) -> Result<(), Failure> {
    let synced = File::open(path).and_then(|file| file.sync_all());
    synced.map_err(|error| Failure::at(path, &error))
}

/// Opens the copy as a separate store.
fn open(dir: &Path, output: &Output) -> Result<Store, Failure> {
    let options = crate::keys::options().create(false).adopt_copy(true).lock_timeout(output.wait());
    Ok(options.open(dir)?)
}
