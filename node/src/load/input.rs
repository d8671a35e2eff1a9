//! Input of a load: a file or stream, converted to UTF-8 and without its byte order mark.

use super::decoding::Decoding;
use super::stream::Stream;
use crate::errors::Failure;
use crate::formats::Format;
use crate::signals::Interrupt;
use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use slotcask_foreign::{SIGNATURE_LEN_MAX, Start, UTF8_MARK, database, start_of};
use std::fs::File;
use std::io::{ErrorKind, Read, Result};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;

const BUFFER: usize = 1 << 20;

/// Number of bytes that are read ahead to detect line ends and the delimiter.
const HEAD: usize = 1 << 16;

/// Buffered input with its name and size.
pub struct Input {
    reader: Box<dyn Read>,
    /// File of `reader`, to wait for more data.
    file: Option<Arc<File>>,
    name: String,
    size: Option<u64>,
    /// Buffer, in which `start..end` is not consumed yet.
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
    /// Encoding given by the user. A byte order mark overrides it.
    encoding: Option<&'static Encoding>,
    decoding: Option<Decoding>,
    has_begun: bool,
    at_end: bool,
    bytes: u64,
}

/// Format of the content of a compressed file: CSV for `rows.csv.gz`.
fn unpacked(file: Option<&str>) -> Option<Format> {
    Format::of(Path::new(Path::new(file?).file_stem()?))
}

impl Input {
    /// Opens the file `path`, or standard input if it is missing or `-`.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn open(path: Option<&Path>) -> std::result::Result<Self, Failure> {
        let path = path.filter(|path| *path != Path::new("-"));
        let name =
            path.map_or_else(|| "standard input".to_owned(), |path| path.display().to_string());
        if let Some(foreign) = path.filter(|path| path.is_dir()).and_then(database::at) {
            let what = format!("{name} is not a file with rows, it is {}", foreign.name);
            return Err(Failure::usage(what, foreign.help(Some(&name), Format::Tsv.name())));
        }
        let opened = match path {
            Some(path) => File::open(path),
            None => {
                // The line would overwrite the rows that the user types.
                if std::io::IsTerminal::is_terminal(&std::io::stdin()) {
                    crate::activity::end();
                }
                std::io::stdin().as_fd().try_clone_to_owned().map(File::from)
            }
        };
        let opened = opened.and_then(|file| {
            let data = file.metadata()?;
            if data.is_dir() {
                return Err(ErrorKind::IsADirectory.into());
            }
            let is_named_file = data.is_file() && path.is_some();
            Ok((Arc::new(file), is_named_file.then_some(data.len())))
        });
        let (file, size) = opened.map_err(|error| Failure::stream(&name, &error))?;
        let input = Self::new(Stream(Arc::clone(&file)), name, size);
        Ok(Self { file: Some(file), ..input })
    }

    /// Creates an input from a reader, which returns `WouldBlock` while no data is available.
    pub fn new(reader: impl Read + 'static, name: String, size: Option<u64>) -> Self {
        Self {
            reader: Box::new(reader),
            file: None,
            name,
            size,
            buffer: vec![0; BUFFER].into_boxed_slice(),
            start: 0,
            end: 0,
            encoding: None,
            decoding: None,
            has_begun: false,
            at_end: false,
            bytes: 0,
        }
    }

    /// Sets the encoding. Call it before the first read. A byte order mark overrides it.
    pub const fn decode_as(&mut self, encoding: Option<&'static Encoding>) {
        self.encoding = encoding;
    }

    /// Reads the beginning of the input, up to [`HEAD`] bytes, without waiting for more. Removes a byte order mark, and
    /// starts the conversion to UTF-8. Returns false if not even the first line is complete.
    ///
    /// # Errors
    /// Errors of the source, and an error if the input is not text. `format` is the expected format.
    pub fn begin(&mut self, format: Format) -> std::result::Result<bool, Failure> {
        if self.has_begun {
            return Ok(true);
        }
        if !self.fill_head().map_err(|error| Failure::stream(&self.name, &error))? {
            return Ok(false);
        }
        let head = &self.buffer[..self.end];
        let by_end = self.file.as_ref().zip(self.size);
        let by_end = by_end.and_then(|(file, size)| database::by_end(file, size));
        let start = by_end.map_or_else(|| start_of(head), Start::Foreign);
        let (encoding, mark_len) = match (start, self.encoding) {
            (Start::Utf8Mark, _) => (None, UTF8_MARK.len()),
            (Start::Utf16Mark { big_endian: false }, _) => (Some(UTF_16LE), 2),
            (Start::Utf16Mark { big_endian: true }, _) => (Some(UTF_16BE), 2),
            (Start::Foreign(foreign), named) if named.is_none() || !foreign.is_unmarked_utf16() => {
                let file = self.file.as_ref().and(self.size).map(|_| self.name.as_str());
                return Err(Failure::usage(
                    format!("{}: the file has no rows, it is {}", self.name, foreign.name),
                    foreign.help(file, unpacked(file).unwrap_or(format).name()),
                ));
            }
            (_, named) => (named, 0),
        };
        self.start = mark_len;
        if let Some(encoding) = encoding {
            let mut decoding = Decoding::new(encoding, &head[mark_len..]);
            if std::mem::take(&mut self.at_end) {
                decoding.push(&[]);
            }
            self.decoding = Some(decoding);
            (self.start, self.end) = (0, 0);
            // Convert the bytes that were read so far.
            self.fill_head().map_err(|error| Failure::stream(&self.name, &error))?;
        }
        self.has_begun = true;
        Ok(true)
    }

    /// Reads ahead while data is available. Returns false if the data is not enough to detect the format.
    fn fill_head(&mut self) -> Result<bool> {
        while self.end < HEAD && !self.at_end {
            match self.read_more() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    let head = &self.buffer[..self.end];
                    return Ok(head.len() >= SIGNATURE_LEN_MAX || head.contains(&b'\n'));
                }
                other => other?,
            }
        }
        Ok(true)
    }

    /// Appends the result of one read to the buffer.
    fn read_more(&mut self) -> Result<()> {
        let Some(decoding) = &mut self.decoding else {
            let count = read(&mut *self.reader, &mut self.buffer[self.end..])?;
            self.at_end = count == 0;
            self.end += count;
            self.bytes += count as u64;
            return Ok(());
        };
        while !decoding.is_done() {
            let count = decoding.decode(&mut self.buffer[self.end..])?;
            self.end += count;
            if count > 0 {
                return Ok(());
            }
            if !decoding.is_done() {
                let mut bytes = vec![0; HEAD];
                let count = read(&mut *self.reader, &mut bytes)?;
                self.bytes += count as u64;
                decoding.push(&bytes[..count]);
            }
        }
        self.at_end = true;
        Ok(())
    }

    /// Returns the next bytes without consuming them; none at the end.
    ///
    /// # Errors
    /// Errors of the source; `WouldBlock` while no data is available.
    pub fn peek(&mut self) -> Result<&[u8]> {
        if self.start == self.end && !self.at_end {
            (self.start, self.end) = (0, 0);
            self.read_more()?;
        }
        Ok(&self.buffer[self.start..self.end])
    }

    /// Consumes `count` bytes that `peek` returned.
    pub const fn consume(&mut self, count: usize) {
        self.start += count;
    }

    /// True if the whole input was read. Some of it may not be consumed yet.
    pub const fn is_at_end(&self) -> bool {
        self.at_end
    }

    /// Waits until data is available, or the user asks to stop.
    ///
    /// # Errors
    /// If the system cannot wait for this input.
    pub fn wait(&self, interrupt: &Interrupt) -> std::result::Result<(), Failure> {
        let waited = self.file.as_ref().map_or(Ok(()), |file| interrupt.wait_for(file));
        waited.map_err(|error| Failure::stream(&self.name, &error))
    }

    /// Name of the input for messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Size of the input in bytes, if known.
    pub const fn size(&self) -> Option<u64> {
        self.size
    }

    /// Number of consumed bytes, for progress. In encodings other than UTF-8, the number of bytes read.
    pub const fn bytes(&self) -> u64 {
        let ahead = if self.decoding.is_some() { 0 } else { self.end - self.start };
        self.bytes - ahead as u64
    }
}

