//! The loop of `load`: read, parse, write in batches, sync, report.

use super::input::Input;
use super::key::KeyFrom;
use super::notes::{Note, Notes};
use super::report::{Report, Stopped};
use super::row::{Encoding, Row, RowParser};
use super::source::{Layout, Next, Place, Source};
use super::target::Target;
use crate::counts::RowCount;
use crate::errors::{Exit, Failure};
use crate::formats::Format;
use crate::load::args::{LoadArgs, When};
use crate::logging::complain;
use crate::marks::{self, COLLECTIONS, Marks};
use crate::opening;
use crate::output::Output;
use crate::signals::Interrupt;
use crate::text::{count, number};
use crate::types::MapTypes;
use indicatif::{ProgressBar, ProgressStyle};
use slotcask::{Durability, Store, WriteOptions};
use std::num::NonZeroU64;
use std::ops::Range;
use std::time::{Duration, Instant};

/// Approximate maximum size of a batch in bytes. It takes precedence over `--batch`.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// Loads the input and prints a report, also after a failure.
pub fn run(args: &LoadArgs, output: &mut Output) -> Result<Exit, Failure> {
    let layout = layout(args)?;
    args.shape.check()?;
    let mut input = Input::open(args.file.as_deref())?;
    input.decode_as(args.encoding);
    // Refuse a file without rows before creating anything. A stream may not have any data yet.
    input.begin(layout.format)?;
    // Options that describe a table allow the creation of the table and of the store.
    let may_create = args.shape.is_given();
    let store = opening::for_loading(&args.at.dir, may_create, output.wait())?;
    marks::check_change(&store, &args.at.table)?;
    let (mut target, mut table_created) = Target::open(args, &store)?;
    let was_empty = target.table().is_none_or(|table| table.row_count().rows == 0);
    let types = MapTypes::of(&store, &args.at.table);
    types.check_pad(args.pad)?;
    let encoding = match (output.is_hex(), args.escaped) {
        (true, _) => Encoding::Hex,
        (false, true) => Encoding::Escaped,
        (false, false) => Encoding::Plain,
    };
    let lengths = target.lengths();
    let key_from = args.key.unwrap_or(KeyFrom::Column(0));
    let parser = RowParser {
        key_from,
        value_column: None,
        delimiter: b'\t',
        encoding,
        lengths,
        pad: args.pad,
    };
    let batch_len = if lengths.exact {
        args.batch.get().min(BATCH_BYTES_MAX / (lengths.key + lengths.value).max(1))
    } else {
        args.batch.get()
    };
    let mut loader = Loader {
        marks: if args.stored { Marks::default() } else { target.marks(&types) },
        target: &mut target,
        types,
        store: &store,
        durability: args.durability.durability(),
        bar: progress(&input),
        source: Source::new(input, layout, parser),
        batch: Vec::new(),
        runs: Vec::new(),
        batch_bytes: 0,
        batch_len: batch_len.max(1),
        acknowledged: 0,
        refused: None,
        has_ttl: false,
        notes: Notes::default(),
    };
    let start = Instant::now();
    let mut ended = loader.load(&Interrupt::install());
    let Loader { bar, source, mut acknowledged, refused, has_ttl, notes, .. } = loader;
    let table_rows = match target.finish() {
        Ok(table) => table.row_count(),
        Err(error) => {
            // This replaces the failure of a line, whose advice says that the earlier rows are kept.
            ended = Err(error.into());
            (acknowledged, table_created) = (0, false);
            RowCount::exact(0)
        }
    };
    let durable = make_durable(&store, (acknowledged, args.durability), &mut ended);
    bar.finish_and_clear();

    let mut notes = notes.all();
    notes.extend(source.notes());
    let fewer = acknowledged.saturating_sub(table_rows.rows);
    if was_empty && !has_ttl && !table_rows.is_estimate && fewer > 0 && ended.is_ok() {
        notes.push(Note {
            what: format!("{} were replaced by later ones with the same key", count(fewer, "row")),
            help: "if the key is in another column, name it with --key or --key-field, and load into an empty table",
        });
    }
    if table_created && table_rows.rows == 0 && ended.is_err() {
        // Drop the new table, because it would refuse a retry with other lengths. If this fails too, report the first
        // failure.
        table_created = store.drop_table(&args.at.table).is_err();
    }
    let (key_column, value_columns) = source.key_and_value().unwrap_or_default();
    let report = Report {
        acknowledged,
        durable,
        bytes: source.input().bytes(),
        elapsed: start.elapsed(),
        durability: args.durability.name(),
        table_rows,
        table_created,
        key_column,
        value_columns,
        notes: notes.iter().map(|note| note.what.clone()).collect(),
        stopped: ended.as_ref().err().map(|failure| Stopped {
            line: refused.unwrap_or(source.place()).line,
            reason: failure.what.clone(),
        }),
    };
    output.result(&report.object(), &report.text())?;
    ended?;
    store.close()?;
    output.finish()?;
    for Note { what, help } in notes {
        complain(&format!("{}: {what}", source.input().name()), help);
    }
    Ok(Exit::Done)
}

