//! The commands of all clients as lines, for clients that have sent `MONITOR`.
//!
//! All monitors read one buffer, each from its own position. The lines of a transaction or script wait in [`Lines`]
//! until it has ended, because it may run again. Without a monitor, a command pays one atomic load.

use crate::client::{Client, Ended};
use crate::commands::command::{Command, Flags};
use crate::stats::secrets;
use parking_lot::Mutex;
use slotcask_net::Address;
use slotcask_resp::{Arguments, Replies};
use std::collections::VecDeque;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{SystemTime, UNIX_EPOCH};

/// A monitor with more unread bytes than this is disconnected at the next command, like a subscriber.
const UNREAD_MAX: usize = 32 << 20;

/// A line shows at most this number of bytes of its command's arguments.
const SHOWN_MAX: usize = 1 << 20;

/// A transaction or script shows no more commands once its lines have this size.
const LINES_MAX: usize = 8 << 20;

/// Number of bytes after which a monitor's turn ends with the current line.
const AT_ONCE: usize = 64 << 10;

/// All monitors of the process.
#[derive(Debug, Default)]
pub struct Monitors {
    is_on: AtomicBool,
    shared: Mutex<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    /// The lines that some monitor has not read, encoded for the wire.
    bytes: VecDeque<u8>,
    readers: Vec<Reader>,
}

#[derive(Debug)]
struct Reader {
    client: Arc<Client>,
    /// Number of bytes at the end of the buffer that the client has not read.
    unread: usize,
    waker: Option<Waker>,
}

impl Shared {
    /// Drops the lines that all monitors have read.
    fn trim(&mut self) {
        let unread = self.readers.iter().map(|reader| reader.unread).max().unwrap_or(0);
        self.bytes.drain(..self.bytes.len() - unread);
        if unread == 0 {
            self.bytes.shrink_to(AT_ONCE);
        }
    }
}

impl Monitors {
    /// Returns whether a client monitors.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Makes a client a monitor. It gets the commands that end after this call.
    pub fn add(self: &Arc<Self>, client: &Arc<Client>) -> Monitor {
        let mut shared = self.shared.lock();
        shared.readers.push(Reader { client: Arc::clone(client), unread: 0, waker: None });
        self.is_on.store(true, Ordering::Relaxed);
        client.is_monitor.store(true, Ordering::Relaxed);
        Monitor { monitors: Arc::clone(self), client: Arc::clone(client) }
    }

    /// Shows a command at once.
    #[cold]
    pub fn show(&self, command: &Command, source: Source, arguments: Arguments<'_>) {
        if is_shown(command) {
            let mut line = Vec::new();
            write_line(source, arguments, &mut line);
            self.send(&line);
        }
    }

    fn send(&self, lines: &[u8]) {
        let mut shared = self.shared.lock();
        shared.readers.retain_mut(|reader| {
            if reader.unread > UNREAD_MAX {
                let (client, unread) = (reader.client.address, reader.unread);
                tracing::warn!(%client, unread, "connection closed: the client does not read the commands of MONITOR");
                reader.client.end(Ended::Answer);
                return false;
            }
            reader.unread += lines.len();
            reader.waker.take().into_iter().for_each(Waker::wake);
            true
        });
        shared.bytes.extend(lines);
        shared.trim();
    }
}

/// A client's place among the monitors. Dropping it ends the monitoring.
#[derive(Debug)]
pub struct Monitor {
    monitors: Arc<Monitors>,
    client: Arc<Client>,
}

impl Monitor {
    /// Waits for lines, and writes some of them.
    pub fn poll(&self, context: &Context<'_>, replies: &mut Replies) -> Poll<()> {
        let mut shared = self.monitors.shared.lock();
        let Shared { bytes, readers } = &mut *shared;
        // A client without a place is being disconnected.
        let reader = readers.iter_mut().find(|reader| reader.client.id == self.client.id);
        let Some(reader) = reader else { return Poll::Pending };
        if reader.unread == 0 {
            reader.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        // Whole lines only, because answers to the client's own commands may follow.
        let (begin, least) = (bytes.len() - reader.unread, reader.unread.min(AT_ONCE) - 1);
        let rest = bytes.range(begin + least..).position(|byte| *byte == b'\n');
        let len = least + rest.expect("the buffer ends with a line feed") + 1;
        replies.begin();
        replies.buffer().extend(bytes.range(begin..begin + len));
        reader.unread -= len;
        shared.trim();
        Poll::Ready(())
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        let mut shared = self.monitors.shared.lock();
        shared.readers.retain(|reader| reader.client.id != self.client.id);
        shared.trim();
        self.monitors.is_on.store(!shared.readers.is_empty(), Ordering::Relaxed);
        self.client.is_monitor.store(false, Ordering::Relaxed);
    }
}

/// The database of a command, and the address of its client; `None` for a command of a script.
pub type Source = (u8, Option<Address>);

/// The lines of a running command, with those of its transaction or script.
#[derive(Debug)]
pub struct Lines {
    monitors: Arc<Monitors>,
    bytes: Vec<u8>,
    /// Number of commands beyond [`LINES_MAX`], and the source of the last one.
    omitted: Option<(usize, Source)>,
}

impl Lines {
    /// Begins without lines.
    pub fn new(monitors: &Arc<Monitors>) -> Self {
        Self { monitors: Arc::clone(monitors), bytes: Vec::new(), omitted: None }
    }

