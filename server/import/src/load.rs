//! Writes values to the target.
//!
//! A value that fits one piece is one `RESTORE`. A larger one grows under a temporary name, by `SLOTCASK.EXTEND`, and is
//! renamed when it is whole. That name expires, so a killed import leaves it only for a while.
//!
//! The members of a set, hash or sorted set fall into random rows, so a piece rewrites up to one row for each member, and
//! at most the whole value. Such a value therefore grows by **large pieces**, for as long as those cost less.

use crate::check::{self, Dump, PIECE_LEN};
use crate::progress::step;
use crate::target::Target;
use crate::{Error, Progress, Stage, fields, replay, slots};
use slotcask_rdb::{Consumer, Group, Item, Key, Kind, PayloadWriter, StreamState, Version};
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

/// A small piece ends when it has this many bytes.
pub const PIECE_SIZE: usize = 256 << 10;

/// Most items in a large piece. This limits the memory and the time that the target needs for it.
const LARGE_PIECE_LEN: usize = 2 << 20;

/// Number of large pieces after which a rewrite of the value costs about as much as a row for each member of a piece.
const LARGE_PIECES: usize = 4;

/// Items of a larger average size nearly fill their rows, and stay in small pieces.
const ITEM_SIZE_MAX: usize = 256;

/// Upper bound on the bytes of an item in a payload, besides [`Item::size`].
const ITEM_REST: usize = 10;

/// Longest string that is one piece.
pub const WHOLE_STRING_MAX: usize = 8 << 20;

/// Time to live of an unfinished value, in milliseconds: one day.
const UNFINISHED_TTL_MS: &[u8] = b"86400000";

/// The temporary name, which also identifies this process.
pub static UNFINISHED: LazyLock<String> =
    LazyLock::new(|| format!("slotcask-import:{}:{}", now_ms(), std::process::id()));

pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64
}

/// Returns whether a key has expired on a clock that is `lead_ms` ahead.
pub fn has_expired(key: &Key, lead_ms: i64) -> bool {
    key.expires_at_ms.is_some_and(|at| at <= now_ms().saturating_add(lead_ms))
}

/// The numbers of keys that were written, and that had expired.
#[derive(Debug, Clone, Copy, Default)]
pub struct Loaded {
    pub keys: u64,
    pub expired: u64,
}

