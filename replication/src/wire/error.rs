//! The last frame of a session, which tells the other side why the session ends.

use slotcask_format::check::{at_most, front};
use slotcask_format::{Reason, layout};
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Maximum length of the text in bytes.
pub const ERROR_TEXT_LEN_MAX: usize = 1024;

layout! {
    /// Front of the payload of an Error; a text in UTF-8 follows, up to 1024 bytes.
    ErrorHeader = 24 {
        code: U16 = "which error; 0 is reserved",
        retry: u8 = "1 if the error passes by itself; 0 makes the follower report `failed`, and ends the attempts of 0.3.0",
        reserved: u8 = "zero",
        reserved2: U32 = "zero",
        expected: U64 = "number that the sender has, where the error is about one; Stopping and HandedOver: the last sequence of the leader; FollowEachOther: the first half of its node id, or zero; FollowerAhead: the last sequence of the leader",
        found: U64 = "number that it got instead; Stopping and HandedOver: 1 when the last sequence is given; FollowEachOther: the other half; FollowerAhead: the last sequence that both have",
    }
}

macro_rules! codes {
    ($($(#[doc = $about:literal])* $name:ident = $number:literal,)*) => {
        /// The kind of an error.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[repr(u16)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $($(#[doc = $about])* $name = $number,)*
        }

        impl ErrorCode {
            /// All codes with their descriptions, for `docs/internals/PROTOCOL.md`.
            pub const ALL: &'static [(Self, &'static str)] = &[$((Self::$name, concat!($($about),*)),)*];
        }
    };
}

codes! {
    /// A frame broke a rule, or came when it was not its turn.
    Protocol = 1,
    /// No common protocol version.
    Version = 2,
    /// The leader asks for a shared secret, and the follower has none.
    SecretRequired = 3,
    /// The shared secrets differ.
    WrongSecret = 4,
    /// The follower has a shared secret, and the leader has none.
    NoSecretHere = 5,
    /// The leader serves as many connections as it may.
    TooManyConnections = 6,
    /// The follower's directory holds another store.
    OtherStore = 7,
    /// The stores have different numbers of shards.
    OtherShardCount = 8,
    /// The store has no such shard.
    UnknownShard = 9,
    /// Both sides began an epoch of their own: neither is a copy of the other.
    ForkedHistory = 10,
    /// The follower has records or an epoch that the leader does not have, and no promotion decides between them.
    FollowerAhead = 11,
    /// The next records have left the log of the leader: the follower reconnects and gets an image.
    Gone = 12,
    /// The store of the sender could not do its part.
    Unavailable = 13,
    /// The sender is being stopped.
    Stopping = 14,
    /// The history of epochs does not fit in a frame.
    HistoryTooLong = 15,
    /// The follower and its leader are the same server.
    FollowsItself = 16,
    /// The leader follows this follower, directly or through others: none of them leads.
    FollowEachOther = 17,
    /// The leader has handed over to this follower, which has all records and must lead now.
    HandedOver = 18,
}

impl ErrorCode {
    /// Returns the code with this number.
    #[must_use]
    pub fn from_u16(code: u16) -> Option<Self> {
        Self::ALL.iter().map(|(known, _)| *known).find(|known| *known as u16 == code)
    }

    /// True if a retry may succeed without intervention.
    #[must_use]
    pub const fn passes(self) -> bool {
        matches!(
            self,
            Self::Protocol
                | Self::TooManyConnections
                | Self::Gone
                | Self::Unavailable
                | Self::Stopping
                | Self::FollowEachOther
        )
    }
}

/// The reason for the end of a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorFrame {
    /// The kind of the error.
    pub code: ErrorCode,
    /// Whether a retry may succeed without intervention.
    pub retry: bool,
    /// The sender's value, for errors about a number.
    pub expected: u64,
    /// The value that the sender received instead.
    pub found: u64,
    /// An instruction for the operator.
    pub text: String,
}

impl ErrorFrame {
    /// Creates an error without numbers. Truncates the text to [`ERROR_TEXT_LEN_MAX`].
    #[must_use]
    pub fn new(code: ErrorCode, text: impl Into<String>) -> Self {
        let mut text = text.into();
        while text.len() > ERROR_TEXT_LEN_MAX {
            text.pop();
        }
        Self { code, retry: code.passes(), expected: 0, found: 0, text }
    }

    /// Adds the expected and the received number.
    #[must_use]
    pub const fn about(mut self, expected: u64, found: u64) -> Self {
        self.expected = expected;
        self.found = found;
        self
    }

    /// Stores the sender's node id in place of the two numbers.
    #[must_use]
    pub fn by(self, node: [u8; 16]) -> Self {
        let (first, second) = node.split_at(8);
        let number = |half: &[u8]| u64::from_le_bytes(half.try_into().expect("half of an id"));
        self.about(number(first), number(second))
    }

    /// Returns the node id that [`ErrorFrame::by`] stored.
    #[must_use]
    pub fn node(&self) -> [u8; 16] {
        let mut node = [0; 16];
        node[..8].copy_from_slice(&self.expected.to_le_bytes());
        node[8..].copy_from_slice(&self.found.to_le_bytes());
        node
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let header = ErrorHeader {
            code: U16::new(self.code as u16),
            retry: self.retry.into(),
            reserved: 0,
            reserved2: U32::ZERO,
            expected: U64::new(self.expected),
            found: U64::new(self.found),
        };
        [header.as_bytes(), self.text.as_bytes()].concat()
    }

    pub(super) fn decode(payload: &[u8]) -> Result<Self, Reason> {
        let (header, text): (ErrorHeader, _) = front(payload)?;
        if header.reserved != 0 || header.reserved2.get() != 0 {
            return Err(Reason::Reserved { what: "Error" });
        }
        let code = header.code.get();
        let code = ErrorCode::from_u16(code)
            .ok_or(Reason::Unknown { what: "error code", found: code.into() })?;
        at_most("retry", header.retry, 1)?;
        let text = std::str::from_utf8(text).map_err(|error| Reason::Unknown {
            what: "text at",
            found: error.valid_up_to() as u64,
        })?;
        Ok(Self {
            code,
            retry: header.retry == 1,
            expected: header.expected.get(),
            found: header.found.get(),
            text: text.to_owned(),
        })
    }
}
