//! Links: an index from a key and a revision to the changes of that key, without their values.
//!
//! Each record names the previous change of its key, but following that chain reads values. A link repeats what a change
//! replaced in a small row. Every change with a large value has a link, and so has about one in 32 of the others. A
//! reader seeks the first link after its revision, and then follows the chain through a few small records.
//!
//! Links only shorten the chain, so any of them may be missing. Earlier releases neither write nor read them.

use crate::error::Result;
use crate::rows::{Entry, LINK, Position};
use crate::span::Span;
use crate::tables::Table;
use crate::view::View;
use crate::wire::KeyValue;
use bytes::Bytes;
use sha2::{Digest, Sha256};

/// Minimum length of a value whose change always has a link.
const LARGE_LEN: usize = 1024;
/// Bytes of the key's hash in a link. Links use a hash, because the store keeps all keys of rows in memory.
const HASH_LEN: usize = 16;

fn prefix(key: &[u8]) -> Vec<u8> {
    [&[LINK], &Sha256::digest(key)[..HASH_LEN]].concat()
}

/// Returns the key of the link of a change, if that change gets one.
pub(crate) fn link_of(position: Position, kv: &KeyValue) -> Option<Bytes> {
    // The multiplication scatters the choice, so that keys which change in turn all get links.
    let scattered = position.revision.cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let is_chosen = kv.version > 0 && scattered >> 59 == 0;
    (is_chosen || kv.value.len() >= LARGE_LEN)
        .then(|| [&prefix(&kv.key)[..], &position.encode()].concat().into())
}

impl View<'_> {
    /// Visits the linked changes of `key` from `revision` on, each with the change that it replaced, until `visit`
    /// returns false.
    pub(crate) fn each_link(
        &self,
        key: &[u8],
        revision: i64,
        visit: &mut dyn FnMut(Position, Entry) -> bool,
    ) -> Result<()> {
        let prefix = prefix(key);
        let from = [&prefix[..], &Position::first_of(revision).encode()].concat();
        self.scan(Table::Meta, &from, Span::prefix_end(&prefix).as_deref(), &mut |key, row| {
            Ok(visit(Position::decode(&key[prefix.len()..])?, Entry::decode(row)?))
        })
    }
}