/// Writes the keys of a verified dump to the databases that `place` returns. Also skips the keys at
/// whose positions `is_wanted` is false, and clears it for those that have expired.
pub fn load(
    file: &dyn Dump,
    place: impl Fn(&Key) -> Option<u64>,
    is_wanted: &mut [bool],
    target: &mut Target,
    progress: &mut dyn Progress,
) -> Result<Loaded, Error> {
    let mut is_wanted = is_wanted.iter_mut();
    let (mut reader, mut loaded) = (check::open(file, Stage::Load, progress)?, Loaded::default());
    loop {
        let mut key = match reader.next_key() {
            Ok(Some(key)) => key,
            Ok(None) => break,
            Err(error) if reader.skip_unsupported(&error)? => {
                target.keep_alive()?;
                step(progress, reader.offset())?;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let database = place(&key);
        if target.postpones {
            key.expires_at_ms = key.expires_at_ms.map(replay::postponed);
        }
        let mut flag = is_wanted.next();
        let is_skipped =
            flag.as_deref_mut().is_some_and(|it| !std::mem::take(it)) || database.is_none();
        if is_skipped || has_expired(&key, target.lead_ms) {
            let (offset, mut len) = (reader.offset(), 0);
            reader.timed_items(|_, _| {
                if len % check::STEP_LEN == 0 {
                    target.keep_alive()?;
                    step(progress, offset)?;
                }
                len += 1;
                Ok::<(), Error>(())
            })?;
            loaded.expired += u64::from(!is_skipped);
            continue;
        }
        target.select(database.unwrap_or(key.database));
        // The reader is busy during a value, so the items stand in for its offset.
        let (mut offset, mut len) = (reader.offset(), 0);
        let is_written = write(target, &key, |value| {
            reader.timed_items(|item, expires_at_ms| {
                (offset, len) = (offset + item.size() as u64, len + 1);
                if len % check::STEP_LEN == 0 {
                    step(progress, offset)?;
                }
                value.push(item, expires_at_ms)
            })
        })?;
        loaded.keys += u64::from(is_written);
        if let Some(flag) = flag {
            *flag = is_written;
        }
        if loaded.keys % 64 == 0 {
            step(progress, reader.offset())?;
        }
    }
    target.wait().map(|()| loaded)
}

/// Writes the value that `fill` pushes, to the selected database. Returns false if it is empty or has expired meanwhile.
pub fn write(
    target: &mut Target,
    key: &Key,
    fill: impl FnOnce(&mut Value<'_>) -> Result<(), Error>,
) -> Result<bool, Error> {
    let piece = PayloadWriter::new(key.kind, Version::V11);
    let mut value = Value {
        target,
        key,
        piece,
        len: 0,
        sent: (0, 0),
        state: None,
        is_large: false,
        has_anchor: false,
    };
    let written = fill(&mut value).and_then(|()| value.finish());
    if value.is_large && !matches!(written, Ok(true) | Err(Error::Lost(..))) {
        // If this fails, the name expires.
        let name = unfinished(target, key);
        let _ = target.write(&[&b"DEL"[..], &name]).and_then(|()| target.wait());
    }
    written
}

/// The temporary name of a key. `RENAME` needs both in one hash slot.
fn unfinished(target: &Target, key: &Key) -> Vec<u8> {
    let name = UNFINISHED.as_bytes();
    if target.has_hash_slots { slots::beside(name, &key.name) } else { name.to_vec() }
}

/// A value that is being written.
pub struct Value<'a> {
    target: &'a mut Target,
    key: &'a Key,
    piece: PayloadWriter,
    /// Number of items in the piece.
    len: usize,
    /// Number of the items in earlier pieces, and their bytes.
    sent: (usize, usize),
    /// The counters of a stream. All pieces after its entries repeat them.
    state: Option<StreamState>,
    /// A piece was sent to the temporary name.
    is_large: bool,
    /// The first piece has fields that expire. The unfinished hash then gets an extra field, so that it cannot vanish.
    has_anchor: bool,
}

impl Value<'_> {
    pub fn push(&mut self, item: Item<'_>, expires_at_ms: Option<u64>) -> Result<(), Error> {
        if let Some(at) = expires_at_ms {
            return self.push_expiring(item, i64::try_from(at).unwrap_or(i64::MAX));
        }
        match item {
            Item::String(bytes) if bytes.len() > WHOLE_STRING_MAX => {
                return bytes
                    .chunks(PIECE_SIZE)
                    .try_for_each(|it| self.add(Item::String(it), PIECE_LEN));
            }
            Item::Group(group) => return self.push_group(group),
            Item::State(state) => {
                self.state = Some(state);
                self.piece.push(item);
                self.len = self.len.max(1);
            }
            item => self.add(item, 1)?,
        }
        Ok(())
    }

    fn push_expiring(&mut self, field: Item<'_>, at_ms: i64) -> Result<(), Error> {
        let at_ms = if self.target.postpones { fields::postponed(at_ms) } else { at_ms };
        if at_ms <= now_ms().saturating_add(self.target.lead_ms) {
            return self.target.keep_alive();
        }
        if self.target.drops_field_expiry {
            return self.add(field, 1);
        }
        self.make_room(field, 1)?;
        self.has_anchor |= !self.is_large;
        self.piece.push_timed(field, Some(at_ms as u64));
        Ok(())
    }

    fn add(&mut self, item: Item<'_>, len: usize) -> Result<(), Error> {
        self.make_room(item, len).map(|()| self.piece.push(item))
    }

    /// Counts an item as `len`, after sending the piece if it is full.
    fn make_room(&mut self, item: Item<'_>, len: usize) -> Result<(), Error> {
        let (new_len, new_size) = (self.len + len, self.piece.size() + item.size());
        if self.len > 0 && (new_len > PIECE_LEN || new_size > PIECE_SIZE) {
            if !self.fits_large_piece(new_len, new_size + ITEM_REST + self.time_room(new_len)) {
                self.send_piece()?;
            } else if new_len.is_multiple_of(PIECE_LEN) {
                self.target.keep_alive()?;
            }
        }
        self.len += len;
        Ok(())
    }

    /// Bytes by which a piece with `len` items can grow when it gets its first field that expires.
    fn time_room(&self, len: usize) -> usize {
        if self.key.kind == Kind::Hash { len + 32 } else { 0 }
    }

    /// The first piece is always small, because the check of the dump has looked for repeated members only there.
    fn fits_large_piece(&self, len: usize, size: usize) -> bool {
        let ((sent_len, sent_size), size_max) = (self.sent, self.target.large_piece_max);
        matches!(self.key.kind, Kind::Set | Kind::Hash | Kind::SortedSet)
            && self.is_large
            && len <= LARGE_PIECE_LEN
            && size <= size_max.min(len * ITEM_SIZE_MAX)
            && sent_len < LARGE_PIECES * LARGE_PIECE_LEN
            && sent_size < LARGE_PIECES * size_max
    }

    /// A large group is split. Each of its parts has its own piece, because a piece names a group only once.
    fn push_group(&mut self, group: &Group) -> Result<(), Error> {
        let len = group.consumers.iter().map(|it| 1 + it.pending.len()).sum::<usize>();
        if len < PIECE_LEN {
            return self.add(Item::Group(group), 1 + len);
        }
        for consumer in &group.consumers {
            let none = consumer.pending.is_empty().then_some(&[][..]);
            for pending in consumer.pending.chunks(PIECE_LEN).chain(none) {
                let (name, pending) = (consumer.name.clone(), pending.to_vec());
                let consumers = vec![Consumer { name, pending, ..*consumer }];
                let part = Group { name: group.name.clone(), consumers, ..*group };
                self.add(Item::Group(&part), PIECE_LEN)?;
            }
        }
        Ok(())
    }

    fn take_piece(&mut self) -> Vec<u8> {
        let mut next = PayloadWriter::new(self.key.kind, Version::V11);
        self.state.into_iter().for_each(|state| next.push(Item::State(state)));
        self.sent = (self.sent.0 + self.len, self.sent.1 + self.piece.size());
        self.len = 0;
        std::mem::replace(&mut self.piece, next).finish()
    }

    fn send_piece(&mut self) -> Result<(), Error> {
        if self.has_anchor && !self.is_large {
            self.piece.push(Item::Field(UNFINISHED.as_bytes(), b""));
        }
        let (payload, name) = (self.take_piece(), &unfinished(self.target, self.key)[..]);
        let words: &[&[u8]] = match std::mem::replace(&mut self.is_large, true) {
            false => &[b"RESTORE", name, UNFINISHED_TTL_MS, &payload, b"REPLACE"],
            true => &[b"SLOTCASK.EXTEND", name, &payload],
        };
        self.target.write_for(&self.key.name, words)
    }

    fn finish(&mut self) -> Result<bool, Error> {
        let (name, expires_at_ms) = (&self.key.name[..], self.key.expires_at_ms);
        let time = expires_at_ms.unwrap_or(0).to_string();
        if self.len == 0 {
            return Ok(false);
        }
        if !self.is_large {
            let payload = self.take_piece();
            let words = [b"RESTORE", name, time.as_bytes(), &payload, b"ABSTTL", b"REPLACE"];
            let len = words.len() - usize::from(!self.target.replaces);
            return self.target.write(&words[..len]).map(|()| true);
        }
        self.send_piece()?;
        let unfinished = &unfinished(self.target, self.key)[..];
        let expiry: &[&[u8]] = match expires_at_ms {
            Some(_) => &[b"PEXPIREAT", unfinished, time.as_bytes()],
            None => &[b"PERSIST", unfinished],
        };
        let commands: &[&[&[u8]]] = match self.target.replaces {
            true => &[expiry, &[b"RENAME", unfinished, name]],
            false => &[expiry, &[b"RENAMENX", unfinished, name], &[b"DEL", unfinished]],
        };
        if self.has_anchor {
            self.target.write_for(name, &[&b"HDEL"[..], unfinished, UNFINISHED.as_bytes()])?;
        }
        // The key must not get its name unless every piece was accepted, and the temporary name must not outlast its day.
        self.target.wait()?;
        match self.target.write_together(name, commands) {
            Err(Error::Refused { .. }) if has_expired(self.key, self.target.lead_ms) => Ok(false),
            Err(Error::Refused { answer, .. })
                if self.has_anchor && answer == "ERR no such key" =>
            {
                Ok(false)
            }
            renamed => renamed.map(|()| true),
        }
    }
}
