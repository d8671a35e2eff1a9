//! `redis import`: its options, its target, and its report.

use super::source::SourceArgs;
use super::{Ours, add_hash_slots, advise_address, hosted};
use crate::commands::cluster;
use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::progress::Stages;
use crate::remote::{Place, Remote, share};
use crate::text::{count, insert_stored, printable};
use crate::{opening, signals};
use serde_json::{Map, Value, json};
use slotcask_directory::Target;
use slotcask_import::{
    Connect, Connection, Error, Existing, ImportError, ImportOptions, Imported, Progress, Report,
    Side, Stage, Unsupported, import_with,
};
use slotcask_redis::{Pattern, Selection};
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;

/// Most unsupported keys in the JSON result, which is built in memory. The text lists all.
const SAMPLE_LEN: usize = 10_000;

/// Bytes of a name that the list shows.
const NAME_SHOWN_MAX: usize = 1024;

/// The advice after a failure of one among several imports, for which `--flush` would remove the keys of the others.
const START_OVER: &str = "a repeated --merge keeps keys that the source has removed meanwhile, so first remove this source's keys, or stop all imports and empty the target";

/// Arguments of `redis import`.
#[derive(Debug, clap::Args)]
pub struct ImportArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    ours: Ours,
    /// Replay the source's later writes. To cut over, stop its clients, and press Ctrl-C
    #[arg(long)]
    follow: bool,
    /// Keep the keys that the target has, except those with the name of an imported one
    #[arg(long, conflicts_with = "flush")]
    merge: bool,
    /// Remove all keys of the target, once the dump is verified
    #[arg(long)]
    flush: bool,
    /// List all unsupported keys and count the others, but write nothing
    #[arg(long)]
    dry_run: bool,
    /// List unsupported keys and leave them out, instead of failing
    #[arg(long)]
    skip_unsupported: bool,
    /// Import only the keys that match this pattern, as for KEYS. May be repeated
    #[arg(long = "match", value_name = "PATTERN")]
    patterns: Vec<OsString>,
    /// Leave out the keys that match this pattern. May be repeated
    #[arg(long, value_name = "PATTERN")]
    skip: Vec<OsString>,
    /// Import only these databases of the source
    #[arg(long = "database", value_name = "N", value_delimiter = ',')]
    databases: Vec<u64>,
    /// Write database FROM of the source to database TO of the target
    #[arg(long, value_name = "FROM=TO", value_delimiter = ',', value_parser = parse_numbers)]
    renumber: Vec<(u64, u64)>,
    /// Import the fields of hashes without their times to live
    #[arg(long)]
    drop_field_expiry: bool,
}

fn parse_numbers(text: &str) -> Result<(u64, u64), &'static str> {
    let numbers =
        text.split_once('=').and_then(|(from, to)| from.parse().ok().zip(to.parse().ok()));
    numbers
        .filter(|(_, to)| *to < 16)
        .ok_or("two databases such as 20=3, of which the second is at most 15")
}

fn selection(patterns: &[OsString]) -> Selection {
    let mut selection = Selection::default();
    selection.patterns = patterns.iter().map(|it| Pattern::new(it.as_bytes())).collect();
    selection
}

