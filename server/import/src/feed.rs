//! Receives the source's commands on a thread, and keeps them in a temporary file until they are read.
//!
//! Redis disconnects a replica whose unsent commands exceed a limit, or that is silent for a minute. A load can take much
//! longer, so the thread reads and acknowledges all the time. It also continues after a broken connection.

use crate::connection::ANSWER_WITHIN;
use crate::download::{POLL_EVERY, Position, introduce};
use crate::{Connect, Connection, Error};
use parking_lot::{Condvar, Mutex};
use slotcask_resp::client::{self, Reply, is_late};
use std::fs::File;
use std::io::{BufRead, ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Interval of acknowledgements, and of attempts to connect again.
const BEAT: Duration = Duration::from_millis(250);

/// Time for which the thread tries to connect again.
const RECONNECT_WITHIN: Duration = Duration::from_secs(60);

/// Most bytes that the reader takes from the file at once.
const CHUNK_LEN: u64 = 256 << 10;

/// The state that both threads share.
struct Spool {
    file: File,
    /// The unread bytes of the file.
    unread: std::ops::Range<u64>,
    /// The replication id under which the source last accepted the thread.
    id: String,
    /// The offset up to which the target has the stream.
    applied: u64,
    /// The reason why the thread has ended.
    failure: Option<Error>,
    /// The thread must not connect again.
    is_ending: bool,
    /// The reader is gone.
    is_dropped: bool,
}

struct Shared {
    spool: Mutex<Spool>,
    changed: Condvar,
}

/// The stream of commands. Reads block until bytes arrive, and find the end once the source is lost.
pub struct Feed {
    shared: Arc<Shared>,
    chunk: Vec<u8>,
    /// Bytes of the chunk that were read.
    taken: usize,
    /// The offset of the next byte in the source's stream.
    pub offset: u64,
}

impl Feed {
    /// Takes over a connection after its dump. Reads of that connection time out after [`POLL_EVERY`].
    pub fn start(source: Connection, connect: Connect, position: Position) -> Result<Self, Error> {
        let (file, offset) = (tempfile::tempfile()?, position.offset);
        let spool = Spool {
            file,
            unread: 0..0,
            id: position.id.clone(),
            applied: offset,
            failure: None,
            is_ending: false,
            is_dropped: false,
        };
        let shared = Arc::new(Shared { spool: Mutex::new(spool), changed: Condvar::new() });
        let mut receiver = Receiver { shared: Arc::clone(&shared), source, connect, position };
        std::thread::Builder::new().name("import-feed".to_owned()).spawn(move || {
            let failure = receiver.run().err();
            receiver.shared.spool.lock().failure = failure;
            receiver.shared.changed.notify_all();
        })?;
        Ok(Self { shared, chunk: Vec::new(), taken: 0, offset })
    }

    /// The place of the next byte.
    pub fn position(&self) -> Position {
        Position { id: self.shared.spool.lock().id.clone(), offset: self.offset }
    }

    /// Bytes that have arrived, and are not read yet.
    pub fn backlog(&self) -> u64 {
        let unread = self.shared.spool.lock().unread.clone();
        (self.chunk.len() - self.taken) as u64 + unread.end - unread.start
    }

    /// Returns whether a read would find bytes or the end, after waiting for up to `timeout`.
    pub fn is_ready(&self, timeout: Duration) -> bool {
        if self.taken < self.chunk.len() {
            return true;
        }
        let is_idle = |spool: &mut Spool| spool.unread.is_empty() && spool.failure.is_none();
        let mut spool = self.shared.spool.lock();
        self.shared.changed.wait_while_for(&mut spool, is_idle, timeout);
        !is_idle(&mut spool)
    }

    /// Tells the source that the target has all commands that were read.
    pub fn acknowledge(&self) {
        self.shared.spool.lock().applied = self.offset;
    }

    /// Ends the stream at the next broken connection.
    pub fn stop_reconnecting(&self) {
        self.shared.spool.lock().is_ending = true;
    }

    /// Takes the reason why the stream has ended.
    pub fn take_failure(&self) -> Option<Error> {
        self.shared.spool.lock().failure.take()
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        let mut spool = self.shared.spool.lock();
        (spool.is_ending, spool.is_dropped) = (true, true);
    }
}

impl Read for Feed {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let len = self.fill_buf()?.read(buffer)?;
        self.consume(len);
        Ok(len)
    }
}

