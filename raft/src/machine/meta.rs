//! Description of a snapshot: its last entry and its files.

use crate::ids::LogId;
use crate::machine::Applied;
use bytes::Bytes;
use slotcask_format::bytes::{Reader, Writer};
use slotcask_format::{Reason, Seed, StoreId};

/// Magic of the file and the message that describe a snapshot.
const MAGIC: u32 = u32::from_le_bytes(*b"SCSN");
/// Format version of a snapshot's description.
const VERSION: u16 = 1;
/// Maximum length of a file name in a snapshot, in bytes.
const NAME_LEN_MAX: usize = 512;

/// One file of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageFile {
    /// Path below the image, with `/` as separator.
    pub name: String,
    /// Length in bytes.
    pub len: u64,
    /// XXH3-64 of the content.
    pub checksum: u64,
}

/// Description of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SnapshotMeta {
    /// Unique id.
    pub id: [u8; 16],
    /// Last entry and members in the snapshot.
    pub applied: Applied,
    /// Time of creation in milliseconds since 1970.
    pub created_ms: u64,
    /// Files, sorted by name.
    pub files: Vec<ImageFile>,
}

impl SnapshotMeta {
    /// Total length of the files in bytes. They are sent as one stream.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.files.iter().map(|file| file.len).sum()
    }

    /// Encodes the description, with a checksum at the end.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u32(MAGIC).u16(VERSION).raw(&self.id).u64(self.created_ms);
        let id = |out: &mut Writer, id: Option<LogId>| {
            let LogId { term, index } = id.unwrap_or_default();
            out.u8(u8::from(id.is_some())).u64(term).u64(index);
        };
        id(&mut out, self.applied.last);
        id(&mut out, self.applied.members.as_ref().map(|(id, _)| *id));
        out.bytes(self.applied.members.as_ref().map_or(&[], |(_, members)| members));
        out.u32(self.files.len() as u32);
        for file in &self.files {
            out.bytes(file.name.as_bytes()).u64(file.len).u64(file.checksum);
        }
        let mut bytes = out.finish();
        bytes.extend_from_slice(&seed().checksum(&bytes).to_le_bytes());
        bytes
    }

    /// Decodes a description. Zeros may follow it.
    ///
    /// # Errors
    /// The first rule that the bytes violate.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let (magic, version) = (reader.u32()?, reader.u16()?);
        if magic != MAGIC {
            return Err(Reason::Magic { expected: MAGIC, found: magic });
        }
        if version != VERSION {
            return Err(Reason::Version { supported: VERSION, found: version });
        }
        let (id, created_ms) = (reader.array()?, reader.u64()?);
        let mut log_id = || {
            let is_some = reader.u8()? != 0;
            let id = LogId::new(reader.u64()?, reader.u64()?);
            Ok::<_, Reason>(is_some.then_some(id))
        };
        let (last, members_at) = (log_id()?, log_id()?);
        let members = Bytes::copy_from_slice(reader.bytes()?);
        let count = reader.count("files of a snapshot", 20)?;
        let mut files = Vec::with_capacity(count);
        for _ in 0..count {
            let name = reader.bytes()?;
            let (len, checksum) = (reader.u64()?, reader.u64()?);
            let name = std::str::from_utf8(name).ok().filter(|name| is_name(name));
            let Some(name) = name else {
                return Err(Reason::Unknown { what: "name of a file in a snapshot", found: 0 });
            };
            files.push(ImageFile { name: name.to_owned(), len, checksum });
        }
        let end = bytes.len() - reader.remaining();
        let (expected, found) = (seed().checksum(&bytes[..end]), reader.u64()?);
        if expected != found {
            return Err(Reason::Checksum { what: "description of a snapshot" });
        }
        if files.iter().try_fold(0_u64, |size, file| size.checked_add(file.len)).is_none() {
            return Err(Reason::Unknown { what: "size of a snapshot", found: u64::MAX });
        }
        let applied = Applied { last, members: members_at.map(|at| (at, members)) };
        Ok(Self { id, applied, created_ms, files })
    }
}

/// Returns true for a relative path that stays inside the image. Prevents a peer from naming files elsewhere.
pub(crate) fn is_name(name: &str) -> bool {
    let is_part = |part: &str| {
        let is_plain =
            part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        !part.is_empty() && !part.starts_with('.') && is_plain
    };
    name.len() <= NAME_LEN_MAX && name.split('/').all(is_part) && name.split('/').count() <= 4
}

fn seed() -> Seed {
    Seed::store(StoreId([0; 16])).narrow(MAGIC, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meta(name: &str) -> SnapshotMeta {
        SnapshotMeta {
            id: [3; 16],
            applied: Applied {
                last: Some(LogId::new(2, 9)),
                members: Some((LogId::new(1, 1), Bytes::from_static(b"1,2,3"))),
            },
            created_ms: 5,
            files: vec![ImageFile { name: name.to_owned(), len: 8192, checksum: 7 }],
        }
    }

    #[test]
    fn it_is_what_it_was_and_nothing_else() {
        let meta = meta("shard-000/manifest-1");
        let mut bytes = meta.encode();
        bytes.extend([0; 100]);
        assert_eq!(SnapshotMeta::decode(&bytes), Ok(meta.clone()));
        let len = meta.encode().len();
        for at in 0..len {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert!(SnapshotMeta::decode(&flipped).is_err(), "byte {at}");
            assert!(SnapshotMeta::decode(&bytes[..at]).is_err(), "{at} bytes");
        }
    }

    #[test]
    fn no_name_leads_out_of_the_image() {
        for name in ["../store", "/store", "a//b", "", ".", "a/..", "a/.b", "a b", "a\\b"] {
            assert!(SnapshotMeta::decode(&meta(name).encode()).is_err(), "{name}");
        }
    }
}
