//! Parser for the commands of a client.
//!
//! A command is an array of bulk strings, or a line of words. The decoder of `redis-protocol` is unsuitable, because it
//! accepts any value: it recurses into arrays, restarts from the beginning after each read, and has no limits. This
//! parser continues after each read, and refuses an excessive length before it allocates memory.

use crate::inline::split_words;
use thiserror::Error;

/// Maximum length of a line.
const LINE_MAX: usize = 64 << 10;

/// Number of argument positions whose memory is kept between commands.
const ARGUMENTS_KEPT: usize = 1024;

/// Text that precedes the replication port at the end of a [`ProtocolError::answer`].
pub const NAMED_PORT: &str = ", port ";

/// Limits for commands. They are lower before a client has authenticated.
#[derive(Debug, Clone, Copy)]
pub struct RequestLimits {
    /// Maximum number of arguments.
    pub arguments: usize,
    /// Maximum bytes of a command.
    pub size: usize,
    /// The client has authenticated, or no secret is needed.
    pub trusted: bool,
}

impl RequestLimits {
    /// Limits before authentication: enough for `HELLO 3 AUTH name secret SETNAME name`.
    pub const STRANGER: Self = Self { arguments: 10, size: 16 << 10, trusted: false };
}

/// Protocol error, after which the connection is closed because the rest of the stream cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProtocolError {
    /// The number of arguments is invalid.
    #[error("invalid multibulk length")]
    ArgumentCount,
    /// The number of arguments is over the limit.
    #[error("invalid multibulk length: a command has at most {max} arguments (--arguments-max)")]
    Arguments {
        /// Maximum number of arguments.
        max: usize,
    },
    /// The number of arguments is too high before authentication.
    #[error("unauthenticated multibulk length")]
    StrangerArgumentCount,
    /// An argument does not begin with its length.
    #[error("expected '$', got '{}'", .0.escape_ascii())]
    NoLength(u8),
    /// The length of an argument is invalid.
    #[error("invalid bulk length")]
    ArgumentLen,
    /// An argument is too long before authentication.
    #[error("unauthenticated bulk length")]
    StrangerArgumentLen,
    /// The arguments are too long, alone or together.
    #[error("invalid bulk length: a command has at most {max} bytes (--request-max)")]
    Size {
        /// Maximum bytes of a command.
        max: usize,
    },
    /// A line is too long.
    #[error("too big inline request")]
    LineLen,
    /// A quoted word has no closing quote.
    #[error("unbalanced quotes in request")]
    Quotes,
    /// The client is a web browser or another HTTP client.
    #[error("this is not an HTTP server; it speaks the Redis protocol")]
    Http,
    /// The client is a follower that looks for its leader.
    #[error("this port is for clients (--listen): followers connect to that of --replicate")]
    Follower,
    /// The client begins a TLS handshake.
    #[error("this port is for connections without TLS (--listen); that of --tls-listen takes TLS")]
    Tls,
}

impl ProtocolError {
    /// The error for the client. For a follower that connected to the client port, it names the `replicate` port.
    pub fn answer(&self, replicate: Option<u16>) -> String {
        match replicate.filter(|_| *self == Self::Follower) {
            Some(port) => format!("ERR Protocol error: {self}{NAMED_PORT}{port}"),
            None => format!("ERR Protocol error: {self}"),
        }
    }
}

/// First bytes of a follower's message.
pub const FOLLOWER: &[u8] = b"SCRP";

/// First bytes of a TLS handshake.
const TLS: &[u8] = &[0x16, 3];

/// Result of parsing.
#[derive(Debug)]
pub enum Next<'a> {
    /// A command, and its length in the stream.
    Command(Arguments<'a>, usize),
    /// An empty command, and its length in the stream.
    Nothing(usize),
    /// An incomplete command, and the minimum number of missing bytes.
    Incomplete(usize),
}

/// A command: its name and arguments.
#[derive(Debug, Clone, Copy)]
pub struct Arguments<'a> {
    bytes: &'a [u8],
    places: &'a [(usize, usize)],
}

impl<'a> Arguments<'a> {
    /// Creates arguments from ranges of `bytes`.
    pub const fn new(bytes: &'a [u8], places: &'a [(usize, usize)]) -> Self {
        Self { bytes, places }
    }

    /// Number of arguments, including the name of the command.
    pub const fn len(&self) -> usize {
        self.places.len()
    }

