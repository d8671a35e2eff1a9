//! File formats of `load` and `export`.

use crate::errors::Failure;
use std::path::Path;

/// The format of a file of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// One row per line, with fields separated by tabs
    Tsv,
    /// Fields separated by commas, with quotes where needed (RFC 4180)
    Csv,
    /// One JSON object per line
    Ndjson,
}

impl Format {
    /// Name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tsv => "tsv",
            Self::Csv => "csv",
            Self::Ndjson => "ndjson",
        }
    }

    /// Format according to the name of a file.
    pub fn of(path: &Path) -> Option<Self> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "tsv" => Some(Self::Tsv),
            "csv" => Some(Self::Csv),
            "ndjson" | "jsonl" => Some(Self::Ndjson),
            _ => None,
        }
    }
}

/// Options for the format of a file.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct FormatArgs {
    /// Format of the rows [default: by the extension of FILE (.tsv, .csv, .ndjson, .jsonl), else tsv]
    #[arg(long, value_enum, value_name = "FORMAT")]
    pub format: Option<Format>,
    /// The first line names the columns (tsv, csv)
    #[arg(long)]
    pub header: bool,
}

impl FormatArgs {
    /// Format of a file, or of a stream.
    pub fn of(&self, path: Option<&Path>) -> Format {
        self.format.or_else(|| path.and_then(Format::of)).unwrap_or(Format::Tsv)
    }

    /// Refuses options that the format does not support.
    ///
    /// # Errors
    /// A usage error if NDJSON is given a header, or if `escapes` is set for a format other than TSV. `escapes` names
    /// the option that selects escapes.
    pub fn check(&self, format: Format, escapes: Option<&str>) -> Result<(), Failure> {
        if self.header && format == Format::Ndjson {
            return Err(Failure::usage(
                "NDJSON has no header: every object names its fields",
                "leave out --header, or choose --format csv or tsv",
            ));
        }
        match escapes {
            Some(option) if format != Format::Tsv => Err(Failure::usage(
                format!(
                    "{option} selects the escapes of TSV, which {} does not have",
                    format.name()
                ),
                format!("leave out {option}, or choose --format tsv"),
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ending_says_the_format() {
        let of = |name| Format::of(Path::new(name));
        assert_eq!(of("rows.csv"), Some(Format::Csv));
        assert_eq!(of("dir.csv/rows.TSV"), Some(Format::Tsv));
        assert_eq!(of("rows.jsonl"), Some(Format::Ndjson));
        assert_eq!(of("rows.ndjson"), Some(Format::Ndjson));
        assert_eq!(of("rows.txt"), None);
        assert_eq!(of("csv"), None);
        assert_eq!(of("-"), None);
    }
}
