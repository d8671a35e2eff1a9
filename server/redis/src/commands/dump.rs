//! `DUMP` and `RESTORE`, in the serialization format of Redis. Only strings are supported.
//!
//! | bytes | content |
//! | --- | --- |
//! | 1 | type: 0 for a string |
//! | .. | length and bytes, or an integer, or bytes compressed by LZF |
//! | 2 | version of the format |
//! | 8 | CRC-64 of everything before |

#![expect(clippy::big_endian_bytes, reason = "lengths have this order in the format of Redis")]

use crate::commands::options::{Clock, integer, is};
use crate::commands::{CommandError, Context, Done};
use crate::keyspace::Until;
use crc::{CRC_64_REDIS, Crc, Table};
use slotcask_resp::Arguments;

/// The CRC-64 of Redis, with tables that process 16 bytes at a time.
static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// Version that `DUMP` writes: that of Redis 7.0.
const VERSION: u16 = 10;

/// Highest known version in which strings have this format.
const VERSION_MAX: u16 = 14;

/// Bytes of version and checksum.
pub const FOOTER: usize = 10;

/// First bytes of lengths and integers.
const LEN_32: u8 = 0x80;
const LEN_64: u8 = 0x81;
const INT_8: u8 = 0xc0;
const INT_16: u8 = 0xc1;
const INT_32: u8 = 0xc2;
const COMPRESSED: u8 = 0xc3;

/// `DUMP key`.
pub fn dump(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let found = context.view.get_with(arguments.get(1), encode)?;
    context.tally.read(found.is_some());
    context.replies.bulk_or_null(found.as_deref());
    Ok(())
}

/// Serializes a string, with its footer.
pub fn encode(value: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0];
    match integer(value).ok().and_then(|number| i32::try_from(number).ok()) {
        Some(number) => {
            let (kind, len) = match number {
                -0x80..=0x7f => (INT_8, 1),
                -0x8000..=0x7fff => (INT_16, 2),
                _ => (INT_32, 4),
            };
            bytes.push(kind);
            bytes.extend_from_slice(&number.to_le_bytes()[..len]);
        }
        None => {
            match value.len() {
                len @ ..0x40 => bytes.push(len as u8),
                len @ ..0x4000 => bytes.extend_from_slice(&(0x4000 | len as u16).to_be_bytes()),
                len => {
                    bytes.push(LEN_32);
                    bytes.extend_from_slice(&(len as u32).to_be_bytes());
                }
            }
            bytes.extend_from_slice(value);
        }
    }
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    let checksum = CHECKSUM.checksum(&bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes
}

/// Takes the first `len` bytes.
fn take<'a>(bytes: &mut &'a [u8], len: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(len)?;
    *bytes = rest;
    Some(taken)
}

fn number<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    take(bytes, N)?.try_into().ok()
}

/// Reads a length that begins with the byte `first`.
fn len(first: u8, bytes: &mut &[u8]) -> Option<usize> {
    match first {
        ..0x40 => Some(first.into()),
        0x40..0x80 => Some(usize::from(first & 0x3f) << 8 | usize::from(number::<1>(bytes)?[0])),
        LEN_32 => Some(u32::from_be_bytes(number(bytes)?) as usize),
        LEN_64 => usize::try_from(u64::from_be_bytes(number(bytes)?)).ok(),
        _ => None,
    }
}

/// Decodes the value that follows the type byte. Values over `max` bytes are refused.
pub fn decode(mut bytes: &[u8], max: usize) -> Option<Vec<u8>> {
    let [first] = number(&mut bytes)?;
    let value = match first {
        INT_8 => i8::from_le_bytes(number(&mut bytes)?).to_string().into_bytes(),
        INT_16 => i16::from_le_bytes(number(&mut bytes)?).to_string().into_bytes(),
        INT_32 => i32::from_le_bytes(number(&mut bytes)?).to_string().into_bytes(),
        COMPRESSED => {
            let mut next_len = || {
                let [first] = number(&mut bytes)?;
                len(first, &mut bytes)
            };
            let (packed, whole) = (next_len()?, next_len()?);
            decompress(take(&mut bytes, packed)?, whole, max)?
        }
        first => {
            let len = len(first, &mut bytes)?;
            take(&mut bytes, len)?.to_vec()
        }
    };
    bytes.is_empty().then_some(value)
}

