//! Gets a dump from a running server: as a replica does, or key by key.

use crate::check::BLOCK_LEN_MAX;
use crate::connection::ANSWER_WITHIN;
use crate::error::{describe, is_unsupported};
use crate::load::now_ms;
use crate::progress::step;
use crate::run::Run;
use crate::{Connection, Error, Progress, Side, Stage, aof};
use slotcask_rdb::{Dialect, Item, Key, Payload, Reader, Writer};
use slotcask_resp::client::{self, Reply, is_late};
use std::fs::File;
use std::io::{BufRead, ErrorKind, Read, Write};
use std::time::{Duration, Instant};

/// Length of the mark that ends a dump of unknown size.
const MARK_LEN: usize = 40;

/// Interval at which a wait for the source looks for other work.
pub const POLL_EVERY: Duration = Duration::from_millis(100);

/// Number of `DUMP`s in flight. The source keeps their answers in memory.
const DUMPS_LEN: usize = 100;

/// A place in the source's stream of commands.
#[derive(Debug, Clone)]
pub struct Position {
    /// The source's replication id.
    pub id: String,
    /// Bytes of the stream before this place.
    pub offset: u64,
}

/// Copies a dump or an append-only file from a pipe to a temporary file.
///
/// # Errors
/// If the pipe or the file fails, or the input does not begin like one.
pub fn spool(pipe: &mut dyn Read) -> Result<File, Error> {
    // An endless stream of other bytes must not fill the disk.
    let (mut signature, mut file) = (Vec::new(), tempfile::tempfile()?);
    pipe.take(9).read_to_end(&mut signature)?;
    if !aof::is_log(&signature) {
        Reader::new(&signature[..], 0)?;
    }
    std::io::copy(&mut signature.chain(pipe), &mut file)?;
    Ok(file)
}

/// Announces what this client understands. Older releases refuse some of the options, which does no harm.
pub fn introduce(source: &mut Connection, follows: bool) -> Result<(), Error> {
    let options: [[&[u8]; 2]; 4] =
        [[b"capa", b"eof"], [b"capa", b"psync2"], [b"version", b"9.0.0"], [b"rdb-only", b"1"]];
    for [name, value] in &options[..if follows { 3 } else { 4 }] {
        source.permits(&[b"REPLCONF", name, value])?;
    }
    Ok(())
}

/// Waits until bytes have arrived.
fn wait(source: &mut Connection, done: u64, progress: &mut dyn Progress) -> Result<(), Error> {
    let start = Instant::now();
    loop {
        step(progress, done)?;
        match source.input.fill_buf() {
            Ok([]) => return Err(source.lost(client::closed())),
            Ok(_) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if is_late(&error) && start.elapsed() < ANSWER_WITHIN => {}
            Err(error) => return Err(source.lost(error)),
        }
    }
}

/// Returns the next line that is not empty. The source sends an empty line each second while it prepares the dump.
fn next_line(source: &mut Connection, progress: &mut dyn Progress) -> Result<Vec<u8>, Error> {
    loop {
        let line = client::line(&mut source.input).map_err(|error| source.lost(error))?;
        if !line.is_empty() {
            return Ok(line);
        }
        step(progress, 0)?;
    }
}

/// Writes the source's dump to `file`, and returns the position of the commands that follow it.
pub fn replicate(
    source: &mut Connection,
    mut file: &File,
    follows: bool,
    progress: &mut dyn Progress,
) -> Result<Position, Error> {
    progress.begin(Stage::Download, None);
    introduce(source, follows)?;
    source.queue(&["PSYNC", "?", "-1"]);
    source.flush()?;
    let answer = String::from_utf8_lossy(&next_line(source, progress)?).into_owned();
    if let Some(refusal) = answer.strip_prefix('-') {
        let is_general = ["NOAUTH", "LOADING", "DENIED"].iter().any(|it| refusal.starts_with(it));
        return Err(match refusal.to_owned() {
            answer if is_general => {
                Error::Refused { side: Side::Source, what: "PSYNC".into(), answer }
            }
            answer => Error::NoReplication(answer),
        });
    }
    let position = answer.strip_prefix("+FULLRESYNC ").and_then(|rest| {
        let (id, offset) = rest.split_once(' ')?;
        Some(Position { id: id.to_owned(), offset: offset.parse::<i64>().ok()?.try_into().ok()? })
    });
    let position = position.ok_or_else(|| source.foreign())?;
    let head = next_line(source, progress)?;
    let mark = head.strip_prefix(b"$EOF:").filter(|mark| mark.len() == MARK_LEN);
    let size = head.strip_prefix(b"$").and_then(client::number::<u64>);
    if mark.is_none() && size.is_none() {
        return Err(source.foreign());
    }
    progress.begin(Stage::Download, size);
    source.input.get_ref().set_timeout(POLL_EVERY).map_err(|error| source.lost(error))?;
    // After a mark, the source sends nothing until the first acknowledgement. So the mark is at the end of a read.
    let (mut done, mut tail) = (0, Vec::new());
    while size != Some(done) && mark != Some(&tail) {
        wait(source, done, progress)?;
        let arrived = source.input.buffer();
        let len = size.map_or(u64::MAX, |size| size - done).min(arrived.len() as u64) as usize;
        file.write_all(&arrived[..len])?;
        tail.extend_from_slice(&arrived[len.saturating_sub(MARK_LEN)..len]);
        tail.drain(..tail.len().saturating_sub(MARK_LEN));
        source.input.consume(len);
        done += len as u64;
    }
    file.set_len(size.unwrap_or_else(|| done - MARK_LEN as u64))?;
    Ok(position)
}

