//! `redis copy`: exports chosen keys of a closed store to a temporary dump, and adds them to a running server.

use super::scratch::Scratch;
use super::{GroupArgs, add_hash_slots, expect_no_move};
use crate::errors::{Exit, Failure};
use crate::opening;
use crate::output::Output;
use crate::progress::{Bytes, Stages};
use crate::remote::{Place, Remote, SecretArgs, share};
use crate::text::{argument, count, insert_stored, number, shown};
use serde_json::{Map, json};
use slotcask::Store;
use slotcask_groups::HashSlots;
use slotcask_import::{Connection, Copied, CopyOptions, Error, OTHER_GROUP, Share, Side, Stage};
use slotcask_rdb::Version;
use slotcask_redis::{Export, Keyspace, Pattern, Selection};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;

const EXAMPLES: &str = "\
Each key arrives whole, in its own database, with its expiry time. After an interruption, run the command again. It \
copies neither users, nor etcd's keys, nor other tables. It exits with 1 if it finds no key, or lacks a named one.

Examples:
  slotcask redis copy restored 127.0.0.1:6379 --match 'user:*' --dry-run
  slotcask redis copy restored 127.0.0.1:6379 cart:17 cart:18 --replace
  slotcask redis copy restored 127.0.0.1:6379 --match '*' --database 3";

/// The permissions of a copy. The server takes `limits`, in the request for its limits, for a key.
const PERMISSIONS: &str = "a user needs access to the copied keys, and `ACL SETUSER NAME ~limits ~slotcask-import:* \
+command|info +info +time +ping +select +exists +restore +slotcask.extend +pexpireat +persist +rename +renamenx +del \
+hdel +multi +exec +cluster|nodes`";

/// Arguments of `redis copy`.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("With --user, {PERMISSIONS}.\n\n{EXAMPLES}"))]
pub struct CopyArgs {
    /// Directory of a restored store or a backup, which no server has open
    #[arg(value_name = "DIR")]
    from: OsString,
    /// Address of the leader, or of any member of a cluster
    #[arg(value_name = "HOST:PORT")]
    to: OsString,
    /// Names of the keys to copy
    #[arg(value_name = "KEY")]
    names: Vec<OsString>,
    /// Copy the keys that match this pattern, as for KEYS. May be repeated
    #[arg(long = "match", value_name = "PATTERN")]
    patterns: Vec<OsString>,
    /// Look only in these databases
    #[arg(long = "database", value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(u64).range(..16))]
    databases: Vec<u64>,
    /// Replace the keys that the server has, instead of keeping them
    #[arg(long)]
    replace: bool,
    /// Count the keys and name the first ones, but write nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    group: GroupArgs,
    /// The table of database 0 in DIR, as for `serve`
    #[arg(long, value_name = "NAME", default_value = "keys")]
    table: String,
    #[command(flatten)]
    secret: SecretArgs,
}

/// The names of keys.
type Names = BTreeSet<Vec<u8>>;

impl CopyArgs {
    /// Copies the keys.
    pub fn run(&self, output: &mut Output) -> Result<Exit, Failure> {
        let selection = self.selection(output.is_hex())?;
        let Place::Dir(dir) = Place::of(&self.from) else {
            let help = "name the directory first, and HOST:PORT second; stop a server that has the directory open";
            return Err(Failure::usage(
                "keys are copied from a closed store to a running server",
                help,
            ));
        };
        let Place::Server(address) = Place::of(&self.to) else {
            // The argument is not shown, because a URL may have a password.
            let help = "give HOST:PORT of a running server without redis://, such as 127.0.0.1:6379, or its Unix socket";
            return Err(Failure::usage("the second argument is not an address", help));
        };
        if crate::archive::is_archive(&dir) {
            let help = "make a store with `slotcask restore URL DIR --at TIME`, and copy from DIR";
            return Err(Failure::usage("the source is an archive", help));
        }
        // A wrong address or secret should show before a long export.
        Remote::connect(&address, &self.secret)?;
        let share = share(&address, &self.secret)?;
        let owned = self.group.covered(share.as_ref())?;
        let store = opening::for_reading(&dir, output.wait())?;
        crate::unfinished::refuse_family(&store, &self.table)?;
        let other_tables = self.other_tables(&store)?;
        let owned = owned.as_ref();
        let (file, missing, excluded) =
            self.export(store, &selection, owned.map(|it| &it.hash_slots))?;

        let wire = Box::new(Remote::connect(&address, &self.secret)?.into_wire());
        let (mut stages, mut options) = (Stages::new(), CopyOptions::default());
        (options.replaces, options.is_dry) = (self.replace, self.dry_run);
        let copied = Connection::new(Side::Target, wire)
            .and_then(|target| slotcask_import::copy(&file, target, options, &mut stages))
            .map_err(|error| explain(&error, stages.stage))?;
        let warnings = std::mem::take(&mut stages.warnings);
        drop(stages);
        expect_no_move(share.as_ref(), &address, &self.secret)?;
        self.report(&copied, &missing, (owned, excluded), &other_tables, &warnings, output)
    }

    fn selection(&self, is_hex: bool) -> Result<Selection, Failure> {
        // An empty variable of a shell must not bring back all keys that were ever deleted.
        if self.names.is_empty() && self.patterns.is_empty() {
            let help = "give names or --match PATTERN; --match '*' chooses all keys";
            return Err(Failure::usage("no keys are chosen", help));
        }
        let mut selection = Selection::default();
        let names: Result<_, _> = self.names.iter().map(|name| argument(name, is_hex)).collect();
        selection.names =
            names.map_err(|it| Failure::usage(it, "with --hex, names are hex digits"))?;
        selection.patterns = self.patterns.iter().map(|it| Pattern::new(it.as_bytes())).collect();
        selection.databases.clone_from(&self.databases);
        Ok(selection)
    }

