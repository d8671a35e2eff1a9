//! `export`: writes all rows of a table to a file or standard output.

use crate::errors::{Exit, Failure};
use crate::formats::{Format, FormatArgs};
use crate::logging::complain;
use crate::marks::{Heads, Marks};
use crate::opening::{self, AnyTable, Rows, StoredRow, TableArgs};
use crate::output::Output;
use crate::rows::{Layout, RowFormat, RowWriter, Written};
use crate::signals::Interrupt;
use crate::text::{Style, count};
use serde_json::json;
use std::fs::{File, Permissions};
use std::io::{BufWriter, Error, ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

const EXAMPLES: &str = "\
Formats:
  tsv     One line per row: key, tab, value. Bytes that a line cannot contain are escaped: \\t \\n \\r \\0 \\\\, and \
\\xNN for other control characters and bytes that are not UTF-8. The line `# escapes: ..` before the first \
such row tells `load` to read the escapes. With --raw, nothing is escaped, and a tab or newline in a row \
makes its line ambiguous.
  csv     Key, comma, value. Fields with a comma, quote or line end are in quotes (RFC 4180). All other bytes are \
unchanged, even if they are not UTF-8. With --hex, the fields are hex digits.
  ndjson  One object per line: {\"key\": \"..\", \"value\": \"..\"}. Bytes that are not UTF-8 are hex digits in \
key_hex and value_hex; with --hex, all are. ttl_ms is the remaining time to live in milliseconds. The other \
formats omit it, and the command reports this.

`load` restores exactly the exported bytes, except after --raw. Rows are in no particular order. The export also works \
while a program or server writes to the store, and has the rows of one moment. The file gets its name when it is \
complete and synced. Until then it is hidden, and Ctrl-C removes it. Damaged rows are left out; the exit code is then 3. \
The export of a large table ends at damage instead.

Examples:
  slotcask export db users --unpad > users.tsv
  slotcask export db users --output users.tsv
  slotcask export db users --output users.csv --header --unpad
  slotcask export db pages --format ndjson | slotcask load copy pages --format ndjson --kind cask
  slotcask export db users | slotcask load copy users --kind cask
  slotcask --hex export db users | sort";

/// Arguments of `export`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct ExportArgs {
    #[command(flatten)]
    at: TableArgs,
    /// Write to this new file instead of standard output, which is `-`
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    format: FormatArgs,
    /// Write keys and values without trailing zeros
    #[arg(long)]
    unpad: bool,
    /// Write bytes unchanged, without escapes (tsv)
    #[arg(long, conflicts_with_all = ["json", "hex"])]
    raw: bool,
}

impl ExportArgs {
    /// The file, unless the rows go to standard output.
    fn file(&self) -> Option<&Path> {
        self.output.as_deref().filter(|path| *path != Path::new("-"))
    }
}

/// Writes the rows.
pub fn run(args: &ExportArgs, output: &mut Output) -> Result<Exit, Failure> {
    let format = format(args, output)?;
    let store = opening::for_table(&args.at, false, output.wait())?;
    let table = args.at.open(&store)?;
    let heads = Heads::of(&store, &table)?;
    let format = RowFormat { marks: heads.marks(), ..format };
    let may_skip = !matches!(table, AnyTable::Large(_));
    let mut rows = WholeRows { rows: table.rows(), heads, may_skip, damaged: 0, first: None };
    let written = match args.file() {
        Some(path) => to_file(&mut rows, path, format, output)?,
        None => write_rows(&mut rows, &mut *output, format, None, Failure::stdout)?.0,
    };
    opening::warn_of_leases(&store);
    store.close()?;
    if written.ttl_left_out > 0 {
        output.finish()?;
        complain(
            &format!(
                "{} had a time to live, which tsv and csv cannot express",
                count(written.ttl_left_out, "row")
            ),
            "--format ndjson keeps it",
        );
    }
    rows.check()?;
    Ok(Exit::Done)
}

/// Format of the rows. If `--json` is given and no other format is selected, the output is one JSON array.
fn format(args: &ExportArgs, output: &Output) -> Result<RowFormat, Failure> {
    let path = args.file();
    let layout = match args.format.format.or_else(|| path.and_then(Format::of)) {
        Some(format) if output.is_json() && path.is_none() => {
            return Err(Failure::usage(
                format!("--json prints one array, --format {} does not", format.name()),
                "choose one of them; --format ndjson prints one object a line",
            ));
        }
        Some(format) => Layout::from(format),
        None if output.is_json() => Layout::Array,
        None if path.and_then(Path::extension).is_some_and(|ending| ending == "json") => {
            return Err(Failure::usage(
                "the extension .json may mean one array, or one object per line",
                "give --json for an array, or --format ndjson",
            ));
        }
        None => Layout::Tsv,
    };
    match layout {
        Layout::Array if args.format.header => {
            return Err(Failure::usage("a JSON array has no header", "leave out --header"));
        }
        Layout::Array => {}
        _ => args.format.check(args.format.of(path), args.raw.then_some("--raw"))?,
    }
    let style = if args.raw { Style::Raw } else { output.style() };
    let (header, marks) = (args.format.header, Marks::default());
    Ok(RowFormat {
        layout,
        header,
        style,
        unpad: args.unpad,
        for_load: layout != Layout::Array,
        marks,
    })
}

/// Iterates over the rows of a table, skipping and counting damaged ones.
struct WholeRows {
    rows: Rows,
    heads: Heads,
    /// The rows go on after a damaged one.
    may_skip: bool,
    /// Number of damaged rows, and the error of the first.
    damaged: u64,
    first: Option<Failure>,
}

impl WholeRows {
    /// # Errors
    /// Returns an error if any row was damaged.
    fn check(self) -> Result<(), Failure> {
        let Some(failure) = self.first else { return Ok(()) };
        let what = format!(
            "{} damaged, the others are written: {}",
            count(self.damaged, "row"),
            failure.what
        );
        Err(Failure { what, ..failure })
    }
}

impl Iterator for WholeRows {
    type Item = Result<StoredRow, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let row = match self.rows.next()? {
                Err(error) if !error.is_corruption() || !self.may_skip => {
                    return Some(Err(error.into()));
                }
                row => row.map_err(Failure::from).and_then(|row| self.heads.row(row)),
            };
            match row {
                Err(error) if error.exit == Exit::Corrupt => {
                    self.damaged += 1;
                    self.first.get_or_insert(error);
                }
                row => return Some(row),
            }
        }
    }
}

