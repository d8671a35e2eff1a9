//! A client that keeps the types and bytes of answers.

use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

pub type Words = Vec<Vec<u8>>;

pub fn words(line: &str) -> Words {
    line.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

/// Shows bytes in a failure's message. Long ones are cut.
pub fn shown(bytes: &[u8]) -> String {
    match bytes.len() {
        0 => "''".to_owned(),
        1..=100 => bytes.escape_ascii().to_string(),
        len => format!("{}..({len})", bytes[..12].escape_ascii()),
    }
}

/// An answer, with the first byte of its encoding.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answer {
    Null(u8),
    One(u8, Vec<u8>),
    /// An array, a set, or the keys and values of a map.
    Many(u8, Vec<Answer>),
}

impl Answer {
    pub fn is_error(&self) -> bool {
        matches!(self, Self::One(b'-', _))
    }

    pub fn bytes(&self) -> &[u8] {
        if let Self::One(_, bytes) = self { bytes } else { &[] }
    }

    pub fn items(&self) -> &[Self] {
        if let Self::Many(_, items) = self { items } else { &[] }
    }

    pub fn items_mut(&mut self) -> &mut [Self] {
        if let Self::Many(_, items) = self { items } else { &mut [] }
    }

    /// All strings and numbers, at any depth.
    pub fn leaves(&self) -> Vec<&[u8]> {
        match self {
            Self::Null(_) => Vec::new(),
            Self::One(_, bytes) => vec![bytes],
            Self::Many(_, items) => items.iter().flat_map(Self::leaves).collect(),
        }
    }
}

impl fmt::Debug for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null(kind) => write!(out, "{}nil", char::from(*kind)),
            Self::One(kind, bytes) => write!(out, "{}{}", char::from(*kind), shown(bytes)),
            Self::Many(kind, items) => {
                write!(
                    out,
                    "{}{}{:?}",
                    char::from(*kind),
                    items.len(),
                    &items[..items.len().min(12)]
                )
            }
        }
    }
}

pub struct Wire(BufReader<TcpStream>);

impl Wire {
    pub fn to(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).expect("the server listens");
        let patience = Some(Duration::from_secs(120));
        stream.set_read_timeout(patience).expect("sockets have timeouts");
        stream.set_write_timeout(patience).expect("sockets have timeouts");
        stream.set_nodelay(true).expect("sockets have this option");
        Self(BufReader::new(stream))
    }

    pub fn send(&mut self, commands: &[Words]) {
        let mut bytes = Vec::new();
        for command in commands {
            bytes.extend(format!("*{}\r\n", command.len()).as_bytes());
            for word in command {
                bytes.extend(format!("${}\r\n", word.len()).as_bytes());
                bytes.extend(word);
                bytes.extend(b"\r\n");
            }
        }
        self.0.get_mut().write_all(&bytes).expect("the server reads");
    }

    pub fn receive(&mut self) -> io::Result<Answer> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line)?;
        let [kind, rest @ .., b'\r', b'\n'] = &line[..] else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        let len = || String::from_utf8_lossy(rest).parse::<usize>().expect("a length");
        Ok(match *kind {
            b'_' => Answer::Null(*kind),
            b'$' | b'*' if rest == b"-1" => Answer::Null(*kind),
            b'$' | b'=' => {
                let mut bytes = vec![0; len() + 2];
                self.0.read_exact(&mut bytes)?;
                assert_eq!(bytes.split_off(len()), b"\r\n");
                Answer::One(*kind, bytes)
            }
            b'*' | b'~' | b'%' => {
                let count = if *kind == b'%' { 2 * len() } else { len() };
                Answer::Many(*kind, (0..count).map(|_| self.receive()).collect::<Result<_, _>>()?)
            }
            _ => Answer::One(*kind, rest.to_vec()),
        })
    }

    pub fn answers(&mut self, count: usize) -> Vec<Answer> {
        (0..count).map(|_| self.receive().expect("the server answers")).collect()
    }

    pub fn ask_all(&mut self, commands: &[Words]) -> Vec<Answer> {
        self.send(commands);
        self.answers(commands.len())
    }

    pub fn ask(&mut self, command: Words) -> Answer {
        self.ask_all(&[command]).remove(0)
    }
}
