//! A continuous archive: bases and the log of a store, as objects in a directory or in S3.
//!
//! This crate starts no threads for its own logic, and knows neither tables nor Raft. A [`writer::Source`] gives it
//! opaque records, and a [`Plan`] returns them. `docs/internals/ARCHIVE.md` explains the design.
//!
//! | module | job |
//! | --- | --- |
//! | `names`, `objects`, `envelope` | the names of objects, their content, and its checksum, compression and encryption |
//! | [`backend`], `bucket` | requests for bytes, and for decoded objects |
//! | `lines`, `survey`, `eras`, `losses` | the content of an archive, its restorable and doubtful times, and its lost bases |
//! | `plan`, `verify` | the objects of a restore; checking all objects |
//! | `retention`, `readable` | removing old objects; reading those that replace them |
//! | `prune`, `keys` | retention by hand; the keys that an archive needs |
//! | [`writer`] | the steps of an archiver |

#![forbid(unsafe_code)]

pub mod backend;
mod bucket;
mod envelope;
mod eras;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod keys;
mod lines;
mod losses;
mod names;
mod objects;
mod plan;
mod prune;
mod readable;
mod retention;
mod survey;
mod time;
mod verify;
pub mod writer;

pub use bucket::Bucket;
pub use error::{Error, Result};
pub use keys::{KeyNeed, KeyUse};
pub use names::{LineId, NodeId};
pub use objects::{Base, Description, Kind, Line, Piece, PieceKind, Pieces};
pub use plan::Plan;
pub use prune::{PruneOptions, Pruned};
pub use survey::{BaseInfo, LineInfo, Listing, Span, Survey};
pub use time::{InvalidTime, Time};
pub use verify::Verification;
