//! Verifies a dump, and compares its keys with the limits of a server.

use crate::error::describe;
use crate::limits::{Limits, Needs};
use crate::progress::step;
use crate::{Error, Progress, Stage};
use slotcask_rdb::{Item, Kind, Reader, Skipped, StreamId, is_disputed_len};
use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek};
use xxhash_rust::xxh3::xxh3_128;

/// Maximum bytes of a string or block. Redis writes blocks of up to about 1 GiB, and loads larger ones. An export puts
/// 100 entries of a stream into one block, and each may have 16 MiB.
pub const BLOCK_LEN_MAX: usize = 2 << 30;

/// Items between two reports of progress.
pub const STEP_LEN: u64 = 4096;

/// Most items in a small piece. Only the first command for a key refuses repeated members.
pub const PIECE_LEN: usize = 1000;

/// The contents of a dump.
#[derive(Debug, Clone, Default)]
pub struct Contents {
    /// Number of keys.
    pub keys: u64,
    /// Bytes of the file.
    pub size: u64,
    /// Everything but keys.
    pub skipped: Skipped,
}

/// A dump that can be read several times.
pub trait Dump {
    /// Returns a reader from its start, and its bytes.
    ///
    /// # Errors
    /// If its file fails.
    fn pass(&self) -> io::Result<(Box<dyn Read + '_>, u64)>;
}

impl Dump for File {
    fn pass(&self) -> io::Result<(Box<dyn Read + '_>, u64)> {
        let mut file = self;
        file.rewind()?;
        Ok((Box::new(file), file.metadata()?.len()))
    }
}

/// Begins a pass over a dump.
pub fn open<'a>(
    file: &'a dyn Dump,
    stage: Stage,
    progress: &mut dyn Progress,
) -> Result<Reader<BufReader<Box<dyn Read + 'a>>>, Error> {
    let (input, size) = file.pass()?;
    progress.begin(stage, Some(size));
    Ok(Reader::new(BufReader::with_capacity(256 << 10, input), BLOCK_LEN_MAX)?)
}

/// Reads a whole dump, and warns of streams that newer releases of Redis cannot read.
///
/// # Errors
/// If it is damaged.
pub fn verify(file: &dyn Dump, progress: &mut dyn Progress) -> Result<Contents, Error> {
    let (mut reader, mut keys) = (open(file, Stage::Check, progress)?, 0);
    while let Some(key) = reader.next_key()? {
        let (mut first, mut count) = (None, 0_u64);
        reader.timed_items(|item, _| {
            if let Item::Entry(id, words) = item
                && let Some(word) = words.iter().find(|word| is_disputed_len(word.len()))
            {
                first.get_or_insert((id, word.len()));
                count += 1;
            }
            Ok::<(), Error>(())
        })?;
        if let Some((StreamId { ms, sequence }, len)) = first {
            progress.notice(&format!(
                "warning: Redis 8.8 and Valkey 9.1 crash on {}: its entry {ms}-{sequence} has a string of {len} bytes (such entries: {count}). Load the dump into Redis 7.2 or older, or XDEL these entries and export again",
                describe(key.database, &key.name)
            ));
        }
        keys += 1;
        if keys % 64 == 0 {
            step(progress, reader.offset())?;
        }
    }
    Ok(Contents { keys, size: reader.offset(), skipped: reader.into_skipped() })
}

/// Reads a value. Returns its needs, and whether its first piece has a member twice. `members` is a reused buffer.
pub fn measure(
    reader: &mut Reader<impl Read>,
    kind: Kind,
    keeps_times: bool,
    members: &mut HashSet<u128>,
    progress: &mut dyn Progress,
) -> Result<(Needs, bool), Error> {
    let (mut len, mut is_repeated, offset) = (0, false, reader.offset());
    let mut needs = Needs::default();
    members.clear();
    reader.timed_items(|item, expires_at_ms| {
        if let Item::Element(name) | Item::Field(name, _) | Item::Scored(name, _) = item
            && kind != Kind::List
            && members.len() < PIECE_LEN
        {
            is_repeated |= !members.insert(xxh3_128(name));
        }
        needs.add(kind, item, expires_at_ms.filter(|_| keeps_times));
        len += 1;
        if len % STEP_LEN == 0 { step(progress, offset) } else { Ok(()) }
    })?;
    Ok((needs, is_repeated))
}

/// As [`verify`], and also fails for a key that a server would refuse.
pub fn check(
    file: &dyn Dump,
    limits: &Limits,
    progress: &mut dyn Progress,
) -> Result<Contents, Error> {
    let mut reader = open(file, Stage::Check, progress)?;
    let (mut keys, mut members) = (0, HashSet::new());
    // Damage can look like an exceeded limit, so only the checksum at the end decides between them.
    let mut first_refusal = None;
    while let Some(key) = reader.next_key()? {
        let (needs, is_repeated) = measure(&mut reader, key.kind, true, &mut members, progress)?;
        if first_refusal.is_none() {
            let repeated =
                || is_repeated.then(|| Error::Repeated(describe(key.database, &key.name)));
            first_refusal = limits.admit(&key, key.database, &needs).err().or_else(repeated);
        }
        keys += 1;
        if keys % 64 == 0 {
            step(progress, reader.offset())?;
        }
    }
    let size = reader.offset();
    first_refusal.map_or_else(|| Ok(Contents { keys, size, skipped: reader.into_skipped() }), Err)
}
