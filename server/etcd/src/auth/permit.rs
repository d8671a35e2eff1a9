//! Identifies the sender of a call, and checks what it may do.

use crate::call::{Call, Peer};
use crate::hub::Published;
use crate::service::status;
use slotcask_mvcc::auth::{Access, AuthError, Grants, Token};
use slotcask_mvcc::wire::{Command, Principal, Reply};
use slotcask_mvcc::{Error, State, View};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// Maximum wait for the leader, before a call that needs none is checked against this member's users.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(1);

/// The sender of a call, for checks on any thread.
#[derive(Debug, Clone)]
pub(crate) struct Permit {
    grants: Arc<Grants>,
    principal: Option<Arc<Principal>>,
}

impl Permit {
    /// Returns whether the sender is refused in `state`, because it is remote and authentication is disabled.
    pub fn is_barred(&self, state: &State) -> bool {
        state.enabled_auth().is_none() && self.principal.as_ref().is_some_and(|it| it.needs_auth)
    }

    /// Returns whether any check can fail in `state`.
    pub fn is_checked(&self, state: &State) -> bool {
        state.enabled_auth().is_some() || self.is_barred(state)
    }

    /// Returns whether the sender has no token from after the last `auth enable`.
    pub fn predates_auth(&self, state: &State) -> bool {
        let issued = self.principal.as_ref().map_or(0, |it| it.revision);
        state.enabled_auth().is_some_and(|auth| issued < auth.enabled_at)
    }

    /// Returns what the sender may do in the state of `view`.
    pub fn access<'a>(&'a self, view: &'a View<'a>) -> slotcask_mvcc::Result<Access<'a>> {
        Access::of(view, &self.grants, self.principal.as_deref())
    }

    /// Runs a quick check in a published state.
    pub fn check<T>(
        &self,
        published: &Published,
        check: impl FnOnce(&Access<'_>) -> slotcask_mvcc::Result<T>,
    ) -> slotcask_mvcc::Result<T> {
        // Compactions remove no users, so the view needs no verification.
        check(&self.access(&View::new(&published.tables, published.state.clone()))?)
    }
}

fn is_remote(peer: &Peer) -> bool {
    peer.address.is_some_and(|address| !address.ip().to_canonical().is_loopback())
}

impl Call {
    /// Identifies the sender by its token, or else by its certificate.
    pub async fn permit(&self) -> Result<Permit, Status> {
        if let Some(permit) = &self.caller.permit {
            return Ok(permit.clone());
        }
        let needs_auth = self.options.auth.is_required && is_remote(&self.caller.peer);
        if needs_auth && self.hub.current().state.enabled_auth().is_none() {
            return Err(status(Error::Auth(AuthError::Required)));
        }
        let mut principal = match (&self.caller.token, &self.caller.peer.common_name) {
            // Boxed, so that the futures of calls without a token stay small.
            (Some(token), _) => Some(Box::pin(self.bearer(token.as_bytes())).await?),
            (None, Some(name)) if !name.is_empty() => {
                Some(Principal { name: name.clone(), ..Principal::default() })
            }
            (None, _) => None,
        };
        // Authentication may be disabled later, or already on the leader.
        if needs_auth {
            principal.get_or_insert_default().needs_auth = true;
        }
        Ok(Permit { grants: Arc::clone(&self.auth.grants), principal: principal.map(Arc::new) })
    }

    /// Identifies the sender once, for a call that may outlast the time to live of its token. Later checks still notice
    /// a new password, and all changes of permissions.
    pub async fn identified(mut self) -> Result<Self, Status> {
        self.caller.permit = Some(self.permit().await?);
        Ok(self)
    }

    async fn bearer(&self, text: &[u8]) -> Result<Principal, Status> {
        let invalid = Principal { is_invalid: true, ..Principal::default() };
        let Some((token, signature)) = Token::parse(text) else { return Ok(invalid) };
        // A token with a later revision would outlast a new password.
        let is_signed = |state: &State| {
            let auth = state.auth.as_ref().filter(|auth| token.revision <= auth.revision);
            auth.is_some_and(|auth| token.is_signed(&signature, auth))
        };
        let known = self.hub.current();
        let (revision, mut is_valid) = (known.state.auth_revision(), is_signed(&known.state));
        // The member that issued the token may be ahead of this one.
        if token.revision > revision || token.revision == revision && !is_valid {
            is_valid = is_signed(&self.state(true).await?.state);
        }
        if !is_valid || !self.auth.sessions.extend(signature, token.issued_ms, self.auth.now_ms()) {
            return Ok(invalid);
        }
        Ok(Principal { name: token.name, revision: token.revision, ..Principal::default() })
    }

    /// Runs a command with the sender's permissions. Otherwise as [`crate::service::Service::run_as`].
    pub async fn run(&self, command: Command) -> Result<(Reply, i64), Status> {
        let principal = if command.needs_caller() { self.permit().await?.principal } else { None };
        self.service.run_as(principal, command).await
    }

    /// Returns a state with the latest users, for a call that a member answers alone. A member that reaches no leader
    /// uses the users that it has.
    pub async fn state_of_users(&self) -> Result<Arc<Published>, Status> {
        let is_led = self.identity.read().leader.is_some();
        if is_led
            && self.hub.current().state.auth.is_some()
            && let Ok(Ok(published)) = timeout(CONFIRMED_WITHIN, self.state(true)).await
        {
            return Ok(published);
        }
        self.state(false).await
    }

    /// Checks that the sender has a valid token or a certificate, if authentication is enabled. It needs no leader, and
    /// so serves only `Status`, with which operators examine a cluster that has none.
    pub async fn require_login(&self) -> Result<(), Status> {
        let permit = self.permit().await?;
        permit.check(&*self.state_of_users().await?, |_| Ok(())).map_err(status)
    }

    /// Checks that the sender of a change of members has the role `root`, if authentication is enabled. It needs a leader even if this member
    /// knows no user, because the member may lag.
    pub async fn require_root(&self) -> Result<(), Status> {
        let permit = self.permit().await?;
        permit.check(&*self.state(true).await?, |access| access.root()).map_err(status)
    }
}
