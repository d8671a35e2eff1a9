//! Prints log, changes, manifest, layers and slots as text, one record per line.

use crate::kept_closed;
use crate::tools::check::read_header;
use crate::tools::logs::{Accepted, open_logs};
use slotcask_format::file_name::ShardFile;
use slotcask_format::flush::FlushHeader;
use slotcask_format::manifest::{ManifestRecordHeader, ManifestState};
use slotcask_format::record::{self, Record};
use slotcask_format::schema::{Ddl, TableKind};
use slotcask_format::slot::{SlotKind, SlotLayout, decode_slot, slot_seed};
use slotcask_format::slot_file::SLOT_FILE_DATA_OFFSET;
use slotcask_io::{AlignedBuf, Env, OpenMode};
use slotcask_log::recovery::{LogVisitor, Opening};
use slotcask_shard::{Error, Result, ShardContext, is_on_shard};
use std::ops::Range;
use std::path::Path;

/// Bytes of records that are read at once; a longer batch is read whole.
const RUN_SIZE: usize = 1 << 20;

/// Formats bytes as hexadecimal digits.
fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn shards(shard: Option<u32>, count: u8) -> Result<Range<u8>> {
    match shard {
        None => Ok(0..count),
        Some(one) if one < u32::from(count) => Ok(one as u8..one as u8 + 1),
        Some(one) => Err(Error::Options {
            option: "shard",
            reason: format!("there is no shard {one}, only {count}"),
        }),
    }
}

/// Runs `dump` on the chosen shards while the store is kept closed.
fn with_shards(
    env: &Env,
    root: &Path,
    shard: Option<u32>,
    dump: impl FnOnce(&ShardContext, Range<u8>) -> Result<()>,
) -> Result<()> {
    kept_closed(env, root, || {
        let (header, _) = read_header(env, root)?;
        let context = ShardContext::to_read(env, root, &header.superblock, &header.history);
        dump(&context, shards(shard, header.superblock.shard_count.get() as u8)?)
    })
}

/// Opens the chosen logs. Their ends depend on the other logs, whose damage is left to `check`.
fn logs(context: &ShardContext, chosen: Range<u8>) -> impl Iterator<Item = (u8, Result<Opening>)> {
    (0..=u8::MAX).zip(open_logs(context).0).filter(move |(number, _)| chosen.contains(number))
}

struct Printer<'a> {
    shard: u8,
    out: &'a mut dyn FnMut(&str),
}

impl LogVisitor for Printer<'_> {
    type Error = Error;

    fn flush(&mut self, path: &Path, header: &FlushHeader) -> Result<()> {
        let segment = path.file_name().unwrap_or_default().to_string_lossy();
        (self.out)(&format!(
            "shard {} {segment} offset {} flush first {} count {} bytes {} epoch {} durable {} manifest {} flags {}",
            self.shard,
            header.offset,
            header.first_sequence,
            header.count,
            header.length,
            header.epoch,
            header.durable_sequence,
            header.manifest_sequence,
            header.flags
        ));
        Ok(())
    }

    fn record(&mut self, record: &Record<'_>) -> Result<()> {
        let slot = if record.slot == u32::MAX { "-".to_owned() } else { record.slot.to_string() };
        let detail = match Ddl::decode(record.value) {
            Ok(ddl) if record.key.is_empty() && !record.value.is_empty() => format!("{ddl:?}"),
            _ => format!("key {} value {}", hex(record.key), hex(record.value)),
        };
        (self.out)(&format!(
            "shard {} record {} epoch {} {:?} table {} slot {slot} flags {} {detail}",
            self.shard, record.sequence, record.epoch, record.kind, record.table, record.flags
        ));
        Ok(())
    }
}

/// Passes the flushes that an opening accepts to `out`: a line for each, followed by a line for each of its records.
///
/// # Errors
/// [`Error::Locked`] at once if the store is open for writing. If the store could not be locked and was written to
/// during the dump, the same error is returned at the end. Other errors if there is no store, or if the log is corrupt;
/// `out` has then received the records before the damage.
pub fn dump_log(
    env: &Env,
    root: &Path,
    shard: Option<u32>,
    out: &mut dyn FnMut(&str),
) -> Result<()> {
    with_shards(env, root, shard, |context, chosen| {
        for (number, opening) in logs(context, chosen) {
            opening?.scan(1, &mut Printer { shard: number, out })?;
        }
        Ok(())
    })
}