impl BufRead for Feed {
    fn fill_buf(&mut self) -> std::io::Result<&[u8]> {
        if self.taken == self.chunk.len() {
            // The thread ends after its own timeouts, so this wait has a limit.
            while !self.is_ready(ANSWER_WITHIN) {}
            let mut spool = self.shared.spool.lock();
            let len = CHUNK_LEN.min(spool.unread.end - spool.unread.start);
            self.chunk.resize(len as usize, 0);
            self.taken = 0;
            spool.file.read_exact_at(&mut self.chunk, spool.unread.start)?;
            spool.unread.start += len;
            if spool.unread.is_empty() {
                spool.unread = 0..0;
            }
        }
        Ok(&self.chunk[self.taken..])
    }

    fn consume(&mut self, len: usize) {
        self.taken += len;
        self.offset += len as u64;
    }
}

/// The thread's side.
struct Receiver {
    shared: Arc<Shared>,
    source: Connection,
    connect: Connect,
    /// The end of the received bytes.
    position: Position,
}

impl Receiver {
    fn run(&mut self) -> Result<(), Error> {
        loop {
            let mut failure = match self.receive() {
                Err(lost @ Error::Lost(..)) => lost,
                ended => return ended,
            };
            let start = Instant::now();
            loop {
                if self.shared.spool.lock().is_ending || start.elapsed() > RECONNECT_WITHIN {
                    return Err(failure);
                }
                match self.reconnect() {
                    Ok(()) => break,
                    Err(Error::Gap) => return Err(Error::Gap),
                    Err(error) => failure = error,
                }
                std::thread::sleep(BEAT);
            }
        }
    }

    /// Copies bytes to the file until the reader is gone.
    fn receive(&mut self) -> Result<(), Error> {
        let (source, mut heard_at, mut next_beat) =
            (&mut self.source, Instant::now(), Instant::now());
        loop {
            if Instant::now() >= next_beat {
                let spool = self.shared.spool.lock();
                if spool.is_dropped {
                    return Ok(());
                }
                source.queue(&["REPLCONF", "ACK", &spool.applied.to_string()]);
                drop(spool);
                source.flush()?;
                next_beat = Instant::now() + BEAT;
            }
            let len = match source.input.fill_buf() {
                Ok([]) => return Err(source.lost(client::closed())),
                Ok(bytes) => {
                    let mut spool = self.shared.spool.lock();
                    spool.file.write_all_at(bytes, spool.unread.end)?;
                    spool.unread.end += bytes.len() as u64;
                    bytes.len()
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                // An idle source sends `PING` every ten seconds.
                Err(error) if is_late(&error) && heard_at.elapsed() < ANSWER_WITHIN => continue,
                Err(error) => return Err(source.lost(error)),
            };
            source.input.consume(len);
            self.position.offset += len as u64;
            heard_at = Instant::now();
            self.shared.changed.notify_all();
        }
    }

    fn reconnect(&mut self) -> Result<(), Error> {
        let mut source = Connection::to_source(&self.connect)?;
        introduce(&mut source, true)?;
        let next = (self.position.offset + 1).to_string();
        let answer = source.ask(&[b"PSYNC", self.position.id.as_bytes(), next.as_bytes()])?;
        let Reply::Status(status) = answer else { return Err(source.foreign()) };
        // The source has a new id after a failover.
        match status.strip_prefix("CONTINUE").ok_or(Error::Gap)?.trim() {
            "" => {}
            id => id.clone_into(&mut self.position.id),
        }
        self.shared.spool.lock().id.clone_from(&self.position.id);
        source.input.get_ref().set_timeout(POLL_EVERY).map_err(|error| source.lost(error))?;
        self.source = source;
        Ok(())
    }
}
