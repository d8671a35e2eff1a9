//! `redis export`: writes a verified dump to a new file, or to standard output.

use super::scratch::Scratch;
use super::{Ours, add_hash_slots, advise_address, expect_no_move, explain};
use crate::commands::export::write_new;
use crate::errors::{Exit, Failure};
use crate::opening;
use crate::output::Output;
use crate::progress::Stages;
use crate::remote::{Place, Remote, share};
use crate::text::count;
use serde_json::json;
use slotcask_format::feature::Feature;
use slotcask_import::{Connection, Contents, Dump, Error, Progress, Share, Side};
use slotcask_rdb::{Dialect, Version};
use slotcask_redis::{Export, Keyspace};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Arguments of `redis export`.
#[derive(Debug, clap::Args)]
pub struct ExportArgs {
    #[command(flatten)]
    ours: Ours,
    /// The new file, or `-` for standard output
    file: PathBuf,
    /// 11 for Redis 7.2 and later, and for Valkey; 10 for Redis 7.0; 9 for Redis 5 and 6. If fields of hashes expire, 11 becomes 12, for Redis 7.4; choose 80 for Valkey 9
    #[arg(long, value_name = "N", default_value = "11", value_parser = parse_version)]
    rdb_version: (Version, Option<Dialect>),
}

fn parse_version(text: &str) -> Result<(Version, Option<Dialect>), &'static str> {
    let number = text.parse().unwrap_or(0);
    let timed = Dialect::of(number).map(|dialect| (Version::V11, Some(dialect)));
    Version::of(number).map(|version| (version, None)).or(timed).ok_or("9, 10, 11, 12 or 80")
}

impl ExportArgs {
    /// Writes the dump.
    pub fn run(&self, output: &mut Output) -> Result<Exit, Failure> {
        let (place, mut stages, wait) = (self.ours.place()?, Stages::new(), output.wait());
        stages.is_strict = self.ours.strict;
        if self.file == Path::new("-") {
            if output.is_json() {
                return Err(Failure::usage("standard output has the dump", "leave out --json"));
            }
            let failed = |error| explain(&Error::File(error), None);
            let mut file = Scratch::new().map_err(failed)?;
            self.write(place, wait, &mut file, &mut stages)?;
            file.flush().map_err(failed)?;
            verify(&file, &mut stages)?;
            drop(stages);
            let copied = std::io::copy(&mut file.pass().map_err(failed)?.0, output);
            return copied.map(|_| Exit::Done).map_err(|error| Failure::stdout(&error));
        }
        let (covered, contents) = write_new(&self.file, |mut file| {
            Ok((self.write(place, wait, &mut file, &mut stages)?, verify(file, &mut stages)?))
        })?;
        let warnings = std::mem::take(&mut stages.warnings);
        drop(stages);
        let (keys, name) = (contents.keys, self.file.display().to_string());
        let mut object =
            json!({ "keys": keys, "bytes": contents.size, "file": name, "warnings": warnings });
        let mut text = format!("wrote {} to {name}", count(keys, "key"));
        add_hash_slots(covered.as_ref(), &mut object, &mut text);
        output.result(&object, &text)?;
        Ok(Exit::Done)
    }

    /// Returns the hash slots that `--this-group` has covered.
    fn write(
        &self,
        place: Place,
        wait: Duration,
        file: &mut dyn Write,
        stages: &mut Stages,
    ) -> Result<Option<Share>, Failure> {
        let (ours, (version, dialect)) = (&self.ours, self.rdb_version);
        match place {
            Place::Server(address) => {
                let share = share(&address, &ours.secret)?;
                let covered = ours.group.covered(share.as_ref())?;
                let doubted = share.iter().filter(|it| covered.is_none() || !it.is_partial());
                doubted.flat_map(|it| &it.warning).for_each(|text| stages.notice(text));
                let wire = Box::new(Remote::connect(&address, &ours.secret)?.into_wire());
                Connection::new(Side::Source, wire)
                    .and_then(|it| match dialect {
                        None => slotcask_import::export(it, file, version, stages),
                        Some(dialect) => slotcask_import::export_in(it, file, dialect, stages),
                    })
                    .map_err(|error| explain(&error, None))?;
                expect_no_move(covered.as_ref(), &address, &ours.secret).map(|()| covered)
            }
            Place::Dir(dir) => {
                let store = opening::for_reading(&dir, wait).map_err(advise_address)?;
                if ours.group.this_group.is_none() && store.requires(&Feature::HASH_SLOTS) {
                    stages.notice("warning: the store is a copy of one group: export each group, with --this-group");
                }
                crate::unfinished::refuse_family(&store, &ours.table)?;
                let table = store.open_cask(&ours.table)?;
                let export = Export::begin(&Keyspace::new(store, table))?;
                slotcask_import::save(file, stages, |it| {
                    export.dialect(dialect.unwrap_or_default()).write(it, version)
                })
                .map(|()| None)
                .map_err(|error| explain(&error, None))
            }
        }
    }
}

fn verify(dump: &dyn Dump, stages: &mut Stages) -> Result<Contents, Failure> {
    let contents = slotcask_import::verify(dump, stages).map_err(|error| explain(&error, None))?;
    if stages.objects() {
        let help = "remove its cause, or accept it: one group with --this-group, or anything without --strict";
        return Err(Failure::new(Exit::No, "the export has a warning, and wrote no dump", help));
    }
    Ok(contents)
}