fn read(reader: &mut dyn Read, bytes: &mut [u8]) -> Result<usize> {
    loop {
        match reader.read(bytes) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            other => return other,
        }
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A reader that returns `WouldBlock` before each read, and at most `most` bytes at a time.
    pub struct Trickle {
        text: Vec<u8>,
        most: usize,
        is_silent: bool,
    }

    impl Read for Trickle {
        fn read(&mut self, bytes: &mut [u8]) -> Result<usize> {
            self.is_silent = !self.is_silent;
            if self.is_silent {
                return Err(ErrorKind::WouldBlock.into());
            }
            let count = self.most.min(bytes.len()).min(self.text.len());
            bytes[..count].copy_from_slice(&self.text[..count]);
            self.text.drain(..count);
            Ok(count)
        }
    }

    /// An input that returns `text` in pieces of at most `most` bytes.
    pub fn trickle(text: &[u8], most: usize) -> Input {
        let text = text.to_vec();
        Input::new(Trickle { text, most, is_silent: false }, "test".to_owned(), None)
    }

    /// Repeats a call while it returns `WouldBlock`.
    pub fn patient<T>(mut call: impl FnMut() -> Result<T>) -> T {
        loop {
            match call() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                other => return other.unwrap(),
            }
        }
    }

    fn all(text: &[u8], most: usize) -> std::result::Result<Vec<u8>, Failure> {
        let mut input = trickle(text, most);
        while !input.begin(Format::Tsv)? {}
        let mut seen = Vec::new();
        loop {
            let count = match input.peek() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                bytes => {
                    let bytes = bytes.map_err(|error| Failure::stream("test", &error))?;
                    seen.extend_from_slice(bytes);
                    bytes.len()
                }
            };
            if count == 0 {
                return Ok(seen);
            }
            input.consume(count);
        }
    }

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    #[expect(clippy::big_endian_bytes, reason = "UTF-16 has both byte orders")]
    fn encodings_become_utf8() {
        let text = "\u{feff}k\u{fc}\t\u{1f600}\r\nb\tc";
        for most in [1, 2, 3, 5, 1000] {
            for bytes in [
                text.as_bytes().to_vec(),
                utf16(text, u16::to_le_bytes),
                utf16(text, u16::to_be_bytes),
            ] {
                let seen = all(&bytes, most).unwrap();
                assert_eq!(seen, text.trim_start_matches('\u{feff}').as_bytes(), "{most}");
            }
        }
        assert_eq!(all(b"k\t\xff\n", 1).unwrap(), b"k\t\xff\n");
        assert_eq!(all(b"", 1).unwrap(), b"");
    }

    #[test]
    fn broken_utf16_is_refused() {
        let mut bytes = utf16("\u{feff}a\tb\n", u16::to_le_bytes);
        bytes.extend([0x00, 0xd8, 0x61, 0x00]);
        let failure = all(&bytes, 1000).unwrap_err();
        assert!(failure.what.contains("UTF-16"), "{failure:?}");
        let odd = &utf16("\u{feff}a\tb", u16::to_le_bytes)[..7];
        assert!(all(odd, 1000).is_err());
    }
}
