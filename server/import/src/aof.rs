//! Decodes the append-only files of Redis and Valkey.
//!
//! A manifest names a base and its increments. The base is a dump or a log, and each increment is a log. A log has
//! commands as arrays of strings, and comments such as `#TS:1700000000` between them. Before Redis 7.0 there was one file,
//! whose log may follow a dump.

use slotcask_resp::client::number;
use std::io::{self, BufRead, ErrorKind, Read};

/// Maximum bytes of a line of a log.
const LINE_MAX: u64 = 1024;

/// Maximum memory of a command. Redis accepts commands of up to 1 GiB.
const COMMAND_MAX: u64 = 2 << 30;

/// A command.
pub type Words = Vec<Vec<u8>>;

/// Returns whether a file that begins with these bytes is a log.
#[must_use]
pub fn is_log(start: &[u8]) -> bool {
    matches!(start, [b'*', b'1'..=b'9', ..] | [b'#', b'T', b'S', b':', ..])
}

/// Returns the names of the files to load, in their order.
///
/// # Errors
/// The offset of the first invalid line, or of the end if no file is named.
pub fn manifest(text: &[u8]) -> Result<Vec<Vec<u8>>, u64> {
    let (mut base, mut increments, mut last, mut end) = (None, Vec::new(), None, 0);
    for line in text.split_inclusive(|byte| *byte == b'\n') {
        let offset = end;
        end += line.len() as u64;
        if matches!(line.trim_ascii(), [] | [b'#', ..]) {
            continue;
        }
        let words = split(line).filter(|it| it.len().is_multiple_of(2)).ok_or(offset)?;
        let field = |name: &[u8]| {
            words.chunks(2).find(|it| it[0] == name).map(|it| &it[1][..]).ok_or(offset)
        };
        let (name, sequence) = (field(b"file")?, number::<u64>(field(b"seq")?).ok_or(offset)?);
        match field(b"type")? {
            _ if matches!(name, b"" | b"." | b"..") || name.contains(&b'/') => return Err(offset),
            b"b" if base.is_none() => base = Some(name.to_vec()),
            b"i" if last.replace(sequence) < Some(sequence) => increments.push(name.to_vec()),
            // A rewrite has replaced this file.
            b"h" => {}
            _ => return Err(offset),
        }
    }
    let names: Vec<_> = base.into_iter().chain(increments).collect();
    if names.is_empty() { Err(end) } else { Ok(names) }
}

/// Splits a line at its spaces. A word with spaces or special bytes has quotes and escapes.
fn split(mut line: &[u8]) -> Option<Words> {
    let (mut words, mut is_quoted) = (vec![Vec::new()], false);
    while let Some(byte) = line.split_off_first() {
        match *byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' if is_quoted => words.last_mut()?.push(match *line.split_off_first()? {
                b'x' => u8::from_str_radix(str::from_utf8(line.split_off(..2)?).ok()?, 16).ok()?,
                b'a' => 7,
                b'b' => 8,
                b't' => b'\t',
                b'n' => b'\n',
                b'r' => b'\r',
                other => other,
            }),
            byte if byte.is_ascii_whitespace() && !is_quoted => words.push(Vec::new()),
            byte => words.last_mut()?.push(byte),
        }
    }
    words.retain(|word| !word.is_empty());
    (!is_quoted).then_some(words)
}

/// Reads a log. Memory grows only with the bytes that were read.
#[derive(Debug)]
pub struct Log<R> {
    input: R,
    offset: u64,
    whole: u64,
}

impl<R: BufRead> Log<R> {
    /// Begins at the first command or comment.
    pub const fn new(input: R) -> Self {
        Self { input, offset: 0, whole: 0 }
    }

    /// Bytes of the whole commands, transactions and comments so far.
    pub const fn whole(&self) -> u64 {
        self.whole
    }

    /// Returns the next command, or all commands between `MULTI` and `EXEC`.
    ///
    /// # Errors
    /// `UnexpectedEof` if the log ends within them; `InvalidData` if it is damaged; errors of the input.
    pub fn transaction(&mut self) -> io::Result<Option<Vec<Words>>> {
        let (mut commands, mut is_open) = (Vec::new(), false);
        while is_open || commands.is_empty() {
            match self.input.fill_buf()?.first() {
                None if !is_open => return Ok(None),
                Some(b'#') => drop(self.line(b'#')?),
                _ => match self.command()? {
                    words if words[0].eq_ignore_ascii_case(b"MULTI") => {
                        valid(!std::mem::replace(&mut is_open, true))?;
                    }
                    words if words[0].eq_ignore_ascii_case(b"EXEC") => {
                        valid(std::mem::take(&mut is_open))?
                    }
                    words => commands.push(words),
                },
            }
            if !is_open {
                self.whole = self.offset;
            }
        }
        Ok(Some(commands))
    }

    fn command(&mut self) -> io::Result<Words> {
        let (mut words, mut size) = (Vec::new(), 0);
        for _ in 0..self.length(b'*')? {
            let (len, mut word, mut end) = (self.length(b'$')?, Vec::new(), [0; 2]);
            size += len + size_of_val(&word) as u64;
            valid(size <= COMMAND_MAX)?;
            self.input.by_ref().take(len).read_to_end(&mut word)?;
            // A wrong length that reaches beyond the end must not pass for an unfinished last command.
            self.input
                .read_exact(&mut end)
                .or_else(|error| valid(!has_command(&word)).and(Err(error)))?;
            valid(&end == b"\r\n")?;
            self.offset += len + 2;
            words.push(word);
        }
        valid(!words.is_empty()).map(|()| words)
    }

    fn length(&mut self, mark: u8) -> io::Result<u64> {
        let line = self.line(mark)?;
        let len = line[1..].strip_suffix(b"\r\n").and_then(number::<u32>);
        Ok(len.ok_or(ErrorKind::InvalidData)?.into())
    }

    /// Reads a line that begins with `mark`.
    fn line(&mut self, mark: u8) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        let len = self.input.by_ref().take(LINE_MAX).read_until(b'\n', &mut line)? as u64;
        self.offset += len;
        valid(len < LINE_MAX && line.first().is_none_or(|first| *first == mark))?;
        if line.ends_with(b"\n") { Ok(line) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }
}

/// Returns whether a command begins at one of the later lines.
fn has_command(bytes: &[u8]) -> bool {
    let lines = || bytes.split(|byte| *byte == b'\n');
    let is_length = |line: &[u8], mark| {
        line.strip_prefix(mark)
            .and_then(|it| it.strip_suffix(b"\r"))
            .and_then(number::<u32>)
            .is_some()
    };
    lines()
        .zip(lines().skip(1))
        .skip(1)
        .any(|(count, len)| is_length(count, b"*") && is_length(len, b"$"))
}

fn valid(is_valid: bool) -> io::Result<()> {
    if is_valid { Ok(()) } else { Err(ErrorKind::InvalidData.into()) }
}