    /// Adds the line of a command.
    pub fn add(&mut self, command: &Command, source: Source, arguments: Arguments<'_>) {
        if !is_shown(command) {
            return;
        }
        if self.bytes.len() < LINES_MAX {
            write_line(source, arguments, &mut self.bytes);
        } else {
            self.omitted = Some((self.omitted.map_or(1, |(count, _)| count + 1), source));
        }
    }

    /// Sends the lines to the monitors.
    pub fn send(mut self) {
        if let Some((count, source)) = self.omitted {
            write_head(source, &mut self.bytes);
            let _ = write!(self.bytes, " \"... ({count} more commands)\"\r\n");
        }
        if !self.bytes.is_empty() {
            self.monitors.send(&self.bytes);
        }
    }
}

/// As in Redis, monitors see no administrative commands.
fn is_shown(command: &Command) -> bool {
    !command.flags.contains(Flags::ADMIN)
}

// Writing to a vector cannot fail.
fn write_head((db, address): Source, line: &mut Vec<u8>) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let _ = write!(line, "+{}.{:06} [{db} ", now.as_secs(), now.subsec_micros());
    let _ = match address {
        None => write!(line, "lua]"),
        Some(Address::Unix(path)) => write!(line, "unix:{path}]"),
        Some(address) => write!(line, "{address}]"),
    };
}

fn write_line(source: Source, arguments: Arguments<'_>, line: &mut Vec<u8>) {
    write_head(source, line);
    let mut room = SHOWN_MAX;
    for (at, word) in secrets::redacted(arguments).enumerate() {
        if room == 0 {
            let _ = write!(line, " \"... ({} more arguments)\"", arguments.len() - at);
            break;
        }
        let (shown, rest) = word.split_at(word.len().min(room));
        room = room.saturating_sub(shown.len() + 3);
        line.extend_from_slice(b" \"");
        shown.iter().for_each(|byte| escape(*byte, line));
        if !rest.is_empty() {
            let _ = write!(line, "... ({} more bytes)", rest.len());
        }
        line.push(b'"');
    }
    line.extend_from_slice(b"\r\n");
}

/// Writes a byte as `redis-cli` reads it between double quotes.
fn escape(byte: u8, line: &mut Vec<u8>) {
    match byte {
        b'\'' => line.push(byte),
        0x07 => line.extend_from_slice(b"\\a"),
        0x08 => line.extend_from_slice(b"\\b"),
        _ => line.extend(byte.escape_ascii()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: u64) -> Arc<Client> {
        Arc::new(Client::new(id, (Address::Unix("s"), None), false, 0, true))
    }

    #[test]
    fn a_monitor_that_does_not_read_is_disconnected_and_frees_its_lines() {
        let (monitors, slow, quick) = (Arc::new(Monitors::default()), client(1), client(2));
        let places = (monitors.add(&slow), monitors.add(&quick));
        let lines = [&b"+"[..], &[b'x'; 99_997], b"\r\n"].concat().repeat(10);
        let (context, mut replies) = (Context::from_waker(Waker::noop()), Replies::new(0));
        for _ in 0..UNREAD_MAX / lines.len() + 2 {
            assert_eq!(slow.ended(), Ended::Not);
            monitors.send(&lines);
            while places.1.poll(&context, &mut replies).is_ready() {
                assert_eq!(replies.buffer().split().len(), 100_000, "one whole line");
            }
        }
        assert_eq!((slow.ended(), quick.ended()), (Ended::Answer, Ended::Not));
        assert!(monitors.shared.lock().bytes.capacity() <= AT_ONCE);
        drop(places);
        assert!(!monitors.is_on());
    }

    #[test]
    fn long_commands_and_scripts_are_cut() {
        let bytes = [&b"set"[..], &vec![b'x'; 2 * SHOWN_MAX]].concat();
        let places = [(0, 3), (3, bytes.len()), (3, 4), (3, 4)];
        let (monitors, set) =
            (Arc::new(Monitors::default()), crate::commands::find(b"set").unwrap());
        let (_place, mut lines) = (monitors.add(&client(1)), Lines::new(&monitors));
        (0..11).for_each(|_| lines.add(set, (0, None), Arguments::new(&bytes, &places)));
        lines.send();
        let text = String::from_utf8(monitors.shared.lock().bytes.clone().into()).unwrap();
        let cut = format!("x... ({} more bytes)\" \"... (2 more arguments)\"\r\n", SHOWN_MAX + 6);
        assert_eq!(text.matches(&cut).count(), 8);
        assert!(text.ends_with(" [0 lua] \"... (3 more commands)\"\r\n"));
    }
}