/// Passes the changes that a reader of the log would receive to `out`: a line for each run of records, followed by a
/// line for each record. Reads the log and its kept history from sequence `from`, or from the oldest record, up to the
/// last record known to be durable. For a store that was killed, the last flush may be missing.
///
/// # Errors
/// [`Error::Options`] if `from` is older than the oldest record. Also the errors of [`dump_log`].
pub fn dump_changes(
    env: &Env,
    root: &Path,
    shard: Option<u32>,
    from: Option<u64>,
    out: &mut dyn FnMut(&str),
) -> Result<()> {
    with_shards(env, root, shard, |context, chosen| {
        for (number, opening) in logs(context, chosen) {
            let of_log = |error| Error::of_log(error, u32::from(number));
            let (ident, mut opening) = (context.ident(number), opening?);
            opening.scan(u64::MAX, &mut Accepted::default())?;
            let log = opening.reader();
            let mut at = log.cursor(from.unwrap_or_else(|| log.oldest())).map_err(|gone| {
                let reason = format!("shard {number}: {gone}");
                Error::Options { option: "from", reason }
            })?;
            let mut bytes = Vec::new();
            while let Some(run) = log.read_run(&mut at, RUN_SIZE, &mut bytes).map_err(of_log)? {
                out(&format!(
                    "shard {number} run first {} last {} epoch {} time {} end {}",
                    run.first, run.last, run.epoch, run.time_floor_ms, run.end
                ));
                let mut printer = Printer { shard: number, out: &mut *out };
                let mut rest = &bytes[..];
                while !rest.is_empty() {
                    let (record, size) = record::decode(ident.record_seed(), rest)
                        .map_err(|reason| Error::corrupt(&ident.dir, 0, reason.to_string()))?;
                    printer.record(&record)?;
                    rest = &rest[size..];
                }
                bytes.clear();
            }
        }
        Ok(())
    })
}

/// Passes the records of the manifest to `out`, one per line.
///
/// # Errors
/// Returns [`Error::Locked`] in the same cases as [`dump_log`]. Other errors if there is no store, or if the manifest
/// is corrupt.
pub fn dump_manifest(
    env: &Env,
    root: &Path,
    shard: Option<u32>,
    out: &mut dyn FnMut(&str),
) -> Result<()> {
    with_shards(env, root, shard, |context, chosen| {
        for number in chosen {
            let mut listener =
                |header: &ManifestRecordHeader, offset: u64, state: &ManifestState| {
                    out(&format!(
                        "shard {number} offset {offset} record {} {state:?}",
                        header.sequence
                    ));
                };
            Opening::read_with(&context.env, &context.ident(number), &context.log, &mut listener)
                .map_err(|error| Error::of_log(error, u32::from(number)))?;
        }
        Ok(())
    })
}

/// Passes the layers that the manifest lists to `out`: a line for each large table, followed by a line for each of its
/// files. Layer 0 is the oldest. Changes after the sequence `spilled` are only in the log.
///
/// # Errors
/// As [`dump_manifest`].
pub fn dump_layers(
    env: &Env,
    root: &Path,
    shard: Option<u32>,
    out: &mut dyn FnMut(&str),
) -> Result<()> {
    with_shards(env, root, shard, |context, chosen| {
        for number in chosen {
            let opening = Opening::read(&context.env, &context.ident(number), &context.log)
                .map_err(|error| Error::of_log(error, u32::from(number)))?;
            for state in opening.state().large.iter() {
                let head = format!("shard {number} table {}", state.table);
                out(&format!("{head} spilled {} layers {}", state.spilled, state.layers.len()));
                for (at, layer) in state.layers.iter().enumerate() {
                    for file in &layer.files {
                        out(&format!(
                            "{head} layer {at} {} bytes {} rows {} deletes {} marks {} from {} to {}",
                            ShardFile::Layer(file.generation).name(),
                            file.size,
                            file.rows,
                            file.deletes,
                            file.marks,
                            if file.span.start.is_empty() {
                                "-".to_owned()
                            } else {
                                hex(&file.span.start)
                            },
                            file.span.end.as_deref().map_or("-".to_owned(), hex)
                        ));
                    }
                }
            }
        }
        Ok(())
    })
}

