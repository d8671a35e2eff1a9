//! Errors of collections.

/// Reason why a collection cannot be read or changed. Discard a collection after an error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A part is missing, or newer than the head. Unless the head has changed since it was read, this is damage.
    #[error("part {0} is missing, or newer than its head")]
    Outdated(u32),
    /// The bytes violate this rule.
    #[error("{0}")]
    Damaged(&'static str),
    /// The collection exceeds [`UNSPLIT_MAX`](crate::UNSPLIT_MAX), and may not have parts.
    #[error("the collection does not fit into one value")]
    Unsplit,
    /// The collection has used all numbers for parts.
    #[error("the collection has 2^31 parts")]
    Full,
    /// The source has failed.
    #[error(transparent)]
    Source(Box<dyn std::error::Error + Send + Sync>),
}

/// The result of an operation on a collection.
pub type Result<T> = std::result::Result<T, Error>;

/// Returns [`Error::Damaged`] unless a rule holds.
pub fn require(holds: bool, otherwise: &'static str) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::Damaged(otherwise)) }
}
