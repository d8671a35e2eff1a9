//! Fetches a dump from a server of slotcask.

use crate::progress::step;
use crate::{Connection, Error, Progress, Reply, Side, Stage};
use slotcask_rdb::{Dialect, Version};
use std::io::Write;

/// Writes the server's keys to `file`, as they were at one moment.
///
/// # Errors
/// If the server or the file fails, or the user asks to stop.
pub fn export(
    source: Connection,
    file: impl Write,
    version: Version,
    progress: &mut dyn Progress,
) -> Result<(), Error> {
    fetch(source, file, version as u16, progress)
}

/// As [`export`] with [`Version::V11`]. If a hash has fields that expire, the dump has this format.
///
/// # Errors
/// As [`export`].
pub fn export_in(
    source: Connection,
    file: impl Write,
    dialect: Dialect,
    progress: &mut dyn Progress,
) -> Result<(), Error> {
    fetch(source, file, dialect.number(), progress)
}

fn fetch(
    mut source: Connection,
    mut file: impl Write,
    version: u16,
    progress: &mut dyn Progress,
) -> Result<(), Error> {
    progress.begin(Stage::Download, None);
    // A member of an earlier release exports its store even while it is cut off, but refuses this read.
    source.ask(&[b"DBSIZE"])?;
    let (version, mut done) = (version.to_string(), 0);
    loop {
        match source.ask(&[b"SLOTCASK.EXPORT", version.as_bytes()]) {
            Ok(Reply::Bulk(bytes)) => {
                file.write_all(&bytes)?;
                done += bytes.len() as u64;
            }
            Ok(Reply::Null) => return Ok(()),
            Ok(_) => return Err(source.foreign()),
            Err(Error::Refused { answer, .. }) if answer.starts_with("ERR unknown command") => {
                return Err(Error::Foreign(Side::Source));
            }
            Err(error) => return Err(error),
        }
        step(progress, done)?;
    }
}

/// Passes `file` to `fill`, and reports its growth.
///
/// # Errors
/// Errors of `fill`, or if the user asks to stop.
pub fn save(
    file: impl Write,
    progress: &mut dyn Progress,
    fill: impl FnOnce(&mut dyn Write) -> std::io::Result<()>,
) -> Result<(), Error> {
    progress.begin(Stage::Load, None);
    let filled = fill(&mut Reporting { file, progress, done: 0 });
    filled.map_err(|error| error.downcast().unwrap_or_else(Error::File))
}

struct Reporting<'a, W> {
    file: W,
    progress: &'a mut dyn Progress,
    done: u64,
}

impl<W: Write> Write for Reporting<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        step(self.progress, self.done).map_err(std::io::Error::other)?;
        self.file.write(bytes).inspect(|len| self.done += *len as u64)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.file.flush()
    }
}
