//! A request on its way to the leader's batch.

use crate::cluster::wire::request::Request;
use bytes::Bytes;
use slotcask_format::field::Field;
use std::sync::Arc;

/// Selects the code that runs a request. All requests of a batch have the same kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Application,
    /// Transactions, leases and locks of [`crate::Cluster`] itself.
    Own,
}

/// Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) enum Job {
    Application(Bytes),
    /// A request of the embedded API from a member that did not lead.
    Encoded(Bytes),
    /// A request of this member, which is encoded only if another member leads.
    Own(Arc<Request>),
}

impl Job {
    pub(crate) const fn kind(&self) -> Kind {
        if let Self::Application(_) = self { Kind::Application } else { Kind::Own }
    }

    /// Length of [`Job::bytes`].
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Application(bytes) | Self::Encoded(bytes) => bytes.len(),
            Self::Own(request) => request.encoded_len(),
        }
    }

    pub(crate) fn bytes(&self) -> Bytes {
        match self {
            Self::Application(bytes) | Self::Encoded(bytes) => bytes.clone(),
            Self::Own(request) => request.encode().into(),
        }
    }
}
