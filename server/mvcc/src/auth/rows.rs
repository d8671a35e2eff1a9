//! The rows of users and roles, and their limits. These rows have no history: a view may find them newer than its
//! state.

use crate::auth::AuthError;
use crate::error::{Error, Result};
use crate::rows::{ROLE, USER};
use crate::tables::Table;
use crate::view::View;
use crate::wire::{Role, User};
use bytes::{Buf, Bytes};
use prost::Message;
use std::fmt;

/// Name of the user that authentication needs, and of the role that permits everything.
pub const ROOT: &str = "root";
/// Bytes of the secret that signs tokens.
pub const SECRET_LEN: usize = 32;
/// Maximum bytes of the name of a user or role.
pub const NAME_LEN_MAX: usize = 255;
/// Maximum number of users.
pub const USERS_MAX: usize = 10_000;
/// Maximum number of roles.
pub const ROLES_MAX: usize = 10_000;
/// Maximum number of roles of a user.
pub const USER_ROLES_MAX: usize = 256;
/// Maximum number of permissions of a role.
pub const PERMISSIONS_MAX: usize = 1000;
/// Maximum bytes of a role with its permissions.
pub const ROLE_LEN_MAX: usize = 256 << 10;
/// Highest cost of a bcrypt hash. Each step doubles the time of a login, which takes seconds at this cost.
pub const COST_MAX: u32 = 15;
/// Maximum bytes of a hash. Those of bcrypt have 60.
const HASH_LEN_MAX: usize = 128;
/// Highest revision of loaded users. It leaves room for all later ones.
pub(super) const REVISION_MAX: u64 = u64::MAX / 2;

/// The part of the [`State`](crate::State) that concerns users and roles.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub struct AuthState {
    /// Whether permissions apply.
    #[prost(bool, tag = 1)]
    pub is_enabled: bool,
    /// etcd's `authRevision`.
    #[prost(uint64, tag = 2)]
    pub revision: u64,
    /// The revision at which authentication was last enabled. Tokens from before it are invalid.
    #[prost(uint64, tag = 3)]
    pub enabled_at: u64,
    /// Signs tokens. Replaced whenever authentication is enabled.
    #[prost(bytes = "bytes", tag = 4)]
    pub(crate) secret: Bytes,
    /// Random number that identifies the users and roles. The revision does not, because a batch may be lost.
    #[prost(fixed64, tag = 5)]
    pub(crate) stamp: u64,
    /// Number of users.
    #[prost(uint32, tag = 6)]
    pub users: u32,
    /// Number of roles.
    #[prost(uint32, tag = 7)]
    pub roles: u32,
}

impl AuthState {
    pub(crate) const FIRST_REVISION: u64 = 1;

    pub(crate) fn first() -> Self {
        Self { revision: Self::FIRST_REVISION, ..Self::default() }
    }

    /// Invalidates all tokens, and all cached permissions.
    pub(crate) fn renew(&mut self, random: &[u8; SECRET_LEN]) {
        self.restamp(random);
        if self.is_enabled {
            self.secret = Bytes::copy_from_slice(random);
        }
    }

    /// Gives the users a new stamp. It depends on the last one, because a command may be repeated in another state.
    pub(super) fn restamp(&mut self, random: &[u8; SECRET_LEN]) {
        self.stamp = self.stamp.rotate_left(1) ^ (&random[..]).get_u64();
    }

    pub(crate) const fn is_valid(&self) -> bool {
        self.revision >= Self::FIRST_REVISION
            && self.revision < u64::MAX
            && (!self.is_enabled || self.secret.len() == SECRET_LEN)
    }
}

impl fmt::Debug for AuthState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut f = f.debug_struct("AuthState");
        f.field("is_enabled", &self.is_enabled).field("revision", &self.revision);
        f.finish_non_exhaustive()
    }
}

pub(super) fn at_most(found: usize, max: usize, what: &'static str) -> Result<()> {
    if found <= max { Ok(()) } else { Err(AuthError::Limit { max, what }.into()) }
}