    /// The tables with rows that do not belong to the served keys.
    fn other_tables(&self, store: &Store) -> Result<Vec<String>, Failure> {
        let own = format!("{}.", self.table);
        let names = store.tables()?.into_iter().filter(|it| it.len > 0).map(|it| it.name);
        Ok(names.filter(|name| *name != self.table && !name.starts_with(&own)).collect())
    }

    /// Returns a dump of the chosen keys, the names that it lacks, and the number of chosen keys of other groups.
    fn export(
        &self,
        store: Store,
        selection: &Selection,
        owned: Option<&HashSlots>,
    ) -> Result<(Scratch, Names, u64), Failure> {
        let table = store.open_cask(&self.table)?;
        let (bar, mut done, mut missing) = (Bytes::counting("reading"), 0, selection.names.clone());
        missing.retain(|name| owned.is_none_or(|it| it.has_key(name)));
        let export = Export::begin(&Keyspace::new(store, table))?.only(owned.cloned());
        // The export reads only chosen databases.
        let (database, mut excluded) = (self.databases.first().copied().unwrap_or(0), 0);
        let failed = |error| explain(&Error::File(error), None);
        let mut file = Scratch::new().map_err(failed)?;
        let written = export.write_some(&mut file, Version::V11, selection, |name, size| {
            missing.remove(name);
            let is_foreign = owned.is_some_and(|it| !it.has_key(name));
            excluded += u64::from(is_foreign && selection.has(database, name));
            done += size as u64;
            bar.set(done);
        });
        written.map_err(|error| {
            error.downcast::<slotcask::Error>().map_or_else(failed, Failure::from)
        })?;
        file.flush().map_err(failed)?;
        Ok((file, missing, excluded))
    }

    fn report(
        &self,
        copied: &Copied,
        missing: &Names,
        (owned, excluded): (Option<&Share>, u64),
        other_tables: &[String],
        warnings: &[String],
        output: &mut Output,
    ) -> Result<Exit, Failure> {
        let (&Copied { keys, replaced, kept, expired, .. }, style) = (copied, output.style());
        let (mut lines, mut sample) = (Vec::new(), Vec::new());
        for key in copied.sample.iter().filter(|_| self.dry_run) {
            lines.push(format!("database {}: {}", key.database, style.text(&key.name)));
            let mut object = Map::from_iter([("database".to_owned(), key.database.into())]);
            insert_stored(&mut object, "key", &key.name, style);
            sample.push(object);
        }
        if self.dry_run && keys > sample.len() as u64 {
            lines.push(format!("and {} more", number(keys - sample.len() as u64)));
        }
        let (copy, keep) =
            if self.dry_run { ("would copy", "would keep") } else { ("copied", "kept") };
        lines.push(match replaced {
            0 => format!("{copy} {}", count(keys, "key")),
            _ => format!("{copy} {}, replacing {}", count(keys, "key"), number(replaced)),
        });
        if kept > 0 {
            lines.push(format!(
                "{keep} {} that the server has; --replace overwrites such keys",
                count(kept, "key")
            ));
        }
        if expired > 0 {
            lines.push(format!("{} expired by the server's clock", count(expired, "key")));
        }
        if excluded > 0 {
            lines.push(format!("left out {} of other groups", count(excluded, "key")));
        }
        let missing = Vec::from_iter(missing.iter().map(|name| style.text(name)));
        lines.extend(missing.iter().map(|name| format!("not found: {name}")));
        let lacks_keys = !missing.is_empty() || keys + kept + expired + excluded == 0;
        if lacks_keys {
            lines.push("the store lacks chosen keys: patterns need --match, and keys that have expired since need `slotcask restore --extend-expiry`".to_owned());
        }
        if !other_tables.is_empty() {
            let names = Vec::from_iter(other_tables.iter().map(|name| shown(name)));
            lines.push(format!("other tables are not copied: {}", names.join(", ")));
        }
        let mut object = json!({
            "keys": keys, "replaced": replaced, "kept": kept, "expired": expired, "missing": missing,
            "sample": sample, "other_tables": other_tables, "warnings": warnings, "dry_run": self.dry_run,
            "excluded": excluded,
        });
        let mut text = lines.join("\n");
        add_hash_slots(owned, &mut object, &mut text);
        output.result(&object, &text)?;
        Ok(if lacks_keys { Exit::No } else { Exit::Done })
    }
}

/// Replaces the advice that suits only an import. Above all, it must not suggest a flush of a server in use.
fn explain(error: &Error, stage: Option<Stage>) -> Failure {
    let mut failure = super::explain(error, None);
    let advice = match error {
        Error::Refused { answer, .. } if answer.starts_with("NOPERM") => {
            failure.exit = Exit::Usage;
            PERMISSIONS
        }
        Error::Limit { .. } | Error::Unsplit { .. } => "leave out this key",
        Error::Unable { reason, .. } if reason != OTHER_GROUP => {
            "change this at the server, or leave out this key"
        }
        Error::Foreign(_) => "name the address at which a slotcask server answers Redis clients",
        _ => &failure.help,
    };
    let state = match stage {
        Some(Stage::Load) => {
            "The keys that have arrived are whole, and another run copies the rest"
        }
        _ => "Nothing was copied",
    };
    Failure { help: format!("{advice}. {state}"), ..failure }
}
