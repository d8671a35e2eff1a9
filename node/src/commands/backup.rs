//! `backup`: copies a store into a new directory, which can be opened at once.

use crate::commands::cluster;
use crate::commands::status::{held, of_server};
use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::progress::Bytes;
use crate::remote::{Place, Remote, SecretArgs};
use crate::status::{Role, State, Status, lag};
use crate::text::{display_size, printable, shell_word};
use crate::{backup, opening};
use serde_json::json;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

const EXAMPLES: &str = "\
Copies all live rows into a new directory, which is a separate store. `slotcask restore` creates a store from it.

While `slotcask serve` has the store open, use its address. The server creates the backup on its own machine, below \
the directory of its option --backups, and continues to serve clients. TO is then a name in that directory.

Examples:
  slotcask backup db /mnt/backups/db-monday
  slotcask serve db --backups /mnt/backups
  slotcask backup 127.0.0.1:6379 db-tuesday";

/// Interval at which the progress of a server's backup is checked.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Arguments of `backup`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct BackupArgs {
    /// Directory of the store, or address of its server
    #[arg(value_name = "DIR|ADDR")]
    of: OsString,
    /// New or empty directory for the backup
    #[arg(value_name = "TO")]
    to: PathBuf,
    /// Authentication at the server
    #[command(flatten)]
    secret: SecretArgs,
}

/// Makes a backup.
pub fn run(args: &BackupArgs, output: &mut Output) -> Result<Exit, Failure> {
    let (to, bytes, sequences, source) = match Place::of(&args.of) {
        Place::Dir(dir) => {
            let (bytes, sequences) = here(&dir, &args.to, output.wait())?;
            (args.to.clone(), bytes, sequences, None)
        }
        Place::Server(address) => there(&mut Remote::connect(&address, &args.secret)?, &args.to)?,
    };
    let name = to.display().to_string();
    let follower = source.as_ref().filter(|source| source.role == Role::Follower);
    let mut object = json!({
        "bytes": bytes, "sequences": sequences, "to": name,
        "lag_records": follower.and_then(|follower| follower.lag_records),
        "lag_seconds": follower.and_then(|follower| follower.lag_seconds),
    });
    let mut text = format!(
        "{} of records in {}\nto restore it: slotcask restore {} NEW_DIR",
        display_size(bytes),
        printable(&name),
        shell_word(&name)
    );
    if let Some(follower) = follower.filter(|follower| !is_current(follower)) {
        text += &format!(
            "\nthis is the copy of a follower that was behind its leader by {}",
            lag(follower)
        );
    }
    if let Place::Server(address) = Place::of(&args.of)
        && cluster::status(&address, &args.secret).is_ok_and(|status| status["leader"].is_null())
    {
        text +=
            "\nthis member has no leader, so the backup may lack writes that other members have";
        object["has_leader"] = false.into();
    }
    output.result(&object, &text)?;
    Ok(Exit::Done)
}

fn is_current(follower: &Status) -> bool {
    follower.state == State::Following && follower.lag_seconds == Some(0.0)
}

fn here(dir: &Path, to: &Path, wait: Duration) -> Result<(u64, Vec<u64>), Failure> {
    let store = opening::for_writing(dir, wait).map_err(held)?;
    let bar = Bytes::new("backup", backup::size_of(&store)?);
    let report = backup::make(&store, to, &|bytes| bar.set(bytes))?;
    drop(bar);
    store.close()?;
    Ok((report.bytes, report.sequences))
}

/// Directory, bytes and sequences of a server's backup, and the status of the server when it began.
type Made = (PathBuf, u64, Vec<u64>, Option<Status>);

/// Asks a server to create the backup, and waits until it is complete.
fn there(remote: &mut Remote, to: &Path) -> Result<Made, Failure> {
    let name = to.to_str().ok_or_else(|| {
        Failure::usage("the name of the backup is not UTF-8", "use a name in UTF-8")
    })?;
    let made = remote.ask(&[b"SLOTCASK", b"BACKUP", name.as_bytes()])?;
    let (mut bar, mut source) = (None, None);
    loop {
        let status = of_server(remote)?;
        let found = status.backup.clone().filter(|backup| backup.to == made);
        source.get_or_insert(status);
        let Some(backup) = found else {
            let what = format!("the server has no information about the backup in {made} any more");
            return Err(Failure::new(Exit::Io, what, "see its log, and run this again"));
        };
        if let Some(error) = backup.error {
            let mut exits = [Exit::Usage, Exit::Corrupt, Exit::Full, Exit::Busy].into_iter();
            let exit = exits.find(|exit| Some(exit.code()) == backup.exit_code);
            // Older servers report neither an exit code nor advice.
            let help = backup.help.unwrap_or_else(|| "see the log of the server".to_owned());
            return Err(Failure::new(exit.unwrap_or(Exit::Io), error, help));
        }
        if !backup.running {
            let bytes = backup.progress.bytes;
            return Ok((PathBuf::from(made), bytes, backup.sequences, source));
        }
        let total = backup.progress.total_bytes.unwrap_or(0);
        bar.get_or_insert_with(|| Bytes::new("backup", total)).set(backup.progress.bytes);
        std::thread::sleep(LOOK_EVERY);
    }
}