/// Determines the format of the rows, and refuses conflicting options.
fn layout(args: &LoadArgs) -> Result<Layout, Failure> {
    let mut format = args.format.of(args.file.as_deref());
    // A delimiter other than a tab implies CSV, unless the extension of the file selects another format.
    let is_said =
        args.format.format.or_else(|| args.file.as_deref().and_then(Format::of)).is_some();
    if args.delimiter.is_some_and(|delimiter| delimiter != b'\t') && !is_said {
        format = Format::Csv;
    }
    args.format.check(format, args.escaped.then_some("--escaped"))?;
    if format == Format::Ndjson && args.key.is_some() {
        return Err(Failure::usage(
            "--key selects lines and columns, but NDJSON has objects",
            "give --key-field NAME, or take whole lines as values: --format tsv --key line",
        ));
    }
    if format == Format::Ndjson && args.delimiter.is_some() {
        return Err(Failure::usage(
            "--delimiter only applies to tsv and csv",
            "leave out --delimiter, or choose --format csv or tsv",
        ));
    }
    if format != Format::Tsv && args.keep_cr {
        return Err(Failure::usage(
            format!("--keep-cr only applies to tsv, not to {}", format.name()),
            "leave out --keep-cr: text in quotes is stored unchanged",
        ));
    }
    Ok(Layout {
        format,
        header: args.format.header || (format != Format::Ndjson && args.names.are_given()),
        delimiter: args.delimiter,
        keeps_returns: args.keep_cr,
        names: args.names.clone(),
        key_is_given: args.key.is_some() || args.names.key.is_some(),
        may_be_json: !is_said
            && !args.format.header
            && !args.escaped
            && !args.keep_cr
            && args.delimiter.is_none()
            && args.key.is_none(),
    })
}

/// Shows progress on a terminal, and nothing elsewhere.
fn progress(input: &Input) -> ProgressBar {
    let (bar, template) = match input.size() {
        Some(size) => {
            (ProgressBar::new(size), "load {bytes} of {total_bytes} {wide_bar} {msg} {eta}")
        }
        None => (ProgressBar::new_spinner(), "load {bytes} {msg} {elapsed}"),
    };
    crate::activity::yield_to(&bar);
    match ProgressStyle::with_template(template) {
        Ok(style) => bar.with_style(style),
        Err(_) => bar,
    }
}

struct Loader<'a> {
    target: &'a mut Target,
    /// The type marks that values must not imitate.
    marks: Marks,
    types: MapTypes,
    store: &'a Store,
    durability: Durability,
    bar: ProgressBar,
    source: Source,
    batch: Vec<(Vec<u8>, Vec<u8>)>,
    /// Parts of the batch that have the same write options, in order.
    runs: Vec<Run>,
    batch_bytes: usize,
    batch_len: usize,
    acknowledged: u64,
    /// The row that the table refused.
    refused: Option<Place>,
    /// A row has a time to live.
    has_ttl: bool,
    notes: Notes,
}

/// Consecutive rows of a batch with the same time to live.
#[derive(Debug, Clone)]
struct Run {
    /// Range of the rows in the batch.
    rows: Range<usize>,
    /// Place of the first row in the input.
    place: Place,
    ttl_ms: Option<NonZeroU64>,
}

