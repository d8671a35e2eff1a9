//! Errors, with the texts and codes by which etcd's clients recognise them.

use crate::auth::AuthError;
use crate::wire::Failure;

/// Result with an [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// Reason why a request had no effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the texts describe the variants")]
pub enum Error {
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    #[error("etcdserver: key not found")]
    KeyNotFound,
    #[error("etcdserver: value is provided")]
    ValueProvided,
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    #[error("etcdserver: too many operations in txn request")]
    TooManyOps,
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    #[error("etcdserver: invalid sort option")]
    InvalidSort,
    #[error("etcdserver: request is too large")]
    RequestTooLarge,
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    #[error("etcdserver: corrupt cluster")]
    Corrupt,
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    #[error("etcdserver: too large lease TTL")]
    TtlTooLarge,
    /// A refusal that concerns users, roles or permissions.
    #[error(transparent)]
    Auth(#[from] AuthError),
    #[error("slotcask: a key of {found} bytes is too long: the limit is {max}")]
    KeyTooLong { found: usize, max: usize },
    #[error(
        "slotcask: the request would write more than {max} bytes: split it, and delete large ranges outside of transactions"
    )]
    TooManyWrites { max: usize },
    #[error(
        "slotcask: the response would have more than {max} bytes: read the keys in pages, with a limit"
    )]
    ResponseTooLarge { max: usize },
    #[error("slotcask: unknown alarm, or too many alarms")]
    InvalidAlarm,
    #[error(
        "slotcask: the tables have format {found}, which is newer than this release: upgrade it"
    )]
    Format { found: u32 },
    #[error("slotcask: {0} is missing or damaged: run `slotcask check`, and restore a backup")]
    Damaged(&'static str),
    /// Rows were removed during a read, or the store was replaced. The read can be repeated.
    #[error("slotcask: the store is closed, or has changed during the read: repeat the request")]
    Changed,
    /// The tables ended a read, because it was cancelled or has exceeded its budget.
    #[error("etcdserver: request canceled")]
    Interrupted,
    #[error("slotcask: {0}")]
    Store(String),
}

impl Error {
    /// The status code of gRPC.
    #[must_use]
    pub const fn code(&self) -> i32 {
        match self {
            Self::Auth(error) => error.code(),
            Self::Interrupted => 1,
            Self::EmptyKey
            | Self::KeyNotFound
            | Self::ValueProvided
            | Self::LeaseProvided
            | Self::TooManyOps
            | Self::DuplicateKey
            | Self::InvalidSort
            | Self::RequestTooLarge
            | Self::KeyTooLong { .. }
            | Self::TooManyWrites { .. }
            | Self::InvalidAlarm => 3,
            Self::LeaseNotFound => 5,
            Self::NoSpace | Self::ResponseTooLarge { .. } => 8,
            Self::LeaseExists | Self::Format { .. } => 9,
            Self::Compacted | Self::FutureRevision | Self::TtlTooLarge => 11,
            Self::Store(_) => 13,
            Self::Changed => 14,
            Self::Corrupt | Self::Damaged(_) => 15,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { code: error.code(), text: error.to_string() }
    }
}