/// Passes the slots of a fixed table to `out`, one per line, as they were at the last checkpoint. Skips slots that were
/// never used. Changes since the last checkpoint are only in the log. If the store was closed, the table's records among
/// them follow, as in [`dump_log`].
///
/// # Errors
/// [`Error::TableKind`] for another kind. Returns [`Error::Locked`] in the same cases as [`dump_log`]. Other errors if
/// there is no store or no such table.
pub fn dump_slots(env: &Env, root: &Path, table: &str, out: &mut dyn FnMut(&str)) -> Result<()> {
    with_shards(env, root, None, |context, all| slots(context, all, table, out))
}

fn slots(
    context: &ShardContext,
    all: Range<u8>,
    table: &str,
    out: &mut dyn FnMut(&str),
) -> Result<()> {
    let (mut found, mut newer) = (false, Vec::new());
    for number in all {
        let of_log = |error| Error::of_log(error, u32::from(number));
        let ident = context.ident(number);
        let opening = Opening::read(&context.env, &ident, &context.log).map_err(of_log)?;
        let Some(state) = opening.state().tables.iter().find(|state| state.schema.name == table)
        else {
            continue;
        };
        found = true;
        if state.schema.kind != TableKind::Fixed {
            let (table, found) = (table.to_owned(), state.schema.kind.name());
            return Err(Error::TableKind { table, expected: "fixed", found });
        }
        if !is_on_shard(&state.schema, number) {
            continue;
        }
        newer.extend(opening.state().clean.map(|_| (number, state.table)));
        let layout = SlotLayout::of(&state.schema);
        let seed = slot_seed(context.store, number, state.table);
        let mut print = |slot: u32, bytes: &[u8]| {
            let line = match decode_slot(seed, slot, bytes) {
                Ok((header, SlotKind::Free)) if header.sequence.get() == 0 => return,
                Ok((header, kind)) => format!(
                    "shard {number} slot {slot} {kind:?} sequence {} epoch {} key {} value {}",
                    header.sequence,
                    header.epoch,
                    hex(&bytes[layout.key_offset..][..layout.key_len]),
                    hex(&bytes[layout.value_offset..][..layout.value_len])
                ),
                Err(reason) => format!("shard {number} slot {slot} damaged: {reason}"),
            };
            out(&line);
        };
        if let Some(slots) = &state.slots {
            slots.chunks_exact(layout.slot_size).zip(0..).for_each(|(bytes, at)| print(at, bytes));
            continue;
        }
        let path = ident.dir.join(ShardFile::Slots(state.table).name());
        let file = context.env.disk.open(&path, OpenMode::Read)?;
        let mut page = AlignedBuf::zeroed(layout.page_size);
        for page_number in 0..state.checkpoint.pages {
            let offset = SLOT_FILE_DATA_OFFSET + u64::from(page_number) * layout.page_size as u64;
            file.read_at(offset, &mut page)?;
            let first = page_number * layout.slots_per_page as u32;
            let slots = page.chunks_exact(layout.slot_size).take(layout.slots_per_page);
            slots.zip(first..).for_each(|(bytes, slot)| print(slot, bytes));
        }
    }
    // A closing leaves a short log without a checkpoint.
    for (shard, table) in newer {
        let mut opening = slotcask_shard::open_log(context, shard)?;
        let from = opening.state().redo_sequence;
        opening.scan(from, &mut Newer { table, from, printer: Printer { shard, out } })?;
    }
    if found { Ok(()) } else { Err(Error::NoSuchTable { table: table.to_owned() }) }
}

/// Prints the records of a table from a sequence on.
struct Newer<'a> {
    table: u32,
    from: u64,
    printer: Printer<'a>,
}

impl LogVisitor for Newer<'_> {
    type Error = Error;

    fn record(&mut self, record: &Record<'_>) -> Result<()> {
        let is_newer = record.table == self.table && record.sequence >= self.from;
        if is_newer { self.printer.record(record) } else { Ok(()) }
    }
}
