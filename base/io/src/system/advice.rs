//! Requests about the pages of a mapping.

/// A request about the pages of a private anonymous mapping. See [`advise`](super::advise).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Advice {
    /// Use huge pages for the untouched part.
    HugePages,
    /// Make no further huge pages. Those that exist stay.
    SmallPages,
    /// Move the touched part to huge pages.
    Collapse,
    /// Allocate the pages now.
    Populate,
    /// Release the pages, which then read as zeros. All other requests preserve the contents.
    Release,
}
