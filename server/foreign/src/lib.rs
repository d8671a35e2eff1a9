//! Detects encodings and binary files by their first bytes. The submodules recognize other input that is meant for
//! another product: its files and directories, its options, and URLs.

#![forbid(unsafe_code)]

pub mod database;
pub mod options;
pub mod url;

use slotcask_net::shell_word;

/// Byte order mark of UTF-8.
pub const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// Maximum number of bytes that [`start_of`] examines, for the first file name in a ZIP file and the signature of a tar
/// file.
pub const SIGNATURE_LEN_MAX: usize = 512;

/// Kind of a file by its first bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// No known signature, so the file is probably text.
    Text,
    /// Byte order mark of UTF-8.
    Utf8Mark,
    /// Byte order mark of UTF-16.
    Utf16Mark {
        /// The most significant byte comes first.
        big_endian: bool,
    },
    /// A file without rows in any supported format.
    Foreign(Foreign),
}

/// A kind of file that must be converted before it is loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Foreign {
    /// Name of the kind.
    pub name: &'static str,
    remedy: Remedy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remedy {
    /// A command that prints the content of the file.
    Print(&'static str),
    /// Export as CSV from a spreadsheet program.
    Spreadsheet,
    /// Advice as free text.
    Say(&'static str),
}

/// File signatures with names and remedies. Signatures made of letters are long enough that a key will not start with
/// one by accident.
const KNOWN: [(&[u8], &str, Remedy); 19] = [
    (b"\x1f\x8b", "gzip", Remedy::Print("zcat")),
    (b"\x1f\x9d", "compress (.Z)", Remedy::Print("zcat")),
    (b"\x28\xb5\x2f\xfd", "zstd", Remedy::Print("zstdcat")),
    (b"\xfd7zXZ\0", "xz", Remedy::Print("xzcat")),
    (b"BZh91AY&SY", "bzip2", Remedy::Print("bzcat")),
    (b"\x04\x22\x4d\x18", "lz4", Remedy::Print("lz4cat")),
    (b"LZIP\x01", "lzip", Remedy::Print("lzip -dc")),
    (b"7z\xbc\xaf\x27\x1c", "7-Zip", Remedy::Print("7z x -so")),
    (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "Excel (.xls)", Remedy::Spreadsheet),
    (b"SQLite format 3\0", "SQLite", Remedy::Say(SQLITE)),
    (b"PAR1\x15", "Parquet", Remedy::Say(COLUMNS)),
    (b"ARROW1\0\0", "Arrow", Remedy::Say(COLUMNS)),
    (b"Obj\x01", "Avro", Remedy::Say(COLUMNS)),
    (b"%PDF-1.", "PDF", Remedy::Say("export the table that is in it as CSV, and load that")),
    (b"\x89PNG\r\n", "PNG", Remedy::Say(PICTURE)),
    (b"\xff\xd8\xff", "JPEG", Remedy::Say(PICTURE)),
    (b"\x7fELF", "ELF", Remedy::Say("it is a program; name the file with the rows")),
    (b"\xff\xfe\0\0", "UTF-32", Remedy::Print("iconv -f UTF-32 -t UTF-8")),
    (b"\0\0\xfe\xff", "UTF-32", Remedy::Print("iconv -f UTF-32 -t UTF-8")),
];

const UNMARKED_UTF16: &str = "UTF-16 without its mark";
const SQLITE: &str =
    "write the table as CSV first: sqlite3 -csv FILE 'select key, value from NAME' > rows.csv";
const COLUMNS: &str = "write it as CSV or NDJSON first, with the program that made it";
const PICTURE: &str = "it is a picture; name the file with the rows";

/// Detects the kind of a file.
pub fn start_of(bytes: &[u8]) -> Start {
    if bytes.starts_with(UTF8_MARK) {
        return Start::Utf8Mark;
    }
    if let Some((_, name, remedy)) = KNOWN.iter().find(|(magic, ..)| bytes.starts_with(magic)) {
        return Start::Foreign(Foreign { name, remedy: *remedy });
    }
    if let Some(foreign) = database::by_start(bytes) {
        return Start::Foreign(foreign);
    }
    if bytes.starts_with(b"PK\x03\x04") {
        return Start::Foreign(zip(bytes));
    }
    // A tar header begins with a file name, filled up with zeros.
    if bytes.get(257..262) == Some(b"ustar") && !bytes[..257].contains(&b'\n') {
        return Start::Foreign(Foreign { name: "tar", remedy: Remedy::Print("tar -xOf") });
    }
    match bytes {
        [0xff, 0xfe, ..] => Start::Utf16Mark { big_endian: false },
        [0xfe, 0xff, ..] => Start::Utf16Mark { big_endian: true },
        _ => unmarked_utf16(bytes).map_or(Start::Text, Start::Foreign),
    }
}

/// Spreadsheets are ZIP files, which the name of the first entry identifies.
fn zip(bytes: &[u8]) -> Foreign {
    let entry = bytes.get(30..).unwrap_or_default();
    let is_one_of = |names: &[&[u8]]| names.iter().any(|name| entry.starts_with(name));
    if is_one_of(&[b"[Content_Types].xml", b"_rels/", b"xl/", b"docProps/"]) {
        Foreign { name: "Excel (.xlsx)", remedy: Remedy::Spreadsheet }
    } else if is_one_of(&[b"mimetype"]) {
        Foreign { name: "OpenDocument", remedy: Remedy::Spreadsheet }
    } else {
        Foreign { name: "ZIP", remedy: Remedy::Print("unzip -p") }
    }
}

/// Detects UTF-16 without a byte order mark: every second byte is zero, and the others are ASCII.
fn unmarked_utf16(bytes: &[u8]) -> Option<Foreign> {
    let units = bytes[..bytes.len().min(64)].as_chunks::<2>().0.iter();
    if units.len() < 2 {
        return None;
    }
    let is_text = |byte: u8| matches!(byte, b'\t' | b'\r' | b'\n' | b' '..=b'~');
    let all =
        |text: usize, zero: usize| units.clone().all(|unit| is_text(unit[text]) && unit[zero] == 0);
    let command = match (all(0, 1), all(1, 0)) {
        (true, _) => "iconv -f UTF-16LE -t UTF-8",
        (_, true) => "iconv -f UTF-16BE -t UTF-8",
        _ => return None,
    };
    Some(Foreign { name: UNMARKED_UTF16, remedy: Remedy::Print(command) })
}

impl Foreign {
    /// True for UTF-16 without a byte order mark.
    pub fn is_unmarked_utf16(self) -> bool {
        self.name == UNMARKED_UTF16
    }

    /// Advice: the command to run, with the name of the file if known.
    pub fn help(self, file: Option<&str>, format: &str) -> String {
        let word = file.map(shell_word);
        match self.remedy {
            Remedy::Print(command) => {
                let name = word.map_or_else(String::new, |word| format!(" {word}"));
                format!("{command}{name} | slotcask load DIR TABLE --format {format}")
            }
            Remedy::Spreadsheet => format!(
                "save it as CSV (UTF-8) where it was made, or run: libreoffice --convert-to csv {}; then load the CSV file",
                word.as_deref().unwrap_or("FILE")
            ),
            Remedy::Say(text) => text.replace("FILE", word.as_deref().unwrap_or("FILE")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(bytes: &[u8]) -> &'static str {
        match start_of(bytes) {
            Start::Foreign(foreign) => foreign.name,
            _ => "",
        }
    }

    #[test]
    fn kinds_of_files() {
        assert_eq!(name(b"\x1f\x8b\x08\0"), "gzip");
        let zip = |entry: &str| [&b"PK\x03\x04"[..], &[0; 26], entry.as_bytes()].concat();
        assert_eq!(name(&zip("[Content_Types].xml")), "Excel (.xlsx)");
        assert_eq!(name(&zip("mimetypeapplication/vnd.oasis")), "OpenDocument");
        assert_eq!(name(&zip("rows.tsv")), "ZIP");
        assert_eq!(name(b"PK\x03\x04"), "ZIP");
        assert_eq!(name(&[&b"rows.tsv"[..], &[0; 249], b"ustar\0"].concat()), "tar");
        assert_eq!(name(b"k\0\t\0v\0\n\0"), "UTF-16 without its mark");
        assert_eq!(name(b"\0k\0\t\0v\0\n"), "UTF-16 without its mark");
        assert_eq!(start_of(b"\xff\xfek\0"), Start::Utf16Mark { big_endian: false });
        assert_eq!(start_of(b"\xfe\xff\0k"), Start::Utf16Mark { big_endian: true });
        assert_eq!(start_of(b"\xef\xbb\xbfk"), Start::Utf8Mark);
    }

    #[test]
    fn rows_are_text() {
        for text in [
            &b""[..],
            b"k",
            b"k\tv\n",
            b"PK\t1\n",
            b"BZh9\tx\n",
            b"\0\0\t\0\0\n",
            b"k\0\0\0",
            b"REDIS0011\tv\n",
            b"*2\r\nk",
            b"file a seq 1 type x\n",
        ] {
            assert_eq!(start_of(text), Start::Text, "{text:?}");
        }
    }

    #[test]
    fn the_command_names_the_file() {
        let Start::Foreign(gzip) = start_of(b"\x1f\x8b") else { panic!("gzip is known") };
        let load = "slotcask load DIR TABLE --format csv";
        assert_eq!(gzip.help(Some("a b.gz"), "csv"), format!("zcat 'a b.gz' | {load}"));
        assert_eq!(gzip.help(None, "csv"), format!("zcat | {load}"));
    }
}
