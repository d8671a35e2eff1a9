//! The rules of Redis's access control lists, without connections or a server.
//!
//! A `user` has `selector`s, which compare its rules with the needs of a `call`. Rules refer to commands by their `names`.
//! Users are stored as `rows`, or in a `file`.

pub mod call;
pub mod file;
pub mod names;
pub mod rows;
pub mod selector;
pub mod user;

/// Maximum number of users, including `default`.
pub const USERS_MAX: usize = 1000;
pub const TOO_MANY_USERS: &str = "a store has at most 1000 users";

/// The id of `default` on a server that ignores the stored rules of that user.
pub const RECOVERY: u64 = u64::MAX;

/// The id with which a member forwards the commands of a client that has sent a password for `default`. With the id 0,
/// the client may have sent none.
pub const DEFAULT_BY_PASSWORD: u64 = u64::MAX - 1;