/// Returns the cost of a hash of the form `$2a$10$...`.
#[must_use]
pub fn cost_of(hash: &[u8]) -> Option<u32> {
    std::str::from_utf8(hash.split(|byte| *byte == b'$').nth(2)?).ok()?.parse().ok()
}

fn row_key(kind: u8, name: &str) -> Bytes {
    [&[kind], name.as_bytes()].concat().into()
}

impl View<'_> {
    fn row<T: Message + Default>(&self, kind: u8, name: &str) -> Result<Option<T>> {
        if name.len() > NAME_LEN_MAX {
            return Ok(None);
        }
        let row = self.get(Table::Meta, &row_key(kind, name))?;
        row.map(|row| T::decode(row).map_err(|_| Error::Damaged("a user or role"))).transpose()
    }

    fn names(&self, kind: u8) -> Result<Vec<String>> {
        let mut names = Vec::new();
        self.scan(Table::Meta, &[kind], Some(&[kind + 1]), &mut |key, _| {
            let name = std::str::from_utf8(&key[1..]);
            names.push(name.map_err(|_| Error::Damaged("a user or role"))?.to_owned());
            Ok(true)
        })?;
        Ok(names)
    }

    /// Reads a user.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn user(&self, name: &str) -> Result<Option<User>> {
        self.row(USER, name)
    }

    /// Reads a role.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn role(&self, name: &str) -> Result<Option<Role>> {
        self.row(ROLE, name)
    }

    /// Lists the names of all users in order.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn user_names(&self) -> Result<Vec<String>> {
        self.names(USER)
    }

    /// Lists the names of all roles in order.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn role_names(&self) -> Result<Vec<String>> {
        self.names(ROLE)
    }

    /// Returns the highest cost of any user's hash, or 0. It reads all users.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn highest_cost(&self) -> Result<u32> {
        self.user_names()?.iter().try_fold(0, |highest, name| {
            let cost = self.user(name)?.and_then(|user| cost_of(&user.password));
            Ok(cost.unwrap_or(0).max(highest))
        })
    }

    pub(super) fn write_user(&mut self, user: &User) -> Result<()> {
        at_most(user.name.len(), NAME_LEN_MAX, "bytes for the name of a user")?;
        at_most(user.roles.len(), USER_ROLES_MAX, "roles for a user")?;
        let longest = user.roles.iter().map(String::len).max().unwrap_or(0);
        at_most(longest, NAME_LEN_MAX, "bytes for the name of a role")?;
        at_most(user.password.len(), HASH_LEN_MAX, "bytes for the hash of a password")?;
        let cost = cost_of(&user.password).unwrap_or(0);
        at_most(cost as usize, COST_MAX as usize, "for the cost of a hash")?;
        self.writes.push(Table::Meta, row_key(USER, &user.name), Some(user.encode_to_vec().into()));
        Ok(())
    }

    pub(super) fn write_role(&mut self, role: &Role) -> Result<()> {
        at_most(role.name.len(), NAME_LEN_MAX, "bytes for the name of a role")?;
        at_most(role.key_permission.len(), PERMISSIONS_MAX, "permissions for a role")?;
        at_most(role.encoded_len(), ROLE_LEN_MAX, "bytes for the permissions of a role")?;
        self.writes.push(Table::Meta, row_key(ROLE, &role.name), Some(role.encode_to_vec().into()));
        Ok(())
    }

    pub(super) fn remove_user(&mut self, name: &str) {
        self.writes.push(Table::Meta, row_key(USER, name), None);
        let auth = self.state.auth_mut();
        auth.users = auth.users.saturating_sub(1);
    }

    pub(super) fn remove_role(&mut self, name: &str) {
        self.writes.push(Table::Meta, row_key(ROLE, name), None);
        let auth = self.state.auth_mut();
        auth.roles = auth.roles.saturating_sub(1);
    }
}