impl Loader<'_> {
    /// Loads rows until the end of the input or the first invalid line. All rows before that line are written.
    fn load(&mut self, interrupt: &Interrupt) -> Result<(), Failure> {
        loop {
            if interrupt.is_requested() {
                self.write()?;
                return Err(Failure::new(
                    Exit::Interrupted,
                    format!(
                        "interrupted after {} of {}",
                        self.source.place(),
                        self.source.input().name()
                    ),
                    "run the same load again to complete it",
                ));
            }
            match self.next() {
                Ok(Next::Row(row)) => match self.misfit(&row) {
                    None => self.push(row),
                    Some(reason) => {
                        self.write()?;
                        let place = self.source.place();
                        self.refused = Some(place);
                        return Err(self.source.bad_row(place, &reason));
                    }
                },
                // Write the rows of a slow stream as they arrive, even if the batch is not full.
                Ok(Next::Wait) => {
                    self.write()?;
                    self.source.input().wait(interrupt)?;
                }
                Ok(Next::End) => return self.write(),
                Err(failure) => {
                    self.write()?;
                    return Err(failure);
                }
            }
            if self.batch.len() >= self.batch_len || self.batch_bytes >= BATCH_BYTES_MAX {
                self.write()?;
            }
        }
    }

    /// Returns the next row, with its value as the table will store it.
    fn next(&mut self) -> Result<Next, Failure> {
        let mut next = self.source.next()?;
        if let Next::Row(Row { value, is_stored: false, .. }) = &mut next {
            let len = value.len();
            *value = self.marks.escape(std::mem::take(value));
            if value.len() > len {
                self.notes.note_escaped(self.source.place().line);
            }
        }
        Ok(next)
    }

    /// Returns the reason if the table, or a program with the map's types, would refuse the row.
    fn misfit(&self, row: &Row) -> Option<String> {
        if let Some(kind) = self.target.marks(&self.types).head(&row.value) {
            return Some(format!(
                "the value is only the head of a {kind} in another store: {COLLECTIONS}"
            ));
        }
        match self.target.check_pair(&row.key, &row.value) {
            Ok(()) => self.types.misfit(&row.key, &row.value),
            Err(error) => Some(error.to_string()),
        }
    }

    fn push(&mut self, row: Row) {
        if self.source.is_plain() {
            self.notes.look_at(&row, self.source.place().line);
        }
        let Row { key, value, ttl_ms, .. } = row;
        self.has_ttl |= ttl_ms.is_some();
        let index = self.batch.len();
        self.batch_bytes += key.len() + value.len();
        self.batch.push((key, value));
        match self.runs.last_mut() {
            Some(run) if run.ttl_ms == ttl_ms => run.rows.end = index + 1,
            _ => {
                let place = self.source.place();
                self.runs.push(Run { rows: index..index + 1, place, ttl_ms });
            }
        }
    }

    /// Writes the batch.
    fn write(&mut self) -> Result<(), Failure> {
        let runs = std::mem::take(&mut self.runs);
        // Sync once for the whole batch, not for each time to live.
        let many = runs.len() > 1;
        let durability = if many { Durability::Buffered } else { self.durability };
        let mut written = 0;
        let mut outcome = Ok(());
        for run in &runs {
            outcome = self.write_run(run, durability);
            if outcome.is_err() {
                break;
            }
            written += run.rows.len() as u64;
        }
        if many && self.durability == Durability::Sync {
            let synced = self.store.sync().map_err(Failure::from);
            if synced.is_err() {
                written = 0;
            }
            outcome = outcome.and(synced);
        }
        self.acknowledged += written;
        self.batch.clear();
        self.batch_bytes = 0;
        self.bar.set_position(self.source.input().bytes());
        self.bar.set_message(format!("{} rows", number(self.acknowledged)));
        outcome
    }

    fn write_run(&mut self, run: &Run, durability: Durability) -> Result<(), Failure> {
        let mut options = WriteOptions::new().durability(durability);
        if let Some(ttl_ms) = run.ttl_ms {
            options = options.ttl(Duration::from_millis(ttl_ms.get()));
        }
        self.target.put_many(&self.batch[run.rows.clone()], &options).map_err(|error| {
            let failure = Failure::from(error);
            // The lengths were already checked, so the cause must be an invalid time to live.
            if failure.exit == Exit::Usage && run.ttl_ms.is_some() {
                self.refused = Some(run.place);
                return self.source.bad_row(run.place, &failure.what);
            }
            failure
        })
    }
}

/// Syncs acknowledged rows, also after a failure, and returns the number of durable ones. Keeps the first failure.
fn make_durable(
    store: &Store,
    (acknowledged, when): (u64, When),
    ended: &mut Result<(), Failure>,
) -> u64 {
    match store.sync() {
        Ok(()) => acknowledged,
        Err(error) => {
            if ended.is_ok() {
                *ended = Err(error.into());
            }
            if when == When::Sync { acknowledged } else { 0 }
        }
    }
}
