//! The client's side of RESP 2: encodes commands, and parses a server's answers and the commands that it sends to replicas.

mod inbox;

pub use inbox::Inbox;

use std::io::{BufRead, Error, ErrorKind, Read, Result, Write};

/// Maximum bytes of a line.
const LINE_MAX: u64 = 64 << 10;

/// Maximum nesting of arrays.
const DEPTH_MAX: usize = 8;

/// Maximum memory of an answer. Redis accepts commands of up to 1 GiB.
const SIZE_MAX: u64 = 2 << 30;

/// An answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// A status, such as `OK`.
    Status(String),
    /// An error.
    Error(String),
    /// A number.
    Integer(i64),
    /// A string.
    Bulk(Vec<u8>),
    /// No value.
    Null,
    /// Several answers.
    Array(Vec<Reply>),
}

/// Appends a command to `output`.
pub fn encode(output: &mut Vec<u8>, words: &[impl AsRef<[u8]>]) {
    // Writing to a vector cannot fail.
    let _ = write!(output, "*{}\r\n", words.len());
    for word in words.iter().map(AsRef::as_ref) {
        let _ = write!(output, "${}\r\n", word.len());
        output.extend_from_slice(word);
        output.extend_from_slice(b"\r\n");
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the answer is not that of a Redis server")]
struct Foreign;

/// The error for bytes that are not the expected answer.
pub fn foreign() -> Error {
    Error::new(ErrorKind::InvalidData, Foreign)
}

/// Tells [`foreign`] from the errors of a stream. Those of TLS have the same kind.
pub fn is_foreign(error: &Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Foreign>())
}

/// True for the errors of a timeout.
pub fn is_late(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// The error for the end of a connection.
pub fn closed() -> Error {
    Error::new(ErrorKind::UnexpectedEof, "the server closed the connection")
}

/// Reads a line without its end. It is empty for the line breaks that Redis sends while it prepares a dump.
pub fn line(input: &mut impl BufRead) -> Result<Vec<u8>> {
    let mut line = Vec::new();
    input.take(LINE_MAX).read_until(b'\n', &mut line)?;
    if line.pop_if(|last| *last == b'\n').is_none() {
        return Err(if line.len() as u64 == LINE_MAX { foreign() } else { closed() });
    }
    line.pop_if(|last| *last == b'\r');
    Ok(line)
}

/// Parses a decimal number.
pub fn number<T: std::str::FromStr>(digits: &[u8]) -> Option<T> {
    str::from_utf8(digits).ok()?.parse().ok()
}

impl Reply {
    /// Reads one answer. Memory grows only with the bytes that arrive.
    ///
    /// # Errors
    /// Errors of the input; `InvalidData` for another protocol.
    pub fn read(input: &mut impl BufRead) -> Result<Self> {
        Self::read_within(input, DEPTH_MAX, &mut { SIZE_MAX })
    }

    fn read_within(input: &mut impl BufRead, depth: usize, room: &mut u64) -> Result<Self> {
        let mut head = line(input)?;
        while head.is_empty() {
            head = line(input)?;
        }
        let rest = &head[1..];
        let len = || number::<u32>(rest).map(u64::from).ok_or_else(foreign);
        let mut reserve = |size: u64| {
            *room = room.checked_sub(size).ok_or_else(foreign)?;
            Ok::<(), Error>(())
        };
        reserve((size_of::<Self>() + rest.len()) as u64)?;
        Ok(match head[0] {
            b'+' => Self::Status(String::from_utf8_lossy(rest).into_owned()),
            b'-' => Self::Error(String::from_utf8_lossy(rest).into_owned()),
            b':' => Self::Integer(number(rest).ok_or_else(foreign)?),
            b'$' | b'*' if rest == b"-1" => Self::Null,
            b'$' => {
                let (len, mut bytes) = (len()?, Vec::new());
                reserve(len)?;
                input.take(len).read_to_end(&mut bytes)?;
                if !line(input)?.is_empty() {
                    return Err(foreign());
                }
                Self::Bulk(bytes)
            }
            b'*' if depth > 0 => {
                let mut all = Vec::new();
                for _ in 0..len()? {
                    all.push(Self::read_within(input, depth - 1, room)?);
                }
                Self::Array(all)
            }
            _ => return Err(foreign()),
        })
    }

    /// Returns the strings of an array that has nothing else.
    #[must_use]
    pub fn into_words(self) -> Option<Vec<Vec<u8>>> {
        let Self::Array(all) = self else { return None };
        all.into_iter()
            .map(|it| if let Self::Bulk(word) = it { Some(word) } else { None })
            .collect()
    }
}
