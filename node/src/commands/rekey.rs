//! `rekey`: rotates the key of an encrypted directory.

use crate::errors::{Exit, Failure};
use crate::keys;
use crate::opening::patiently;
use crate::output::Output;
use crate::text::{count, printable};
use serde_json::json;
use slotcask::Error;
use slotcask_io::IoErrorKind;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Makes the first key of --key-file, or of --new-key-file, the only one that DIR needs. DIR is a store, backup, follower \
or member that no process has open. Only the headers of its files change, so the time does not depend on the number of \
rows. If it is interrupted, run it again. It also repairs damaged copies of headers.

Backups outside DIR keep their key. If a key has leaked, encrypt all rows anew: `slotcask backup DIR TO --new-key-file FILE`.

Examples:
  openssl rand -hex 32 > new.key
  slotcask rekey db --key-file old.key --new-key-file new.key
  slotcask serve db --key-file new.key";

/// Arguments of `rekey`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct RekeyArgs {
    /// Directory of the store, backup, follower or member
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// File with the new key [default: the first line of --key-file]
    #[arg(long, value_name = "FILE")]
    new_key_file: Option<PathBuf>,
}

/// Rotates the key.
pub fn run(args: &RekeyArgs, output: &mut Output) -> Result<Exit, Failure> {
    let Some(present) = keys::given() else {
        let help = "give it with --key-file; a plain store is encrypted by `slotcask backup DIR TO --new-key-file FILE`";
        return Err(Failure::usage("a rotation needs the present key", help));
    };
    let new = args.new_key_file.as_deref().map(keys::read).transpose()?;
    let keys = new.map_or_else(|| present.clone(), |new| new.or(present));
    let report = patiently(output.wait(), || slotcask::tools::rekey(&args.dir, &keys));
    let report = report.map_err(|error| match &error {
        Error::Io(cause) if cause.kind == IoErrorKind::NotFound => {
            Failure::usage(cause.to_string(), "keep the old key, and then run this again")
        }
        // The usual advice is to work on a copy, which would leave the old key in use.
        Error::Locked { .. } => {
            Failure { help: "stop the process that has it open".to_owned(), ..error.into() }
        }
        _ => error.into(),
    })?;
    let skipped: Vec<_> = report.skipped.iter().map(|path| path.display().to_string()).collect();
    let object =
        json!({ "rewrapped": report.rewrapped, "unchanged": report.unchanged, "skipped": skipped });
    let mut text =
        format!("{} rewrapped, {} unchanged", count(report.rewrapped, "file"), report.unchanged);
    for path in &skipped {
        text += &format!(
            "\nskipped {}: its key is damaged, or it is not a file of slotcask",
            printable(path)
        );
    }
    output.result(&object, &text)?;
    Ok(if skipped.is_empty() { Exit::Done } else { Exit::No })
}
