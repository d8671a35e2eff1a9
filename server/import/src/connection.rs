//! A connection to a server.

use crate::{Error, Side};
use slotcask_resp::client::{self, Reply, is_late};
use std::io::{BufReader, Read, Write};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Timeout for an answer.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// Time without a command after which the target gets a `PING`. Its `--idle-timeout`, or a proxy, would otherwise close
/// the connection.
const PING_AFTER: Duration = Duration::from_millis(250);

/// Number of keys that one `SCAN` asks for.
const PAGE_LEN: &[u8] = b"1000";

/// An authenticated stream to a server.
pub trait Wire: Read + Write + Send {
    /// Sets the timeout of reads.
    ///
    /// # Errors
    /// If the socket refuses it.
    fn set_timeout(&self, timeout: Duration) -> std::io::Result<()>;
}

/// Opens another stream to the source.
pub type Connect = Arc<dyn Fn() -> std::io::Result<Box<dyn Wire>> + Send + Sync>;

/// A connection that can pipeline commands.
pub struct Connection {
    side: Side,
    pub(crate) input: BufReader<Box<dyn Wire>>,
    /// Commands that are not sent yet.
    pub(crate) output: Vec<u8>,
    /// Time at which the last command was sent.
    pub(crate) sent_at: Instant,
}

impl Connection {
    /// Uses a stream on which no answer is outstanding.
    ///
    /// # Errors
    /// If the stream has failed.
    pub fn new(side: Side, wire: Box<dyn Wire>) -> Result<Self, Error> {
        wire.set_timeout(ANSWER_WITHIN).map_err(|error| Error::Lost(side, error))?;
        Ok(Self {
            side,
            input: BufReader::with_capacity(256 << 10, wire),
            output: Vec::new(),
            sent_at: Instant::now(),
        })
    }

    pub(crate) fn to_source(connect: &Connect) -> Result<Self, Error> {
        Self::new(Side::Source, connect().map_err(|error| Error::Lost(Side::Source, error))?)
    }

    pub(crate) fn lost(&self, error: std::io::Error) -> Error {
        if is_late(&error) {
            let reason = format!("no answer within {ANSWER_WITHIN:?}");
            return Error::Lost(self.side, std::io::Error::new(error.kind(), reason));
        }
        Error::Lost(self.side, error)
    }

    pub(crate) fn foreign(&self) -> Error {
        self.lost(client::foreign())
    }

    pub(crate) fn queue(&mut self, words: &[impl AsRef<[u8]>]) {
        client::encode(&mut self.output, words);
    }

    pub(crate) fn flush(&mut self) -> Result<(), Error> {
        if !self.output.is_empty() {
            self.sent_at = Instant::now();
        }
        let wire = self.input.get_mut();
        let sent = wire.write_all(&self.output).and_then(|()| wire.flush());
        self.output.clear();
        sent.map_err(|error| self.lost(error))
    }

    /// Returns the next answer, or fails with the server's error. `what` describes the command.
    pub(crate) fn receive(&mut self, what: impl FnOnce() -> String) -> Result<Reply, Error> {
        match Reply::read(&mut self.input).map_err(|error| self.lost(error))? {
            Reply::Error(answer) => Err(Error::Refused { side: self.side, what: what(), answer }),
            reply => Ok(reply),
        }
    }

    pub(crate) fn ask(&mut self, words: &[&[u8]]) -> Result<Reply, Error> {
        self.queue(words);
        self.flush()?;
        self.receive(|| words[0].escape_ascii().to_string())
    }

    /// Sends a command, and returns whether the server has accepted it.
    pub(crate) fn permits(&mut self, words: &[&[u8]]) -> Result<bool, Error> {
        match self.ask(words) {
            Err(Error::Refused { .. }) => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    /// Returns whether a `PING` is due.
    pub(crate) fn is_idle(&self) -> bool {
        self.sent_at.elapsed() >= PING_AFTER
    }

    /// Sends a `PING` if the connection is idle. No answer may be outstanding.
    pub(crate) fn keep_alive(&mut self) -> Result<(), Error> {
        if !self.is_idle() {
            return Ok(());
        }
        // A refused command also counts as activity.
        self.permits(&[b"PING"]).map(drop)
    }

    /// Keeps the connection alive on a thread while `work` runs.
    pub(crate) fn keep_alive_during<T, E: From<Error>>(
        &mut self,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        std::thread::scope(|scope| {
            let (working, ended) = channel::<()>();
            let pings = std::thread::Builder::new()
                .spawn_scoped(scope, move || {
                    while ended.recv_timeout(PING_AFTER) == Err(RecvTimeoutError::Timeout) {
                        self.keep_alive()?;
                    }
                    Ok::<(), Error>(())
                })
                .map_err(Error::File)?;
            let done = work()?;
            drop(working);
            pings.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            Ok(done)
        })
    }

    /// Returns the names and values of a section of `INFO`.
    pub(crate) fn info(&mut self, section: &str) -> Result<Vec<(String, String)>, Error> {
        let Reply::Bulk(text) = self.ask(&[b"INFO", section.as_bytes()])? else {
            return Err(self.foreign());
        };
        let text = String::from_utf8_lossy(&text);
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Ok(fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// Returns the databases that have keys.
    pub(crate) fn databases(&mut self) -> Result<Vec<Database>, Error> {
        let parse = |(name, text): (String, String)| {
            let count =
                |name: &str| text.split(',').find_map(|it| it.strip_prefix(name)?.parse().ok());
            let number = name.strip_prefix("db")?.parse().ok()?;
            Some(Database {
                number,
                keys: count("keys=")?,
                may_expire: count("expires=") != Some(0),
            })
        };
        Ok(self.info("keyspace")?.into_iter().filter_map(parse).collect())
    }

    /// Returns the cursor and the names in the answer to `SCAN` or `HSCAN`.
    pub(crate) fn receive_page(&mut self, command: &str) -> Result<(Vec<u8>, Vec<Vec<u8>>), Error> {
        let page = match self.receive(|| command.to_owned())? {
            Reply::Array(page) => <[Reply; 2]>::try_from(page).ok(),
            _ => None,
        };
        let Some([Reply::Bulk(next), names]) = page else { return Err(self.foreign()) };
        Ok((next, names.into_words().ok_or_else(|| self.foreign())?))
    }

    /// Selects a database, and calls `each` with pages of its keys. A key may appear twice.
    pub(crate) fn scan(
        &mut self,
        database: u64,
        mut each: impl FnMut(&mut Self, &[Vec<u8>]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.ask(&[b"SELECT", database.to_string().as_bytes()])?;
        let mut cursor = b"0".to_vec();
        loop {
            self.queue(&[&b"SCAN"[..], &cursor[..], b"COUNT", PAGE_LEN]);
            self.flush()?;
            let (next, keys) = self.receive_page("SCAN")?;
            each(self, &keys)?;
            if next == b"0" {
                return Ok(());
            }
            cursor = next;
        }
    }
}

/// A line of `INFO keyspace`.
#[derive(Debug, Clone, Copy)]
pub struct Database {
    pub number: u64,
    pub keys: u64,
    pub may_expire: bool,
}
