//! The reasons for the end of a session.

use crate::store::StoreError;
use crate::wire::{ErrorCode, ErrorFrame, FrameError, FrameKind};
use slotcask_format::{Reason, StoreId};
use std::net::SocketAddr;

/// Value of the field `is` of [`SessionEnd::WrongPort`] for a port that speaks the Redis protocol.
pub const FOR_CLIENTS: &str = "for clients (--listen)";

/// The reason for the end of a session.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SessionEnd {
    /// The peer ended the session with this error.
    #[error("the other side ended the session ({:?}): {}", .0.code, .0.text)]
    Told(ErrorFrame),
    /// This side refused to continue, and told the peer.
    #[error("{:?}: {}", .0.code, .0.text)]
    Refused(ErrorFrame),
    /// The peer violated the protocol, by an unexpected frame or invalid records.
    #[error("the other side broke the protocol: {0}")]
    Protocol(String),
    /// The received data is not a frame of this protocol.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// Other shards of this follower are connected to another node: the leader's host name resolves to several nodes.
    #[error(
        "this shard reached node {found}, but another shard follows node {follows}: the leader's name must resolve to a single node"
    )]
    OtherLeader {
        /// Node that other shards follow.
        follows: StoreId,
        /// Node that has answered this shard.
        found: StoreId,
    },
    /// The address of the leader cannot be found or reached.
    #[error("the leader at {address} cannot be reached: {reason}")]
    Unreachable {
        /// Name and port.
        address: String,
        /// Why the connection failed.
        reason: String,
    },
    /// The address is a port of the server, but not its replication port.
    #[error(
        "{address} is a port {is}: give the follower the leader's port for followers (--replicate)"
    )]
    WrongPort {
        /// Name and port, as given.
        address: String,
        /// Purpose of the port.
        is: &'static str,
    },
    /// The leader is on another machine, and no shared secret is configured.
    #[error("{address} is not on this machine: give leader and follower the same shared secret")]
    Unprotected {
        /// Address of the leader.
        address: SocketAddr,
    },
    /// A thread could not be started.
    #[error("a thread for replication could not be started: {0}")]
    Thread(String),
    /// The peer did not answer in time.
    #[error("the other side was silent for too long")]
    Silent,
    /// The peer closed the connection, or its process ended.
    #[error("the connection ended: the other side closed it")]
    Closed,
    /// The connection failed.
    #[error("the connection ended: {0}")]
    Disconnected(String),
    /// The store of this side failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// This side is stopping.
    #[error("replication was stopped")]
    Stopping,
}

impl SessionEnd {
    /// True if a new connection may succeed without intervention.
    #[must_use]
    pub const fn may_retry(&self) -> bool {
        match self {
            Self::Told(error) | Self::Refused(error) => error.retry,
            Self::Store(StoreError::Failed(_)) | Self::Unprotected { .. } | Self::Stopping => false,
            _ => true,
        }
    }

    /// True if no new connection can succeed, whatever changes at the leader or its address. A follower retries after
    /// every other end, also if [`SessionEnd::may_retry`] is false.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        match self {
            Self::Told(error) => matches!(error.code, ErrorCode::HandedOver),
            _ => matches!(self, Self::Store(StoreError::Failed(_)) | Self::Stopping),
        }
    }

    /// True if the peer closed the connection itself, so it was running until then.
    #[must_use]
    pub const fn is_closed_by_peer(&self) -> bool {
        match self {
            Self::Closed => true,
            Self::Told(error) => matches!(error.code, ErrorCode::Stopping | ErrorCode::HandedOver),
            _ => false,
        }
    }

    /// True if the peer is unreachable or not yet a leader, but may become available soon.
    #[must_use]
    pub const fn is_away(&self) -> bool {
        if let Self::Told(error) | Self::Refused(error) = self
            && matches!(error.code, ErrorCode::FollowEachOther)
        {
            return true;
        }
        let no_answer =
            matches!(self, Self::Unreachable { .. } | Self::Disconnected(_) | Self::Silent);
        no_answer || self.is_closed_by_peer()
    }

    /// The last sequence of a leader that has stopped or handed over.
    #[must_use]
    pub const fn final_sequence(&self) -> Option<u64> {
        match self {
            Self::Told(ErrorFrame {
                code: ErrorCode::Stopping | ErrorCode::HandedOver,
                expected,
                found: 1,
                ..
            }) => Some(*expected),
            _ => None,
        }
    }

    /// The error to send to the peer; `None` if there is nothing to send.
    #[must_use]
    pub fn frame(&self) -> Option<ErrorFrame> {
        match self {
            Self::Refused(error) => Some(error.clone()),
            Self::Protocol(reason) => Some(ErrorFrame::new(ErrorCode::Protocol, reason.clone())),
            // A peer with another protocol would not understand an error frame.
            Self::Frame(FrameError::Invalid(reason)) => {
                let version = matches!(reason, Reason::Version { .. });
                let code = if version { ErrorCode::Version } else { ErrorCode::Protocol };
                Some(ErrorFrame::new(code, reason.to_string()))
            }
            Self::Store(error) => {
                // The peer retries even after a permanent error, because this store may be repaired.
                Some(ErrorFrame::new(ErrorCode::Unavailable, error.to_string()))
            }
            Self::Stopping => {
                Some(ErrorFrame::new(ErrorCode::Stopping, "the node is being stopped"))
            }
            _ => None,
        }
    }
}

/// The error for an unexpected frame.
pub(crate) fn out_of_turn(kind: FrameKind) -> SessionEnd {
    SessionEnd::Protocol(format!("an unexpected {kind:?} frame arrived"))
}
