//! What a handler knows about its call, whichever transport has carried it.

use crate::auth::Permit;
use crate::service::Service;
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HeaderValue};
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;

/// The client at the other end of a connection.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Peer {
    /// Its address; `None` on a Unix socket.
    pub address: Option<SocketAddr>,
    /// The common name of its certificate, which the caller must have verified.
    pub common_name: Option<String>,
}

/// The credentials of a call. It has no `Debug`, so that no token reaches a log.
#[derive(Clone)]
pub(crate) struct Caller {
    /// The header `token`, or else `authorization`, without a leading `Bearer `.
    pub token: Option<HeaderValue>,
    pub peer: Arc<Peer>,
    /// Set by [`Call::identified`].
    pub permit: Option<Permit>,
}

impl Caller {
    pub fn of(headers: &HeaderMap, peer: Arc<Peer>) -> Self {
        let token = headers.get("token").or_else(|| headers.get(AUTHORIZATION));
        let bare = |token: &HeaderValue| match token.as_bytes().strip_prefix(b"Bearer ") {
            Some(bare) => HeaderValue::from_bytes(bare).ok(),
            None => Some(token.clone()),
        };
        Self { token: token.and_then(bare), peer, permit: None }
    }
}

/// The service, as one caller uses it. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Call {
    pub service: Arc<Service>,
    pub caller: Caller,
}

impl Deref for Call {
    type Target = Arc<Service>;

    fn deref(&self) -> &Arc<Service> {
        &self.service
    }
}
