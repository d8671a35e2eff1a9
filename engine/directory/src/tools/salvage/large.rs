//! Salvages large tables. It repeats their changes from the oldest layer to the end of the log, so
//! that the new store decides which row of a key counts. Memory holds one layer file at a time.

use super::frames::Finder;
use super::out::Out;
use super::{Opened, Salvage, Tables};
use crate::tools::check::Finding;
use crate::tools::layers::{damage_in, read_file};
use slotcask_format::record::{Record, RecordKind};
use slotcask_format::schema::TableKind;
use slotcask_large::{Home, Layers, Piece, Row};
use slotcask_shard::{Result, row_of, span_of};
use std::collections::BTreeMap;

impl Salvage {
    /// Passes the changes of the large tables in `catalogue` to `take` in encoded pieces, oldest
    /// first. It must follow [`Salvage::give`], which creates the tables. Returns further damage.
    ///
    /// # Errors
    /// Errors of `take`, and lack of memory.
    pub fn give_large(
        &self,
        catalogue: &Tables,
        take: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<Vec<Finding>> {
        let seed = self.context.ident(self.number).record_seed();
        let mut out = Out::new(seed, self.context.history.last(), take);
        let home = self.context.large_home(self.number);
        let (mut given, mut findings) = (BTreeMap::new(), Vec::new());
        for (table, schema) in catalogue.tables.iter().filter(|(_, it)| it.kind == TableKind::Large)
        {
            let cleared = self.tables.get(table).map_or(0, |state| state.clear_sequence);
            // The manifest may still list the layers from before a clear.
            let listed =
                self.manifest.large.iter().find(|it| it.table == *table && it.spilled >= cleared);
            let layers = listed.map(|state| Layers::of(&home, state)).unwrap_or_default();
            for (at, layer) in layers.filled().enumerate() {
                for piece in &layer.pieces {
                    findings.extend(give_file(
                        &home,
                        (*table, &schema.name, piece),
                        at == 0,
                        &mut out,
                    )?);
                }
            }
            given.insert(*table, (layers.spilled.max(cleared), schema.name.clone()));
        }
        let has_tables = !given.is_empty();
        for opened in self.files.iter().filter(|opened| opened.is_log && has_tables) {
            let (given, out, findings) = (&mut given, &mut out, &mut findings);
            let mut finder = Unspilled { found: self, opened, given, out, findings };
            self.frames(opened, &*opened.file).walk(&mut finder)?;
        }
        out.give()?;
        Ok(findings)
    }
}

/// Passes on the range marks of a file and then its rows, which are newer. Returns the damage.
fn give_file(
    home: &Home,
    (table, name, piece): (u32, &str, &Piece),
    is_oldest: bool,
    out: &mut Out<'_>,
) -> Result<Vec<Finding>> {
    let mut lacks_marks = false;
    if piece.state.marks > 0 && !is_oldest {
        let marks = read_file(home, (name, piece), &mut |_| Ok(()))?.marks;
        lacks_marks = marks.is_none();
        marks.iter().flatten().try_for_each(|span| out.large_range(table, span))?;
    }
    let mut give = |row: Row<'_>| match row.value {
        None if is_oldest => Ok(()),
        _ => out.large_row(table, &row),
    };
    let mut findings = read_file(home, (name, piece), &mut give)?.findings;
    let rows_end = u64::from(piece.state.index_offset);
    for finding in &mut findings {
        finding.reason += match (finding.at < rows_end, is_oldest) {
            (true, true) => "; its rows are lost",
            (true, false) => "; its rows are lost, and older values or deleted keys may be back",
            (false, _) => "",
        };
    }
    if let Some(first) = findings.first_mut().filter(|_| lacks_marks) {
        first.reason += "; the rows of deleted ranges may be back";
    }
    Ok(findings)
}

/// Passes on the records of large tables that only the log has.
struct Unspilled<'a, 'o> {
    found: &'a Salvage,
    opened: &'a Opened,
    /// By table id: the last sequence that the salvage has copied, and the table's name.
    given: &'a mut BTreeMap<u32, (u64, String)>,
    out: &'a mut Out<'o>,
    findings: &'a mut Vec<Finding>,
}

impl Finder for Unspilled<'_, '_> {
    fn record(&mut self, record: &Record<'_>, offset: u64) -> Result<bool> {
        let Record { sequence, epoch, table, .. } = *record;
        if sequence >= self.opened.limit || !self.found.holds(epoch, sequence) {
            return Ok(false);
        }
        let Some((given, name)) = self.given.get_mut(&table).filter(|it| it.0 < sequence) else {
            return Ok(true);
        };
        *given = sequence;
        let passed = match record.kind {
            RecordKind::Put | RecordKind::Delete | RecordKind::Expire => row_of(record)
                .map(|row| self.out.large_row(table, &row))
                .map_err(|reason| reason.to_string()),
            RecordKind::RangeDelete => span_of(record)
                .map(|span| self.out.large_range(table, &span))
                .map_err(|reason| reason.to_string()),
            RecordKind::Load => {
                Err("the manifest lacks the files of this bulk load; their rows are lost"
                    .to_owned())
            }
            _ => return Ok(true),
        };
        match passed {
            Ok(passed) => passed?,
            Err(reason) => {
                self.findings.push(damage_in(name, (&self.opened.path, offset), &reason))
            }
        }
        Ok(true)
    }

    /// The first pass has reported it.
    fn damage(&mut self, _offset: u64, _reason: &str) {}
}
