//! Entry points for the fuzz targets of this crate's private decoders. Each returns whether it accepted the input, and
//! panics if an accepted input violates a property.

use crate::cluster::identity::Identity;
use crate::cluster::wire::message::{Answer, Message};
use crate::cluster::wire::request;
use crate::consensus::{roster, wire};
use crate::machine::SnapshotMeta;
use crate::store::row::Row;
use crate::store::{Command, Query, Reply, Write, Writes};
use slotcask_format::field::Field;
use std::fmt::Debug;

/// Decodes `data`. The encoding of the result must decode again, to a value with the same encoding.
fn is_stable<T, E: Debug, B: AsRef<[u8]>>(
    data: &[u8],
    decode: impl Fn(&[u8]) -> Result<T, E>,
    encode: impl Fn(&T) -> B,
) -> bool {
    let Ok(value) = decode(data) else { return false };
    let bytes = encode(&value);
    let again = decode(bytes.as_ref()).expect("an encoded value decodes");
    assert!(encode(&again).as_ref() == bytes.as_ref(), "a value changed when it was encoded again");
    true
}

/// A message between members. The first byte selects the decoder.
#[must_use]
pub fn member_message(data: &[u8]) -> bool {
    match data {
        [0, rest @ ..] => is_stable(rest, wire::Request::decode, wire::Request::encode),
        [1, rest @ ..] => is_stable(rest, wire::Response::decode, wire::Response::encode),
        [2, rest @ ..] => is_stable(rest, Message::decode, Message::encode),
        [3, rest @ ..] => is_stable(rest, Answer::decode, Answer::encode),
        [4, rest @ ..] => is_stable(rest, request::Request::decode, request::Request::encode),
        [5, rest @ ..] => is_stable(rest, request::decode_answer, request::Answer::encode),
        _ => false,
    }
}

/// The command of an entry, its result, or the row of the last entry. The first byte selects the decoder.
#[must_use]
pub fn write_set(data: &[u8]) -> bool {
    match data {
        [0, rest @ ..] => Writes::decode(rest).is_ok_and(|set| {
            let first = set.writes.iter().find(|write| **write != Write::Digest);
            assert!(matches!(first, None | Some(Write::Table(_) | Write::Ordered(_))));
            assert!(set.writes.len() < rest.len());
            true
        }),
        [1, rest @ ..] => is_stable(rest, Command::decode, |command| {
            drop(command.invalid());
            command.encode()
        }),
        [2, rest @ ..] => is_stable(rest, Reply::decode, Reply::encode),
        [3, rest @ ..] => is_stable(rest, Query::decode, Query::encode),
        [4, rest @ ..] => is_stable(rest, Row::<1>::decode, Row::encode),
        _ => false,
    }
}

/// A small file of a member. Each decoder accepts only its own magic.
#[must_use]
pub fn file(data: &[u8]) -> bool {
    let encode_meta = |meta: &SnapshotMeta| {
        assert!(meta.files.iter().all(|file| file.len <= meta.size()));
        meta.encode()
    };
    is_stable(data, SnapshotMeta::decode, encode_meta)
        || is_stable(data, Identity::decode, Identity::encode)
        || roster::decode_file(data).is_ok()
}
