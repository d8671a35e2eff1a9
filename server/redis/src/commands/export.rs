//! `SLOTCASK.EXPORT`: a dump of all keys, in pieces. A thread writes the dump, and waits whenever a piece is ready.

use crate::commands::options::integer;
use crate::commands::{CommandError, Context, Done};
use crate::export::Export;
use slotcask_rdb::{Dialect, Version};
use slotcask_resp::Arguments;
use std::io::{self, Write};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum bytes of a piece.
const PIECE_MAX: usize = 1 << 20;

/// An export ends if its client asks for no piece for this long, because its snapshot holds memory and files.
const ASK_WITHIN: Duration = Duration::from_secs(60);

/// Limits the number of threads.
static RUNNING: Semaphore = Semaphore::const_new(4);

/// The next bytes of a dump; `None` at its end.
type Piece = io::Result<Option<Vec<u8>>>;

/// The export of a connection. Each request carries the channel for its piece. Dropping this ends the thread.
#[derive(Debug)]
pub struct Exporting(Sender<Sender<Piece>>);

/// The thread's side.
struct Pieces {
    requests: Receiver<Sender<Piece>>,
    len_max: usize,
}

impl Pieces {
    fn send(&self, piece: Piece) -> io::Result<()> {
        let client =
            self.requests.recv_timeout(ASK_WITHIN).map_err(|_| io::ErrorKind::BrokenPipe)?;
        client.send(piece).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = bytes.len().min(self.len_max);
        self.send(Ok(Some(bytes[..len].to_vec()))).map(|()| len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn begin(
    context: &Context<'_>,
    version: Version,
    dialect: Dialect,
) -> Result<Exporting, CommandError> {
    let busy = |_| CommandError::text("ERR four exports are running: wait until one has ended");
    let (permit, export) =
        (RUNNING.try_acquire().map_err(busy)?, Export::begin(&context.server.keyspace)?);
    let (sender, requests) = channel();
    let mut pieces =
        Pieces { requests, len_max: PIECE_MAX.min(context.server.settings.answer_max / 2) };
    let thread = std::thread::Builder::new().name("serve-export".to_owned()).spawn(move || {
        let written = export.dialect(dialect).write(&mut pieces, version);
        drop(permit);
        if !written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
            // The client may be gone.
            let _ = pieces.send(written.map(|()| None));
        }
    });
    thread.map_err(|error| CommandError::Text(format!("ERR no thread for the export: {error}")))?;
    Ok(Exporting(sender))
}

/// `SLOTCASK.EXPORT version`.
pub fn export(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let number = u16::try_from(integer(arguments.get(1))?).unwrap_or(0);
    let dialect = Dialect::of(number);
    let version = Version::of(number).or(dialect.map(|_| Version::V11));
    let version =
        version.ok_or_else(|| CommandError::text("ERR the version is 9, 10, 11, 12 or 80"))?;
    let exporting = match context.session.exporting.take() {
        Some(exporting) => exporting,
        None => begin(context, version, dialect.unwrap_or_default())?,
    };
    let (sender, piece) = channel();
    // If the thread has ended, the request is dropped, and no piece arrives.
    let _ = exporting.0.send(sender);
    let late =
        |_| CommandError::text("ERR the export has ended, because its client paused for a minute");
    let failed = |error| CommandError::Text(format!("ERR the export failed: {error}"));
    let piece = piece.recv().map_err(late)?.map_err(failed)?;
    context.replies.bulk_or_null(piece.as_deref());
    context.session.exporting = piece.map(|_| exporting);
    Ok(())
}
