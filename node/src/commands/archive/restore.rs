//! `restore` from an archive.

use crate::archive::{ArchiveKeyArgs, parse_time};
use crate::counts::RowCount;
use crate::errors::{Exit, Failure};
use crate::keys;
use crate::logging::complain;
use crate::output::Output;
use crate::progress::Bytes;
use crate::signals::Interrupt;
use crate::text::{printable, shell_word};
use serde_json::json;
use slotcask::archive::{LineId, RestoreOptions, Time};
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

/// Time for an interrupted restore to remove its files.
const CLEAN_UP_TIME: Duration = Duration::from_secs(3);

/// The options of `restore` that only archives have.
#[derive(Debug, clap::Args)]
pub struct FromArchive {
    /// Time to restore from an archive, with a zone, or such as "10 minutes ago" [default: the newest]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    at: Option<Time>,
    /// Follow this line of the archive to its end, even where a later writer has replaced it
    #[arg(long, value_name = "LINE")]
    line: Option<LineId>,
    /// Give each key the time to live that it had left at the restored time
    #[arg(long)]
    extend_expiry: bool,
    /// Give the archive to the new store, or to the cluster that it founds. Stop the old server first
    #[arg(long)]
    take_over: bool,
    #[command(flatten)]
    key: ArchiveKeyArgs,
}

impl FromArchive {
    /// Returns whether an option is given that a backup in a directory cannot serve.
    pub const fn is_given(&self) -> bool {
        self.at.is_some() || self.line.is_some() || self.extend_expiry || self.take_over
    }

    /// Restores the archive at `url` into `dir`.
    pub fn run(&self, url: &Path, dir: &Path, output: &mut Output) -> Result<Exit, Failure> {
        let archive = self.key.open(url)?;
        let mut options =
            RestoreOptions::new().extend_expiry(self.extend_expiry).store(keys::options());
        options = options.take_over(self.take_over);
        options = self.at.into_iter().fold(options, RestoreOptions::at);
        options = self.line.into_iter().fold(options, RestoreOptions::line);
        let (shown, place) = (OnceLock::new(), dir.display().to_string());
        let options = options.progress(move |done, total| {
            let (bar, interrupt) =
                shown.get_or_init(|| (Bytes::new("restore", total), watch_signals(place.clone())));
            bar.set(done);
            !interrupt.is_requested()
        });
        let report = super::recent::once_uploaded(|| archive.restore(dir, &options))?;
        drop(options);
        let (name, time) = (dir.display().to_string(), report.time.to_string());
        let mut more = String::new();
        if self.take_over {
            more = format!(" --archive {}", shell_word(archive.url()));
            more += self.key.archive_key_file.as_ref().map_or("", |_| " --archive-key-file FILE");
        }
        let text = format!(
            "{} in {}, as of {time}\nto serve it: slotcask serve {}{}{more}",
            RowCount { rows: report.rows, is_estimate: report.rows_estimated },
            printable(&name),
            shell_word(&name),
            keys::given().map_or("", |_| " --key-file FILE")
        );
        let object = json!({
            "dir": name, "bytes": report.bytes, "rows": report.rows, "epoch": report.epoch, "taken_over": self.take_over,
            "time": time, "base": report.base.to_string(), "rows_estimated": report.rows_estimated,
        });
        output.result(&object, &text)?;
        Ok(Exit::Done)
    }
}

/// Handles signals. Ends the process if the restore does not react in time, because it waits for a request.
fn watch_signals(dir: String) -> Interrupt {
    let interrupt = Interrupt::install();
    let watched = interrupt.clone();
    // Without this thread, a second signal ends the process.
    drop(std::thread::Builder::new().name("restore-signals".to_owned()).spawn(move || {
        while !watched.is_requested() {
            std::thread::sleep(Duration::from_millis(100));
        }
        std::thread::sleep(CLEAN_UP_TIME);
        complain(&format!("interrupted: repeat the restore, or remove {}", printable(&dir)), "");
        std::process::exit(Exit::Interrupted.code().into());
    }));
    interrupt
}
