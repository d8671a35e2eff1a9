//! State of the leader at the top of a chain, as a follower reports it to its own followers.

use slotcask_format::check::front;
use slotcask_format::{Reason, layout};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U32, U64};

const END_KNOWN: u32 = 1;
const END_EXACT: u32 = 2;
const END_FINAL: u32 = 4;

layout! {
    /// State of a sender that is a copy itself; follows the header of a SlotBatch with flag 128.
    UpstreamHeader = 24 {
        time_ms: U64 = "time of the server that leads, as the sender estimates it: milliseconds since 1970",
        end: U64 = "last durable sequence of the server that leads, as last reported to the sender",
        flags: U32 = "1 that sequence is known, 2 it is up to date, 4 the server that leads was shut down at that sequence",
        reserved: U32 = "zero",
    }
}

/// State of the leader at the top of a chain, as a follower reports it to its own followers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Upstream {
    /// Estimated time of the top leader, in milliseconds since 1970.
    pub time_ms: u64,
    /// Last durable sequence of the top leader, as last reported.
    pub end: u64,
    /// Whether `end` was reported since the sender started.
    pub is_end_known: bool,
    /// Whether `end` is up to date.
    pub is_end_exact: bool,
    /// Whether the top leader was shut down cleanly at `end`.
    pub is_end_final: bool,
}

impl Upstream {
    pub(super) fn encode(&self) -> Vec<u8> {
        let flag = |is_set: bool, flag: u32| if is_set { flag } else { 0 };
        let flags = flag(self.is_end_known, END_KNOWN)
            | flag(self.is_end_exact, END_EXACT)
            | flag(self.is_end_final, END_FINAL);
        let header = UpstreamHeader {
            time_ms: U64::new(self.time_ms),
            end: U64::new(self.end),
            flags: U32::new(flags),
            reserved: U32::ZERO,
        };
        header.as_bytes().to_vec()
    }

    pub(super) fn decode(payload: &[u8]) -> Result<Self, Reason> {
        let (header, _): (UpstreamHeader, _) = front(payload)?;
        let flags = header.flags.get();
        if flags & !(END_KNOWN | END_EXACT | END_FINAL) != 0 {
            return Err(Reason::Unknown { what: "flags of a copy", found: flags.into() });
        }
        if header.reserved.get() != 0 {
            return Err(Reason::Reserved { what: "state of a copy" });
        }
        Ok(Self {
            time_ms: header.time_ms.get(),
            end: header.end.get(),
            is_end_known: flags & END_KNOWN != 0,
            is_end_exact: flags & END_EXACT != 0,
            is_end_final: flags & END_FINAL != 0,
        })
    }
}
