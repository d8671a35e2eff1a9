//! Options of authentication.

use std::fmt;
use std::time::Duration;

/// Options of authentication. The defaults are those of etcd.
#[derive(Clone)]
#[non_exhaustive]
pub struct AuthOptions {
    /// Time for which a token is valid after its login, and on each member after its last use there.
    pub token_ttl: Duration,
    /// Cost of new bcrypt hashes, from 4 to [`AuthOptions::COST_MAX`].
    pub bcrypt_cost: u32,
    /// Refuse clients on other machines while authentication is disabled.
    pub is_required: bool,
    /// A password that the server gives to the user `root` when it starts.
    pub root_password: Option<String>,
}

impl AuthOptions {
    /// Highest cost of a hash.
    pub const COST_MAX: u32 = slotcask_mvcc::auth::COST_MAX;
    /// Maximum bytes of a password. bcrypt would ignore further ones.
    pub const PASSWORD_LEN_MAX: usize = 72;
}

impl Default for AuthOptions {
    fn default() -> Self {
        let token_ttl = Duration::from_secs(300);
        Self { token_ttl, bcrypt_cost: 10, is_required: false, root_password: None }
    }
}

impl fmt::Debug for AuthOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthOptions")
            .field("token_ttl", &self.token_ttl)
            .field("bcrypt_cost", &self.bcrypt_cost)
            .field("is_required", &self.is_required)
            .finish_non_exhaustive()
    }
}
