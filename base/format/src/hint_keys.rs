//! The key list behind a hint, from which an opening gets the keys of ordered tables without their values.
//!
//! It is optional, and has its own checksum. It lists every put of an ordered table that the hint lists, in file order.

use crate::block::round_up;
use crate::bytes::Reader;
use crate::check;
use crate::checksum::Seed;
use crate::hint::HintIdent;
use crate::layout::layout;
use crate::reason::Reason;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of the key list of a hint.
pub const HINT_KEYS_MAGIC: u32 = u32::from_le_bytes(*b"SCHK");

layout! {
    /// Header of the key list of a hint. The keys follow, then zeros up to a block.
    HintKeysHeader = 16 {
        checksum: U64 = "XXH3-64 from byte 8 to the padded end; seed: that of the hint, and its `data_checksum`",
        magic: U32 = "`SCHK`",
        length: U32 = "bytes behind the header, without padding",
    }
}

layout! {
    /// The start of one key in the list. The expiry time follows if there is one, then the key.
    HintKey = 11 {
        table: U32 = "table",
        offset_8: U32 = "offset of the put in the data file, in units of 8 bytes",
        key_len: U16 = "bytes of the key",
        expires: u8 = "1 if 8 bytes follow with the expiry time in milliseconds since 1970, else 0",
    }
}

/// A put without its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedKey<'a> {
    /// Table id.
    pub table: u32,
    /// Offset of the record in the data file.
    pub offset: u64,
    /// Expiry time, if the put has one.
    pub expires_ms: Option<u64>,
    /// The key.
    pub key: &'a [u8],
}

impl<'a> ListedKey<'a> {
    /// Appends the key to the body of a list.
    #[inline]
    pub fn push_to(&self, body: &mut Vec<u8>) {
        let head = HintKey {
            table: U32::new(self.table),
            offset_8: U32::new((self.offset / 8) as u32),
            key_len: U16::new(self.key.len() as u16),
            expires: u8::from(self.expires_ms.is_some()),
        };
        body.extend_from_slice(head.as_bytes());
        self.expires_ms.into_iter().for_each(|at_ms| body.extend_from_slice(&at_ms.to_le_bytes()));
        body.extend_from_slice(self.key);
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self, Reason> {
        let head: HintKey = zerocopy::transmute!(reader.array::<{ HintKey::SIZE }>()?);
        let expires_ms = match head.expires {
            0 => None,
            1 => Some(reader.u64()?),
            found => return Err(Reason::Unknown { what: "expiry flag", found: found.into() }),
        };
        let (table, offset) = (head.table.get(), u64::from(head.offset_8.get()) * 8);
        Ok(Self { table, offset, expires_ms, key: reader.raw(head.key_len.get().into())? })
    }
}

/// The seed of the key list of a data file.
#[must_use]
pub fn keys_seed(ident: &HintIdent) -> Seed {
    crate::hint::seed(ident).narrow(HINT_KEYS_MAGIC, ident.data_checksum)
}

/// Size of a list whose body has `len` bytes, padding included.
#[must_use]
pub const fn keys_size(len: usize) -> usize {
    round_up(HintKeysHeader::SIZE + len)
}

/// Writes the list with this body to `out`, which must be [`keys_size`] zeros.
pub fn encode_keys(ident: &HintIdent, body: &[u8], out: &mut [u8]) {
    let (magic, length) = (U32::new(HINT_KEYS_MAGIC), U32::new(body.len() as u32));
    let (head, rest) = out.split_at_mut(HintKeysHeader::SIZE);
    head.copy_from_slice(HintKeysHeader { checksum: U64::ZERO, magic, length }.as_bytes());
    rest[..body.len()].copy_from_slice(body);
    let checksum = keys_seed(ident).checksum(&out[8..]);
    out[..8].copy_from_slice(&checksum.to_le_bytes());
}

/// Verifies a whole list, and returns its keys.
///
/// # Errors
/// Fails if `bytes` is not a valid key list of the data file `ident`.
pub fn decode_keys<'a>(
    ident: &HintIdent,
    bytes: &'a [u8],
) -> Result<impl Iterator<Item = ListedKey<'a>> + use<'a>, Reason> {
    let (header, rest) = check::front::<HintKeysHeader>(bytes)?;
    check::magic(HINT_KEYS_MAGIC, header.magic.get())?;
    check::checksum("key list of a hint", keys_seed(ident), bytes)?;
    let len = header.length.get() as usize;
    if keys_size(len) != bytes.len() || rest[len..].iter().any(|byte| *byte != 0) {
        return Err(Reason::Reserved { what: "padding of a key list" });
    }
    let (mut reader, mut next) = (Reader::new(&rest[..len]), 0);
    while reader.remaining() > 0 {
        let found = ListedKey::read(&mut reader)?.offset;
        if !(next..ident.data_end).contains(&found) {
            return Err(Reason::Range { what: "offset of a key", found, max: ident.data_end });
        }
        next = found + 1;
    }
    let mut reader = Reader::new(&rest[..len]);
    Ok(std::iter::from_fn(move || ListedKey::read(&mut reader).ok()))
}