impl ImportArgs {
    /// Imports the keys.
    pub fn run(&self, output: &mut Output) -> Result<Exit, Failure> {
        const SERVE: &str = "start `slotcask serve` on the directory, and name its address";
        let (place, mut options, wait) = (self.ours.place()?, self.options()?, output.wait());
        let (is_hosted, is_new) = match &place {
            Place::Dir(dir) => (true, Target::check(&opening::environment(), dir).is_ok()),
            Place::Server(_) => (false, false),
        };
        if self.follow && is_hosted {
            return Err(Failure::usage("--follow needs a running server as its target", SERVE));
        }
        // Only a server knows the limits of a store, and it would write to the directory.
        if self.dry_run && is_hosted && !is_new {
            return Err(Failure::usage(
                "--dry-run needs a running server or a new directory as its target",
                SERVE,
            ));
        }
        let ((origin, warning), mut stages) = (self.source.open(self.follow)?, Stages::new());
        stages.is_strict = self.ours.strict;
        if let Some(warning) = warning {
            stages.notice(&warning);
        }
        match &place {
            Place::Server(address) => {
                if self.ours.group.this_group.is_some() {
                    options.group =
                        self.ours.group.covered(share(address, &self.ours.secret)?.as_ref())?;
                }
                options.members = self.other_members(address);
            }
            Place::Dir(dir) if is_new && dir.to_string_lossy().parse::<u16>().is_ok() => {
                stages.notice("warning: the target is a new directory: name a server as HOST:PORT");
            }
            Place::Dir(_) => {}
        }
        // A closed terminal would otherwise end the import before its times to live take effect.
        if self.follow {
            signals::ignore_hangups();
        }
        let (mut sample, mut printed) = (Vec::new(), Ok(()));
        let list = &mut |key| {
            if printed.is_ok() {
                printed = list(&key, &mut sample, output);
            }
        };
        let import = move |target: Remote| {
            let report = Connection::new(Side::Target, Box::new(target.into_wire()))
                .map_err(ImportError::from)
                .and_then(|it| import_with(origin, it, &options, list, &mut stages));
            // A signal also ends the server inside this process.
            let is_stopped = is_hosted && stages.is_interrupted();
            let warnings = std::mem::take(&mut stages.warnings);
            report.map(|report| (report, warnings)).map_err(|error| {
                let error = if is_stopped { Error::Interrupted.into() } else { error };
                self.explain(&error, stages.stage.filter(|_| !is_new))
            })
        };
        let (report, warnings) = match &place {
            Place::Server(address) => import(Remote::connect(address, &self.ours.secret)?),
            Place::Dir(_) if self.dry_run => {
                let dir = tempfile::tempdir().map_err(|it| super::explain(&it.into(), None))?;
                hosted::with_server(&dir.path().join("db"), &self.ours.table, wait, import)
            }
            Place::Dir(dir) => {
                hosted::with_server(dir, &self.ours.table, wait, import).map_err(advise_address)
            }
        }?;
        printed?;
        self.report(&report, &sample, &warnings, output)
    }

    /// The other members of the target's cluster, if it has one.
    fn other_members(&self, address: &str) -> Vec<Connect> {
        let status = cluster::status(address, &self.ours.secret).unwrap_or_default();
        let members = status["members"].as_array().into_iter().flatten();
        let connect = |member: &Value| -> Option<Connect> {
            let (at, secret) = (member["clients"].as_str()?.to_owned(), self.ours.secret.clone());
            Some(Arc::new(move || match Remote::connect(&at, &secret) {
                Ok(remote) => Ok(Box::new(remote.into_wire())),
                Err(failure) => Err(std::io::Error::other(failure.what)),
            }))
        };
        members.filter(|it| it["address"] != status["address"]).filter_map(connect).collect()
    }

    fn options(&self) -> Result<ImportOptions, Failure> {
        let mut options = ImportOptions::new(match (self.merge, self.flush) {
            (true, _) => Existing::Merge,
            (_, true) => Existing::Flush,
            _ => Existing::Refuse,
        });
        (options.is_dry, options.skips_unsupported) = (self.dry_run, self.skip_unsupported);
        options.drops_field_expiry = self.drop_field_expiry;
        options.databases.clone_from(&self.databases);
        if self.patterns.len() + self.skip.len() + self.databases.len() > 0 {
            let choice = (&self.patterns, &self.skip, &self.databases, &self.renumber);
            options.choice = format!("{choice:?}");
        }
        for (from, to) in &self.renumber {
            if !self.databases.is_empty() && !self.databases.contains(from) {
                return Err(Failure::usage(
                    format!("database {from} is renumbered, but not chosen"),
                    "--database takes the numbers of the source",
                ));
            }
            if options.origins.values().any(|it| it == from)
                || options.origins.insert(*to, *from).is_some()
            {
                return Err(Failure::usage(
                    format!("--renumber {from}={to} repeats a database"),
                    "to join databases, import each of them with --database and --merge",
                ));
            }
        }
        if !self.patterns.is_empty() || !self.skip.is_empty() {
            let (chosen, skipped) =
                (selection(&self.patterns), (!self.skip.is_empty()).then(|| selection(&self.skip)));
            options.names = Some(Box::new(move |name| {
                chosen.has(0, name) && skipped.as_ref().is_none_or(|it| !it.has(0, name))
            }));
        }
        Ok(options)
    }

