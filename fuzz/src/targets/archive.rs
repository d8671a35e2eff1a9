//! The objects of archives, and the texts of their times, lines and nodes.

use slotcask::archive::parts::{backend, fuzzing};
use slotcask::archive::{LineId, NodeId, Time};
use slotcask_format::superblock::Superblock;

/// One input of each kind.
pub fn seeds() -> Vec<Vec<u8>> {
    let superblock = Superblock::decode(include_bytes!("../../golden/format/superblock_v1.bin"));
    fuzzing::samples(superblock.expect("the golden file is valid"))
}

/// A page of a listing in S3. The token of its request can only add a reason to refuse it.
pub fn listing(data: &[u8]) -> bool {
    let is_accepted = backend::check_listing(data, None).is_ok();
    assert!(is_accepted || backend::check_listing(data, Some("next")).is_err());
    is_accepted
}

/// What is accepted must mean the same when it is printed and read again.
pub fn text(data: &[u8]) -> bool {
    /// The first time whose year has five digits, which RFC 3339 lacks.
    const YEAR_10000: Time = Time::from_ms(253_402_300_800_000);
    let (text, now) = (String::from_utf8_lossy(data), Time::from_ms(1_800_000_000_000));
    let time = Time::parse(&text, now).ok().filter(|time| *time < YEAR_10000);
    let time = time.inspect(|time| assert_eq!(Time::parse(&time.to_string(), now), Ok(*time)));
    let line = text.parse::<LineId>().inspect(|line| assert_eq!(line.to_string(), text));
    let node = text
        .parse::<NodeId>()
        .inspect(|node| assert!(node.to_string().eq_ignore_ascii_case(&text)));
    time.is_some() | line.is_ok() | node.is_ok()
}
