//! Users, roles and their permissions on ranges of keys.
//!
//! The member that receives a call turns its [`Token`] or certificate into a [`Principal`](crate::wire::Principal). An
//! [`Access`] then decides what that caller may do in one state of the tables. A write is checked in the batch that
//! evaluates it, so no write follows the withdrawal of its permission.

mod access;
mod change;
mod error;
mod grants;
mod rows;
mod token;

pub use access::Access;
pub use error::AuthError;
pub use grants::Grants;
pub use rows::{
    AuthState, COST_MAX, NAME_LEN_MAX, PERMISSIONS_MAX, ROLE_LEN_MAX, ROLES_MAX, ROOT, SECRET_LEN,
    USER_ROLES_MAX, USERS_MAX, cost_of,
};
pub use token::{Signature, Token};