fn write_rows<W: Write>(
    table: &mut WholeRows,
    out: W,
    format: RowFormat,
    interrupt: Option<&Interrupt>,
    failed: impl Fn(&std::io::Error) -> Failure,
) -> Result<(Written, W), Failure> {
    let mut rows = RowWriter::begin(out, format).map_err(|error| failed(&error))?;
    for row in table {
        if let Some(interrupt) = interrupt {
            interrupt.check("interrupted; no file was written", "run the same export again")?;
        }
        rows.row(&row?).map_err(|error| failed(&error))?;
    }
    rows.end().map_err(|error| failed(&error))
}

fn to_file(
    table: &mut WholeRows,
    path: &Path,
    format: RowFormat,
    output: &mut Output,
) -> Result<Written, Failure> {
    let name = path.display().to_string();
    let failed = |error: &Error| Failure::stream(&name, error);
    let interrupt = Interrupt::install();
    let written = write_new(path, |file| {
        let file = BufWriter::new(file);
        let (written, file) = write_rows(table, file, format, Some(&interrupt), failed)?;
        file.into_inner().map(|_| written).map_err(|error| failed(error.error()))
    })?;
    let text = format!("wrote {} to {name}", count(written.rows, "row"));
    output.result(&json!({ "rows": written.rows, "file": name }), &text)?;
    Ok(written)
}

/// Creates a file, which gets its name only after `fill` has succeeded and its bytes are durable.
///
/// # Errors
/// If the name is taken, and errors of `fill` and of the file.
pub fn write_new<T>(
    path: &Path,
    fill: impl FnOnce(&File) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let failed = |error: &Error| Failure::at(path, error);
    // Refuse an existing file before reading any row.
    if path.symlink_metadata().is_ok() {
        return Err(failed(&ErrorKind::AlreadyExists.into()));
    }
    let dir = match path.parent() {
        Some(dir) if dir != Path::new("") => dir,
        _ => Path::new("."),
    };
    let unfinished = tempfile::Builder::new()
        .prefix(".slotcask-export-")
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(dir)
        .map_err(|error| failed(&error.kind().into()))?;
    let filled = fill(unfinished.as_file())?;
    unfinished.as_file().sync_all().map_err(|error| failed(&error))?;
    name_it(unfinished, path).map_err(|error| failed(&error))?;
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(|error| failed(&error))?;
    Ok(filled)
}

/// Renames the file to `path`, unless that name has been taken meanwhile.
fn name_it(file: NamedTempFile, path: &Path) -> Result<(), Error> {
    let Err(refused) = file.persist_noclobber(path) else { return Ok(()) };
    // exFAT and some network file systems only support renames that replace files.
    if refused.error.kind() == ErrorKind::AlreadyExists || path.symlink_metadata().is_ok() {
        return Err(refused.error);
    }
    refused.file.persist(path).map(drop).map_err(|error| error.error)
}