    fn explain(&self, error: &ImportError, stage: Option<Stage>) -> Failure {
        let exit = match error {
            ImportError::General(error) => super::explain(error, stage).exit,
            ImportError::Damaged { .. } => Exit::Corrupt,
            ImportError::Missing(_, error) => Failure::stream("", error).exit,
            ImportError::Resharded | ImportError::Rebalanced => Exit::Io,
            ImportError::Rival { .. } => Exit::Busy,
            ImportError::Warned => Exit::No,
            _ => Exit::Usage,
        };
        let mut help = error.advice(stage);
        if self.merge && self.follow {
            help = help.replace("--flush starts over", START_OVER);
        }
        Failure::new(exit, error.to_string(), help)
    }

    fn report(
        &self,
        report: &Report,
        sample: &[Value],
        warnings: &[String],
        output: &mut Output,
    ) -> Result<Exit, Failure> {
        let Imported { keys, expired, writes, has_late_writes } = report.imported;
        let (imported, replayed) =
            if self.dry_run { ("would import", "replay") } else { ("imported", "replayed") };
        let mut text = format!("{imported} {}", count(keys, "key"));
        if expired > 0 {
            text += &format!("; {expired} more had expired");
        }
        if self.follow && !self.dry_run || writes > 0 {
            text += &format!(", and {replayed} {}", count(writes, "write"));
        }
        for (label, keys) in [("not chosen", report.excluded), ("unsupported", report.unsupported)]
        {
            if keys > 0 {
                text += &format!("\n{label}: {}", count(keys, "key"));
            }
        }
        let would_fail = self.dry_run && !self.skip_unsupported && report.unsupported > 0;
        if would_fail {
            text += "; the import fails without --skip-unsupported";
        }
        if has_late_writes {
            text += "\nwarning: the source had writes after the cut-over, which the target lacks: stop its clients, and import again";
            text +=
                &if self.merge { format!("; {START_OVER}") } else { " with --flush".to_owned() };
        }
        let mut object = json!({
            "keys": keys, "expired": expired, "writes": writes, "late_writes": has_late_writes, "warnings": warnings,
            "dry_run": self.dry_run, "excluded": report.excluded, "unsupported": report.unsupported, "sample": sample,
            "functions": report.functions, "modules": report.modules,
        });
        add_hash_slots(
            report.share.as_ref().filter(|_| self.ours.group.this_group.is_some()),
            &mut object,
            &mut text,
        );
        output.result(&object, &text)?;
        Ok(if has_late_writes || would_fail { Exit::No } else { Exit::Done })
    }
}

/// Prints an unsupported key at once, or keeps it for the JSON result.
fn list(key: &Unsupported, sample: &mut Vec<Value>, output: &mut Output) -> Result<(), Failure> {
    let (name, style) = (&key.name[..key.name.len().min(NAME_SHOWN_MAX)], output.style());
    if !output.is_json() {
        output.line(&format!(
            "{}\t{}\t{}",
            key.database,
            style.text(name),
            printable(&key.reason)
        ))?;
        return output.finish();
    }
    if sample.len() < SAMPLE_LEN {
        let mut object = Map::new();
        object.insert("database".into(), key.database.into());
        insert_stored(&mut object, "key", name, style);
        object.insert("reason".into(), key.reason.as_str().into());
        sample.push(object.into());
    }
    Ok(())
}
