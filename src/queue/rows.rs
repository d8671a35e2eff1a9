//! The rows of a queue. Numbers are big-endian, as in the keys of maps.
//!
//! | key | value |
//! | --- | --- |
//! | `b`, id | the body |
//! | `d`, time, id | the [`Progress`] of a job that is due at this time, or whose lease ends then |
//! | `x`, id | the [`Progress`] of a dead letter |
#![expect(clippy::big_endian_bytes, reason = "the most significant byte decides the order")]

use super::Shared;
use crate::backing::{Backend, Backing, Outcome};
use crate::options::WriteOptions;
use slotcask_typed::{Key, Malformed, ReadRows, Transaction};

const BODY: u8 = b'b';
pub(super) const DUE: u8 = b'd';
pub(super) const DEAD: u8 = b'x';

fn key_of(kind: u8, id: u128) -> [u8; 17] {
    let mut key = [kind; 17];
    key[1..].copy_from_slice(&id.to_be_bytes());
    key
}

pub(super) fn body_key(id: u128) -> [u8; 17] {
    key_of(BODY, id)
}

pub(super) fn dead_key(id: u128) -> [u8; 17] {
    key_of(DEAD, id)
}

pub(super) fn due_key(due_ms: u64, id: u128) -> [u8; 25] {
    let mut key = [DUE; 25];
    key[1..9].copy_from_slice(&due_ms.to_be_bytes());
    key[9..].copy_from_slice(&id.to_be_bytes());
    key
}

/// The time and the id in a key from [`due_key`].
pub(super) fn split_due(key: &[u8]) -> Result<(u64, u128), Malformed> {
    <(u8, u64, u128)>::of_bytes(key).map(|(_, due_ms, id)| (due_ms, id))
}

pub(super) fn no_body<T>() -> Result<T, Malformed> {
    Err(Malformed::new("job", "its body is missing"))
}

/// The deliveries of a job. No two takes that reach a worker leave the same progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    takes: u32,
    /// Number of takes before the job was last revived.
    earlier: u32,
    pub is_taken: bool,
}

impl Progress {
    pub(super) const NEW: Self = Self { takes: 0, earlier: 0, is_taken: false };

    pub(super) const fn attempt(self) -> u32 {
        self.takes.wrapping_sub(self.earlier)
    }

    pub(super) const fn taken(self) -> Self {
        Self { takes: self.takes.wrapping_add(1), is_taken: true, ..self }
    }

    pub(super) const fn returned(self) -> Self {
        Self { is_taken: false, ..self }
    }

    pub(super) const fn revived(self) -> Self {
        Self { earlier: self.takes, ..self.returned() }
    }

    pub(super) fn encode(self) -> [u8; 9] {
        let mut bytes = [u8::from(self.is_taken); 9];
        bytes[..4].copy_from_slice(&self.takes.to_be_bytes());
        bytes[4..8].copy_from_slice(&self.earlier.to_be_bytes());
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let (takes, earlier, is_taken) = <(u32, u32, bool)>::of_bytes(bytes)?;
        Ok(Self { takes, earlier, is_taken })
    }
}

impl<R: Backing> Shared<R> {
    pub(super) fn typed<T>(&self, decoded: Result<T, Malformed>) -> Outcome<T, R> {
        decoded.map_err(|error| ReadRows::malformed(&self.table, error))
    }

    pub(super) fn progress(
        &self,
        transaction: &Transaction<R::Backend>,
        key: &[u8],
    ) -> Outcome<Option<Progress>, R> {
        let found = transaction.get_row(&self.table, key)?;
        self.typed(found.map(|bytes| Progress::decode(&bytes)).transpose())
    }

    /// Stages two puts or deletes, both or none. The expiry that the transaction gives its other values does not apply.
    pub(super) fn write(
        &self,
        transaction: &Transaction<R::Backend>,
        [first, second]: [(&[u8], Option<&[u8]>); 2],
    ) -> Outcome<(), R> {
        let lasting = WriteOptions::new();
        let set = |(key, value): (&[u8], Option<&[u8]>)| {
            transaction.set_row(&self.table, key, value, value.and(Some(&lasting)))
        };
        set(first)?;
        set(second).inspect_err(|error| transaction.with_backend(|it| it.spoil(error.clone())))
    }

    /// Moves a job from one key to another.
    pub(super) fn shift(
        &self,
        transaction: &Transaction<R::Backend>,
        from: &[u8],
        to: &[u8],
        progress: Progress,
    ) -> Outcome<(), R> {
        self.write(transaction, [(from, None), (to, Some(&progress.encode()))])
    }

    /// Removes a job, whose progress is under `key`.
    pub(super) fn remove(
        &self,
        transaction: &Transaction<R::Backend>,
        key: &[u8],
        id: u128,
    ) -> Outcome<(), R> {
        self.write(transaction, [(key, None), (&body_key(id), None)])
    }
}