/// Writes a dump with the keys that `SCAN` finds. Each key is from another moment.
pub fn scan(
    source: &mut Connection,
    file: &File,
    run: &mut Run<'_>,
    progress: &mut dyn Progress,
) -> Result<(), Error> {
    progress.begin(Stage::Download, None);
    let (mut writer, mut done) = (Writer::timed(file, Dialect::Valkey), 0);
    // Releases before 7.0 report only the remaining time.
    let is_absolute = source.permits(&[b"PEXPIRETIME", b""])?;
    let expiry = if is_absolute { "PEXPIRETIME" } else { "PTTL" };
    for database in source.databases()?.iter().map(|it| it.number) {
        source.scan(database, |source, page| {
            let page: Vec<_> = page.iter().filter(|name| run.chooses(database, name)).collect();
            step(progress, done)?;
            for names in page.chunks(DUMPS_LEN) {
                for name in names {
                    source.queue(&[&b"DUMP"[..], name]);
                    source.queue(&[expiry.as_bytes(), &name[..]]);
                }
                source.flush()?;
                for name in names {
                    let what =
                        |command| move || format!("{command} for {}", describe(database, name));
                    let value = source.receive(what("DUMP"))?;
                    let expires_at_ms = match source.receive(what(expiry))? {
                        Reply::Integer(-1) => None,
                        Reply::Integer(at @ 0..) if is_absolute => Some(at),
                        Reply::Integer(ttl @ 0..) => Some(now_ms().saturating_add(ttl)),
                        // The key was removed meanwhile.
                        _ => continue,
                    };
                    let Reply::Bulk(value) = value else { continue };
                    match copy(&mut writer, (database, name), expires_at_ms, &value) {
                        Err(Error::Dump(error)) if is_unsupported(&error) => {
                            run.refuse((database, name), error.into())
                        }
                        copied => copied?,
                    }
                    done += value.len() as u64;
                }
                step(progress, done)?;
            }
            Ok(())
        })?;
    }
    Ok(writer.finish().map(drop)?)
}

/// Verifies a payload. Returns it with its length, as [`Writer::key`] counts it.
pub fn verified<'a>(
    bytes: &'a [u8],
    (database, name): (u64, &[u8]),
) -> Result<(Payload<'a>, u64), slotcask_rdb::Error> {
    let mut len = 0;
    let payload = Payload::new(bytes).and_then(|payload| {
        let count = |item: Item<'_>, _| {
            len += u64::from(!matches!(item, Item::State(_) | Item::Group(_)));
            Ok(())
        };
        payload.timed_items(BLOCK_LEN_MAX, count).map(|()| payload)
    });
    let with_key = |error| slotcask_rdb::Error { key: Some((database, name.to_vec())), ..error };
    Ok((payload.map_err(with_key)?, len))
}

fn copy(
    writer: &mut Writer<&File>,
    (database, name): (u64, &[u8]),
    expires_at_ms: Option<i64>,
    value: &[u8],
) -> Result<(), Error> {
    let (payload, len) = verified(value, (database, name))?;
    writer.timed_key(
        &Key { database, name: name.to_vec(), kind: payload.kind(), expires_at_ms },
        len,
        true,
    )?;
    payload.timed_items(BLOCK_LEN_MAX, |item, at| Ok(writer.timed_item(item, at)?))
}
