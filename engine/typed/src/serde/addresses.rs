//! Reads stored values that have the compact form of a network address where serde expects text. Releases up to 0.2.0
//! wrote them.

use super::{read, write};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};

/// Takes an address from the start of the bytes, and returns its text.
type Take = fn(&mut &[u8]) -> Option<String>;

/// The first two name their variant. The others look like any list of numbers.
const KINDS: [Take; 6] = [
    take::<IpAddr>,
    take::<SocketAddr>,
    take::<SocketAddrV4>,
    take::<Ipv4Addr>,
    take::<SocketAddrV6>,
    take::<Ipv6Addr>,
];

/// Decodes `bytes` with their addresses as text. That is a guess, so the result must encode to the same bytes. Their
/// order may differ, because of hash maps.
#[cold]
pub fn recover<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    [2, 4, 6].into_iter().find_map(|count| {
        let rewritten = as_text(bytes, &KINDS[..count]).filter(|rewritten| rewritten != bytes)?;
        let value = read::human_readable(&rewritten)?;
        let (mut stored, mut again) = (bytes.to_vec(), write::compact(&value, bytes.len()).ok()?);
        stored.sort_unstable();
        again.sort_unstable();
        (stored == again).then_some(value)
    })
}

fn take<A: DeserializeOwned + ToString>(bytes: &mut &[u8]) -> Option<String> {
    let mut rest = *bytes;
    let address: A = rmp_serde::from_read(&mut rest).ok()?;
    *bytes = rest;
    Some(address.to_string())
}

/// Copies MessagePack, and replaces the addresses of these kinds with strings.
fn as_text(mut rest: &[u8], kinds: &[Take]) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    while let before @ [marker, ..] = rest {
        // Lists and maps count their items and not their bytes, so their headers stay valid.
        let header_len = match marker {
            0x80..=0x9f => 1,
            0xdc | 0xde => 3,
            0xdd | 0xdf => 5,
            _ => 0,
        };
        if header_len == 0 {
            rmp_serde::from_read::<_, IgnoredAny>(&mut rest).ok()?;
        } else if let Some(text) = kinds.iter().find_map(|take| take(&mut rest)) {
            rmp_serde::encode::write(&mut out, &text).ok()?;
            continue;
        } else {
            rest = rest.get(header_len..)?;
        }
        out.extend_from_slice(&before[..before.len() - rest.len()]);
    }
    Some(out)
}
