//! Fills empty tables with the keys, leases, users and roles of another server, and continues restored tables at a later revision.

use crate::auth::{ROOT, SECRET_LEN};
use crate::check::KEY_LEN_MAX;
use crate::error::{Error, Result};
use crate::lease::TTL_MIN;
use crate::rows::{Position, STATE, State};
use crate::tables::{Table, Tables, Writes};
use crate::view::View;
use crate::wire::{KeyValue, LeaseGrantRequest, Role, User};
use bytes::Bytes;
use prost::Message;

/// Converts leases and keys into writes. Add all leases before the keys. Keys keep their revisions, versions and
/// leases. There is no earlier history.
#[derive(Debug)]
pub struct Loader<'a> {
    view: View<'a>,
    count: u32,
}

impl<'a> Loader<'a> {
    /// Begins a copy as of `revision`. After each [`Loader::take`], the caller must apply the returned writes to
    /// `tables` before adding more.
    #[must_use]
    pub fn new(tables: &'a dyn Tables, revision: i64) -> Self {
        let mut state = State::first();
        (state.revision, state.compacted, state.removable) = (revision, revision, revision);
        (state.imported, state.sequence) = (revision, 1);
        Self { view: View::new(tables, state), count: 0 }
    }

    /// Adds a lease.
    ///
    /// # Errors
    /// [`Error::LeaseExists`], [`Error::TtlTooLarge`].
    pub fn lease(&mut self, lease: &LeaseGrantRequest) -> Result<()> {
        self.view.grant(lease).map(drop)
    }

    /// Returns whether a lease was added.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn has_lease(&self, id: i64) -> Result<bool> {
        Ok(self.view.lease(id)?.is_some())
    }

    /// Adds a key. If its lease ended after the copied revision, the key expires soon after the server starts.
    ///
    /// # Errors
    /// [`Error::KeyTooLong`], and [`Error::Damaged`] for a key that cannot have existed at the revision.
    pub fn key(&mut self, kv: KeyValue) -> Result<()> {
        if kv.key.len() > KEY_LEN_MAX {
            return Err(Error::KeyTooLong { found: kv.key.len(), max: KEY_LEN_MAX });
        }
        if kv.version < 1 || !(1..=self.view.state.revision).contains(&kv.mod_revision) {
            return Err(Error::Damaged("a key of the source"));
        }
        if kv.lease != 0 && !self.has_lease(kv.lease)? {
            self.lease(&LeaseGrantRequest { id: kv.lease, ttl: TTL_MIN })?;
        }
        self.count += 1;
        let position = Position { revision: kv.mod_revision, number: self.count };
        self.view.record_change(position, kv, None);
        Ok(())
    }

    /// Adds a user with its hash and the names of its roles.
    ///
    /// # Errors
    /// [`Error::Auth`] for a name that is taken, or a user beyond the limits.
    pub fn user(&mut self, user: User) -> Result<()> {
        self.view.load_user(user)
    }

    /// Adds a role with its permissions.
    ///
    /// # Errors
    /// As [`Loader::user`].
    pub fn role(&mut self, role: Role) -> Result<()> {
        self.view.load_role(role)
    }

    /// Sets the revision of the users, and whether authentication is enabled. Call it after the last user. `secret`
    /// must be random; it signs the tokens. No-op if the source has never had a user or role.
    ///
    /// # Errors
    /// [`Error::Auth`] if authentication would be enabled without a user `root` that has the role `root`.
    pub fn auth(
        &mut self,
        is_enabled: bool,
        revision: u64,
        secret: [u8; SECRET_LEN],
    ) -> Result<()> {
        self.view.load_auth(is_enabled, revision, &secret)
    }

    /// Declares that the copy's revision is later than its source's. That revision then has no events, so a watch may
    /// begin at it.
    pub const fn skip_revisions(&mut self) {
        self.view.state.imported = self.view.state.revision - 1;
    }

    /// Size of the writes that were not taken yet.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.view.writes.size()
    }

    /// Takes the writes collected so far.
    pub fn take(&mut self) -> Writes {
        Writes(std::mem::replace(&mut self.view.writes, Writes::default().0))
    }

    /// Returns the last writes, which make the copy complete.
    #[must_use]
    pub fn finish(mut self) -> Writes {
        let state = self.view.state.encode_to_vec();
        self.view.writes.push(Table::Meta, Bytes::from_static(STATE), Some(state.into()));
        Writes(self.view.writes)
    }
}

/// Returns the writes that continue `tables` at `revision`, which is above their own. Keys keep their revisions. All
/// earlier revisions count as compacted, so a client that has seen any of them reads the keys again. `secret` must be random. It
/// signs the tokens from now on, so that the copy and its source accept none of each other.
///
/// # Errors
/// Errors of the tables.
pub fn skip_to(tables: &dyn Tables, revision: i64, secret: &[u8; SECRET_LEN]) -> Result<Writes> {
    let (mut state, mut writes) = (State::read(tables)?, Writes::default());
    // An incomplete delete has rows in the revision after the last one.
    let revision = revision.max(state.revision.saturating_add(1));
    // A later revision has no events. Patroni begins its watch at the revision that it has read.
    state.imported = (revision - 1).max(state.revision.saturating_add(1));
    (state.revision, state.compacted) = (revision, revision);
    state.sequence += 1;
    if let Some(auth) = &mut state.auth {
        auth.renew(secret);
    }
    writes.0.push(Table::Meta, Bytes::from_static(STATE), Some(state.encode_to_vec().into()));
    Ok(writes)
}

/// Returns the writes that enable authentication in tables whose state may be older than their users. There are none
/// without a user `root` who has that role. Call it after [`skip_to`], with another random `secret`.
///
/// # Errors
/// Errors of the tables.
pub fn require_auth(tables: &dyn Tables, secret: &[u8; SECRET_LEN]) -> Result<Writes> {
    let (mut view, mut writes) = (View::new(tables, State::read(tables)?), Writes::default());
    if view.user(ROOT)?.is_some_and(|root| root.has_role(ROOT)) {
        // A token must be newer than the last change of its user.
        let revision = view.state.auth_mut().revision.max(view.state.revision.unsigned_abs());
        view.load_auth(true, revision, secret)?;
        view.state.sequence += 1;
        writes.0.push(
            Table::Meta,
            Bytes::from_static(STATE),
            Some(view.state.encode_to_vec().into()),
        );
    }
    Ok(writes)
}