    /// Returns whether there is not even a name.
    pub const fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Returns an argument; empty if it does not exist.
    pub fn get(&self, at: usize) -> &'a [u8] {
        self.places.get(at).map_or(&[], |(begin, end)| &self.bytes[*begin..*end])
    }

    /// Returns the arguments from `first` on as a command of their own.
    #[must_use]
    pub fn skip(self, first: usize) -> Self {
        Self { bytes: self.bytes, places: self.places.get(first..).unwrap_or_default() }
    }

    /// Returns all arguments from `first` on.
    pub fn from(self, first: usize) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone {
        let bytes = self.bytes;
        self.places
            .get(first..)
            .unwrap_or_default()
            .iter()
            .map(move |(begin, end)| &bytes[*begin..*end])
    }
}

/// State of the parser within an incomplete command.
#[derive(Debug, Default)]
pub struct Reader {
    /// Number of parsed bytes.
    at: usize,
    /// Number of missing arguments.
    missing: usize,
    places: Vec<(usize, usize)>,
    /// Words of a line without their quotes.
    words: Vec<u8>,
}

impl Reader {
    /// Parses the next command. `bytes` must start right after the previous command.
    ///
    /// # Errors
    /// [`ProtocolError`]. The connection must then be closed.
    pub fn next<'a>(
        &'a mut self,
        bytes: &'a [u8],
        limits: &RequestLimits,
    ) -> Result<Next<'a>, ProtocolError> {
        if self.at == 0 {
            self.places.clear();
            self.places.shrink_to(ARGUMENTS_KEPT);
            match bytes.first() {
                None => return Ok(Next::Incomplete(1)),
                Some(b'*') => {}
                Some(_) => return self.line(bytes),
            }
            let Some((count, at)) = number(bytes, 1).ok_or(ProtocolError::ArgumentCount)? else {
                return Ok(Next::Incomplete(1));
            };
            if count <= 0 {
                return Ok(Next::Nothing(at));
            }
            if count as u64 > limits.arguments as u64 {
                return Err(match limits.trusted {
                    true => ProtocolError::Arguments { max: limits.arguments },
                    false => ProtocolError::StrangerArgumentCount,
                });
            }
            (self.missing, self.at) = (count as usize, at);
        }
        while self.missing > 0 {
            match bytes.get(self.at) {
                None => return Ok(Next::Incomplete(1)),
                Some(b'$') => {}
                Some(other) => return Err(ProtocolError::NoLength(*other)),
            }
            let Some((len, begin)) =
                number(bytes, self.at + 1).ok_or(ProtocolError::ArgumentLen)?
            else {
                return Ok(Next::Incomplete(1));
            };
            if len < 0 {
                return Err(ProtocolError::ArgumentLen);
            }
            if len as u64 > limits.size as u64 {
                return Err(match limits.trusted {
                    true => ProtocolError::Size { max: limits.size },
                    false => ProtocolError::StrangerArgumentLen,
                });
            }
            let end = begin + len as usize;
            if end > limits.size {
                return Err(ProtocolError::Size { max: limits.size });
            }
            if bytes.len() < end + 2 {
                return Ok(Next::Incomplete(end + 2 - bytes.len()));
            }
            self.places.push((begin, end));
            self.at = end + 2;
            self.missing -= 1;
        }
        let len = std::mem::take(&mut self.at);
        Ok(Next::Command(Arguments { bytes, places: &self.places }, len))
    }

    fn line<'a>(&'a mut self, bytes: &'a [u8]) -> Result<Next<'a>, ProtocolError> {
        if bytes.starts_with(FOLLOWER) {
            return Err(ProtocolError::Follower);
        }
        if bytes.starts_with(TLS) {
            return Err(ProtocolError::Tls);
        }
        let window = &bytes[..bytes.len().min(LINE_MAX)];
        let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
            let is_over = bytes.len() >= LINE_MAX;
            return if is_over { Err(ProtocolError::LineLen) } else { Ok(Next::Incomplete(1)) };
        };
        let line = bytes[..end].strip_suffix(b"\r").unwrap_or(&bytes[..end]);
        // The body of an HTTP request could contain commands, so refuse all of it.
        let is_http = line.ends_with(b" HTTP/1.1") || line.ends_with(b" HTTP/1.0");
        if is_http || line.to_ascii_lowercase().starts_with(b"host:") {
            return Err(ProtocolError::Http);
        }
        self.words.clear();
        split_words(line, &mut self.words, &mut self.places).ok_or(ProtocolError::Quotes)?;
        if self.places.is_empty() {
            return Ok(Next::Nothing(end + 1));
        }
        Ok(Next::Command(Arguments { bytes: &self.words, places: &self.places }, end + 1))
    }
}