/// Decompresses LZF: runs of plain bytes, and references to earlier ones. The result must have `len` bytes.
fn decompress(mut bytes: &[u8], len: usize, max: usize) -> Option<Vec<u8>> {
    if len > max {
        return None;
    }
    let mut value = Vec::new();
    while let Some((first, rest)) = bytes.split_first() {
        bytes = rest;
        let control = usize::from(*first);
        if control < 0x20 {
            value.extend_from_slice(take(&mut bytes, control + 1)?);
        } else {
            let mut count = control >> 5;
            if count == 7 {
                count += usize::from(number::<1>(&mut bytes)?[0]);
            }
            let back = (control & 0x1f) << 8 | usize::from(number::<1>(&mut bytes)?[0]);
            let begin = value.len().checked_sub(back + 1)?;
            // Copy byte by byte, because the source may overlap the bytes being appended.
            (begin..begin + count + 2).for_each(|at| value.push(value[at]));
        }
        if value.len() > len {
            return None;
        }
    }
    (value.len() == len).then_some(value)
}

/// `RESTORE key ttl value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]`. The last two are checked, and have no
/// effect.
pub fn restore(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut replaces, mut is_absolute, mut has_access) = (false, false, false);
    let mut words = arguments.from(4);
    while let Some(word) = words.next() {
        let (is_idle, is_frequency) = (is(word, "IDLETIME"), is(word, "FREQ"));
        match word {
            _ if is(word, "REPLACE") => replaces = true,
            _ if is(word, "ABSTTL") => is_absolute = true,
            _ if (is_idle || is_frequency) && !has_access => {
                let number = integer(words.next().ok_or(CommandError::Syntax)?)?;
                if is_idle && number < 0 {
                    return Err(CommandError::text("ERR Invalid IDLETIME value, must be >= 0"));
                }
                if is_frequency && !(0..=255).contains(&number) {
                    return Err(CommandError::text(
                        "ERR Invalid FREQ value, must be >= 0 and <= 255",
                    ));
                }
                has_access = true;
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    let key = arguments.get(1);
    if !replaces && context.view.exists(key)? {
        return Err(CommandError::text("BUSYKEY Target key name already exists."));
    }
    let until = match integer(arguments.get(2))? {
        ..0 => return Err(CommandError::text("ERR Invalid TTL value, must be >= 0")),
        0 => Until::Forever,
        ttl if is_absolute => Clock::UnixMillis.deadline(ttl, "restore")?,
        ttl => Clock::Millis.deadline(ttl, "restore")?,
    };
    let wrong = || CommandError::text("ERR DUMP payload version or checksum are wrong");
    let bytes = arguments.get(3);
    let (content, footer) =
        bytes.split_at_checked(bytes.len().wrapping_sub(FOOTER)).ok_or_else(wrong)?;
    let (version, checksum) = footer.split_at(2);
    let is_known = (1..=VERSION_MAX).contains(&u16::from_le_bytes([version[0], version[1]]));
    let is_intact = CHECKSUM.checksum(&bytes[..bytes.len() - 8]).to_le_bytes() == checksum;
    if !is_known || !is_intact {
        return Err(wrong());
    }
    let value = match content {
        [0, value @ ..] => decode(value, context.server.settings.request.size),
        [_, ..] => {
            return Err(CommandError::text("ERR Bad data format: this server stores only strings"));
        }
        [] => None,
    };
    let value = value.ok_or_else(|| CommandError::text("ERR Bad data format"))?;
    context.view.put(key, &value, until)?;
    context.replies.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected bytes come from Redis 7.0.15.
    #[test]
    fn values_have_the_bytes_of_redis() {
        assert_eq!(encode(b"123"), b"\x00\xc0{\n\x00H\xe2S\xe1\x00zg\xb9");
        assert_eq!(encode(b"abc"), b"\x00\x03abc\n\x00\xd9\xac0=Ar\xa2\xe2");
        let compressed = b"\xc3\t@L\x01aa\xe0?\x00\x01aa";
        assert_eq!(decode(compressed, 100), Some(vec![b'a'; 76]));
        assert_eq!(decode(compressed, 75), None);
    }

    #[test]
    fn values_of_all_lengths_come_back() {
        for len in [0, 1, 63, 64, 16_383, 16_384, 100_000] {
            let value = vec![b'x'; len];
            let bytes = encode(&value);
            assert_eq!(decode(&bytes[1..bytes.len() - FOOTER], len), Some(value));
            assert_eq!(decode(&bytes[1..bytes.len() - FOOTER - 1], len), None);
        }
        for number in [0, 127, -128, 128, 32_767, 32_768, -32_769, i64::from(i32::MAX), i64::MAX] {
            let bytes = encode(number.to_string().as_bytes());
            let value = decode(&bytes[1..bytes.len() - FOOTER], 20);
            assert_eq!(value, Some(number.to_string().into_bytes()));
        }
    }
}
