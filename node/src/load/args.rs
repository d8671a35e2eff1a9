//! Arguments of `slotcask load`.

use crate::formats::FormatArgs;
use crate::load::{KeyFrom, Names, parse_delimiter, parse_encoding};
use crate::opening::TableArgs;
use crate::shape::ShapeArgs;
use slotcask::Durability;
use std::num::NonZeroUsize;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Formats:
  tsv     Every line is a row of unchanged bytes. Escapes are read with --escaped, and after the line `# escapes: ..` \
that export writes. With --hex, fields are hex digits. Windows line ends are accepted; with --keep-cr, the \
carriage return is data.
  csv     Every record is a row. Fields are separated by commas or by --delimiter, and are in quotes if they contain a \
comma, a quote (written twice) or a line end (RFC 4180). Fields are unchanged bytes, or hex digits with \
--hex. Empty lines are skipped.
  ndjson  Every line, or every element of a JSON array, is an object with key and value, or with key_hex and \
value_hex as hex digits; --hex accepts only the latter. Strings are taken as their text, and other values as written. The optional ttl_ms is the time to live in \
milliseconds (cask and large tables, and fixed tables with --expiry). Other fields are refused, unless --key-field or \
--value-field selects the fields to use.

Byte order marks are removed. UTF-16 is converted automatically, and other encodings with --encoding. Compressed \
files, spreadsheets and other files without rows are refused, with a command that converts them. A file with an \
unknown extension that begins like JSON is read as JSON. Empty lines are skipped, except in tsv if the whole line is \
the value. A first line such as sep=; sets the delimiter. If the lines of a CSV file have no commas, semicolons, tabs \
or bars are detected as the delimiter.

--key selects the key in tsv and csv:
  1, 2, ...    this column; the rest is the value: in tsv with its tabs, in csv the only remaining field, or several \
as CSV
  line         the number of the row in decimal digits, with leading zeros
  line-binary  the number of the row in big endian
  hash         XXH3-128 of the value as it is in the file, 16 bytes truncated to the length of a key
  hash-hex     the same hash as hex digits
In a cask or large table, numbers have 12 digits or 8 bytes, and hashes 16 bytes or 32 digits. Unless the key is a column, the \
value is the whole line (in csv the only field, or several as CSV). A header is not counted as a row. --key-field and \
--value-field select columns of the header, or fields of ndjson objects.

A load replaces existing values, so an interrupted load can simply be repeated. All rows are durable when the command \
ends. During the load, they become durable with every batch (--durability sync), or within the flush interval of the \
store (buffered, the default). Rows of a slow stream are written as they arrive. An invalid line ends the load with \
exit code 2, after the rows before it were written and synced. Ctrl-C ends it in the same way with 130. The last line \
of output has the number of durable rows, also after a failure.

A new large table (--kind large) appears only when the load ends, so a kill or a full disk leaves no rows. Rows whose \
keys ascend are written once, straight to its files. From the first other key on, the rows go through the log, and the \
store sorts them on disk. All rows take that way with --durability sync, or if the table exists.

Examples:
  slotcask load db users rows.tsv --pad
  slotcask load db users rows.tsv --pad --key-len 16 --value-len 100
  slotcask load db cities cities.csv --header --key 2 --pad
  slotcask load db prices prices.csv --delimiter ';'
  slotcask load db people people.csv --key-field email --value-field name
  slotcask load db pages pages.ndjson --kind cask
  slotcask load db clicks clicks.tsv --kind large
  slotcask load db people people.json --key-field id
  zcat access.log.gz | slotcask load db lines --key line --pad
  slotcask export db users | slotcask load copy users --kind cask
  slotcask export db users --format csv | slotcask load copy users --format csv --kind cask";

/// Arguments of `load`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct LoadArgs {
    #[command(flatten)]
    pub at: TableArgs,
    /// File to read [default: standard input, also for -]
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub format: FormatArgs,
    /// Source of the key: COLUMN, line, line-binary, hash or hash-hex (tsv, csv) [default: 1]
    #[arg(long, value_name = "FROM", value_parser = KeyFrom::parse)]
    pub key: Option<KeyFrom>,
    #[command(flatten)]
    pub names: Names,
    /// Delimiter of the fields: one character, or tab (tsv, csv) [default: detected from the first lines]
    #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter)]
    pub delimiter: Option<u8>,
    /// Encoding of the text, such as windows-1252; stored as UTF-8 [default: by the byte order mark, else bytes are
    /// stored unchanged]
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    pub encoding: Option<&'static encoding_rs::Encoding>,
    /// Treat a carriage return at the end of a line as data, not as part of a Windows line end (tsv)
    #[arg(long)]
    pub keep_cr: bool,
    /// Fill shorter keys and values with zeros; longer ones are refused
    #[arg(long)]
    pub pad: bool,
    /// Read the escapes \t \n \r \0 \\ \xNN from the first line on (tsv); not needed for files from export
    #[arg(long, conflicts_with = "hex")]
    pub escaped: bool,
    /// Store values unchanged even if they begin with the server's type mark; for lists in exports of earlier releases
    #[arg(long)]
    pub stored: bool,
    /// Durability of the rows
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = When::Buffered)]
    pub durability: When,
    /// Rows per batch
    #[arg(long, value_name = "N", default_value = "1024")]
    pub batch: NonZeroUsize,
    /// Options of the table, if it must be created
    #[command(flatten)]
    pub shape: ShapeArgs,
}

/// Durability of loaded rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum When {
    /// Each batch is durable before the next one
    Sync,
    /// All rows are made durable at the end
    Buffered,
}

impl When {
    /// The durability in the library.
    pub const fn durability(self) -> Durability {
        match self {
            Self::Sync => Durability::Sync,
            Self::Buffered => Durability::Buffered,
        }
    }

    /// Name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sync => "sync",
            Self::Buffered => "buffered",
        }
    }
}