/// Returns the name and the first argument of the commands at the start of `bytes`, as a hint for prefetching. It ends at a
/// command that is incomplete, is a line of text, or has no argument or more than 8.
pub fn peek(mut bytes: &[u8]) -> impl Iterator<Item = [&[u8]; 2]> {
    std::iter::from_fn(move || {
        let (count @ 2..=9, mut at) = number(bytes, 1).filter(|_| bytes.starts_with(b"*"))?? else {
            return None;
        };
        let mut words = [&bytes[..0]; 2];
        for word in 0..count as usize {
            let (len, begin) = number(bytes, at + 1)??;
            let end = begin.checked_add(usize::try_from(len).ok()?)?;
            let found = bytes.get(begin..end)?;
            words.get_mut(word).into_iter().for_each(|word| *word = found);
            at = end + 2;
        }
        bytes = bytes.get(at..)?;
        Some(words)
    })
}

/// Parses the number from `at` to the end of its line. Returns it with the position of the next line, `Some(None)` if
/// the line is incomplete, and `None` if the line is not a number.
fn number(bytes: &[u8], at: usize) -> Option<Option<(i64, usize)>> {
    let (negative, mut place) = match bytes.get(at) {
        Some(b'-') => (true, at + 1),
        _ => (false, at),
    };
    let begin = place;
    let mut value = 0_i64;
    loop {
        match bytes.get(place) {
            None => return Some(None),
            Some(digit @ b'0'..=b'9') => {
                value = value.checked_mul(10)?.checked_add(i64::from(digit - b'0'))?;
            }
            Some(b'\r') if place > begin => break,
            Some(_) => return None,
        }
        place += 1;
    }
    match bytes.get(place + 1) {
        None => Some(None),
        Some(b'\n') => Some(Some((if negative { -value } else { value }, place + 2))),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: RequestLimits = RequestLimits { arguments: 4, size: 64, trusted: true };

    fn all(bytes: &[u8]) -> Result<Vec<Vec<Vec<u8>>>, ProtocolError> {
        let (mut reader, mut at, mut commands) = (Reader::default(), 0, Vec::new());
        loop {
            match reader.next(&bytes[at..], &LIMITS)? {
                Next::Command(arguments, len) => {
                    commands.push(arguments.from(0).map(<[u8]>::to_vec).collect());
                    at += len;
                }
                Next::Nothing(len) => at += len,
                Next::Incomplete(_) => return Ok(commands),
            }
        }
    }

    #[test]
    fn commands_that_come_a_byte_at_a_time() {
        let stream = b"*2\r\n$3\r\nGET\r\n$2\r\n\r\n\r\n*0\r\n\r\nSET k \"a b\\x41\\n\" 'c\\'d'\r\n*1\r\n$0\r\n\r\n";
        let expected: Vec<Vec<Vec<u8>>> = vec![
            vec![b"GET".to_vec(), b"\r\n".to_vec()],
            vec![b"SET".to_vec(), b"k".to_vec(), b"a bA\n".to_vec(), b"c'd".to_vec()],
            vec![vec![]],
        ];
        assert_eq!(all(stream).unwrap(), expected);
        let (mut reader, mut begin, mut found) = (Reader::default(), 0, Vec::new());
        for end in 0..=stream.len() {
            loop {
                match reader.next(&stream[begin..end], &LIMITS).unwrap() {
                    Next::Command(arguments, len) => {
                        found.push(arguments.from(0).map(<[u8]>::to_vec).collect::<Vec<_>>());
                        begin += len;
                    }
                    Next::Nothing(len) => begin += len,
                    Next::Incomplete(_) => break,
                }
            }
        }
        assert_eq!(found, expected);
    }

    #[test]
    fn what_is_refused() {
        for (stream, expected) in [
            (&b"*5\r\n"[..], ProtocolError::Arguments { max: 4 }),
            (b"*99999999999999999999\r\n", ProtocolError::ArgumentCount),
            (b"*x\r\n", ProtocolError::ArgumentCount),
            (b"*1\r\n*1\r\n", ProtocolError::NoLength(b'*')),
            (b"*1\r\n$4294967296\r\n", ProtocolError::Size { max: 64 }),
            (b"*1\r\n$-1\r\n", ProtocolError::ArgumentLen),
            (
                b"*2\r\n$40\r\n0123456789012345678901234567890123456789\r\n$40\r\n",
                ProtocolError::Size { max: 64 },
            ),
            (b"GET / HTTP/1.1\r\n", ProtocolError::Http),
            (b"Host: localhost\r\n", ProtocolError::Http),
            (b"SET \"a\r\n", ProtocolError::Quotes),
            (b"SET \"a\"b\r\n", ProtocolError::Quotes),
            (&[b'a'; LINE_MAX], ProtocolError::LineLen),
            (&[0x16, 3, 1, 2, 0, 1], ProtocolError::Tls),
        ] {
            assert_eq!(all(stream), Err(expected), "{}", stream.escape_ascii());
        }
    }
}
