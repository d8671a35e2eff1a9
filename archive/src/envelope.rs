//! The envelope of every object: LZ4, then XChaCha20-Poly1305 if there is a key, and a checksum.
//!
//! Checksum and tag cover the object's name, so an object under another name is refused. The checksum needs no key,
//! which tells damage from a wrong key.

use slotcask_crypt::EncryptionKeys;
use slotcask_format::bytes::{Reader, Writer};
use slotcask_format::{Reason, Seed, StoreId, mutants};
use slotcask_io::{Entropy, NoMemory};

const MAGIC: u32 = u32::from_le_bytes(*b"SCAR");
const VERSION: u16 = 1;
const ENCRYPTED: u16 = 1;

/// Offsets in an object. The checksum comes first. The tag covers the name, and the bytes from the magic to the nonce.
const MAGIC_AT: usize = 8;
const NONCE_AT: usize = 20;
const BODY_AT: usize = 60;

/// Maximum bytes of an object, stored or unpacked: the largest batch of a store, and a chunk beside it.
pub(crate) const OBJECT_SIZE_MAX: u64 = (1 << 30) + (64 << 20);

/// Only objects with a large batch exceed this size.
const USUAL_SIZE_MAX: u64 = 16 << 20;

/// LZ4 cannot expand its input more often.
const EXPANSION_MAX: usize = 256;

/// Why an object cannot be opened.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Damaged(Reason),
    Newer,
    KeyNeeded,
    WrongKey,
    NotEncrypted,
    Memory(NoMemory),
}

impl From<Reason> for Fault {
    fn from(reason: Reason) -> Self {
        Self::Damaged(reason)
    }
}

/// Checks that the process has room for an unusually large object.
pub(crate) fn check_room(size: u64) -> Result<(), NoMemory> {
    match size {
        0..=USUAL_SIZE_MAX => Ok(()),
        _ => slotcask_io::check_memory("an object of the archive", size),
    }
}

pub(crate) fn checksum(name: &str, object: &[u8]) -> u64 {
    let seed = Seed::store(StoreId([0; 16])).narrow(MAGIC, 0);
    seed.at(seed.checksum(name.as_bytes())).checksum(&object[MAGIC_AT..])
}

fn associated(name: &str, head: &[u8]) -> Vec<u8> {
    [&head[MAGIC_AT..NONCE_AT], name.as_bytes()].concat()
}

/// Returns the object `name` with this content.
pub(crate) fn seal(
    name: &str,
    content: &[u8],
    keys: Option<&EncryptionKeys>,
    entropy: &dyn Entropy,
) -> Vec<u8> {
    let keys = keys.filter(|_| !mutants::active("archive_in_plain"));
    let mut head = Writer::new();
    head.u64(0).u32(MAGIC).u16(VERSION).u16(if keys.is_some() { ENCRYPTED } else { 0 });
    head.u32(content.len() as u32);
    let mut object = vec![0; BODY_AT + lz4_flex::block::get_maximum_output_size(content.len())];
    object[..NONCE_AT].copy_from_slice(&head.finish());
    let len = lz4_flex::block::compress_into(content, &mut object[BODY_AT..]);
    object.truncate(BODY_AT + len.expect("the buffer has the maximum size"));
    object.shrink_to_fit();
    if let Some(keys) = keys {
        let (mut nonce, (head, body)) = ([0; 24], object.split_at_mut(BODY_AT));
        entropy.fill(&mut nonce);
        let tag = keys.seal(nonce, &associated(name, head), body);
        head[NONCE_AT..].copy_from_slice(&[&nonce[..], &tag].concat());
    }
    let checksum = checksum(name, &object);
    object[..MAGIC_AT].copy_from_slice(&checksum.to_le_bytes());
    object
}

/// Returns the content of the object `name`.
pub(crate) fn open(
    name: &str,
    mut object: Vec<u8>,
    keys: Option<&EncryptionKeys>,
) -> Result<Vec<u8>, Fault> {
    let mut reader = Reader::new(&object);
    let (sum, found) = (reader.u64()?, reader.u32()?);
    if found != MAGIC {
        return Err(Reason::Magic { expected: MAGIC, found }.into());
    }
    let (version, flags, len) = (reader.u16()?, reader.u16()?, reader.u32()? as usize);
    let nonce_and_tag = (reader.array()?, reader.array()?);
    if sum != checksum(name, &object) {
        return Err(Reason::Checksum { what: "object" }.into());
    }
    if version > VERSION || flags & !ENCRYPTED != 0 {
        return Err(Fault::Newer);
    }
    let (head, body) = object.split_at_mut(BODY_AT);
    let keys = keys.filter(|_| !mutants::active("archive_in_plain"));
    match (flags == ENCRYPTED, keys) {
        (true, None) => return Err(Fault::KeyNeeded),
        (false, Some(_)) => return Err(Fault::NotEncrypted),
        (true, Some(keys)) if !keys.unseal(nonce_and_tag, &associated(name, head), body) => {
            return Err(Fault::WrongKey);
        }
        _ => {}
    }
    let max = (body.len().saturating_mul(EXPANSION_MAX) as u64).min(OBJECT_SIZE_MAX);
    if len as u64 > max {
        return Err(Reason::Range { what: "length of the content", found: len as u64, max }.into());
    }
    check_room(len as u64).map_err(Fault::Memory)?;
    let mut content = vec![0; len];
    match lz4_flex::block::decompress_into(body, &mut content) {
        Ok(found) if found == len => Ok(content),
        _ => Err(Reason::Checksum { what: "compressed content" }.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_io::sim::SimEntropy;

    #[test]
    fn every_changed_byte_and_every_other_name_is_damage() {
        let (keys, content) = (EncryptionKeys::new([7; 32]), b"content ".repeat(20));
        for keys in [None, Some(&keys)] {
            let object = seal("log/1", &content, keys, &SimEntropy::new(1));
            assert_eq!(open("log/1", object.clone(), keys), Ok(content.clone()));
            assert!(matches!(open("log/2", object.clone(), keys), Err(Fault::Damaged(_))));
            for at in 0..object.len() {
                let mut changed = object.clone();
                changed[at] ^= 1;
                assert!(matches!(open("log/1", changed, keys), Err(Fault::Damaged(_))), "{at}");
                assert!(matches!(
                    open("log/1", object[..at].to_vec(), keys),
                    Err(Fault::Damaged(_))
                ));
            }
        }
    }

    #[test]
    fn faults_of_keys_are_told_apart() {
        let (old, new) = (EncryptionKeys::new([7; 32]), EncryptionKeys::new([8; 32]));
        let sealed = |keys| seal("a", b"content", keys, &SimEntropy::new(1));
        assert_eq!(open("a", sealed(Some(&old)), None), Err(Fault::KeyNeeded));
        assert_eq!(open("a", sealed(Some(&old)), Some(&new)), Err(Fault::WrongKey));
        assert_eq!(open("a", sealed(None), Some(&new)), Err(Fault::NotEncrypted));
        assert_eq!(open("a", sealed(Some(&old)), Some(&new.or(&old))).unwrap(), b"content");
        // A forger can mend the checksum of a moved object, but not its tag.
        let mut moved = sealed(Some(&old));
        let sum = checksum("b", &moved);
        moved[..MAGIC_AT].copy_from_slice(&sum.to_le_bytes());
        assert_eq!(open("b", moved, Some(&old)), Err(Fault::WrongKey));
    }
}
