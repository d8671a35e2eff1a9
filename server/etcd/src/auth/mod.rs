//! Authentication on the member that receives a call: tokens, certificates and passwords. The permissions themselves
//! are in [`slotcask_mvcc::auth`].

mod options;
mod passwords;
mod permit;
mod service;
mod sessions;

pub use options::AuthOptions;
pub(crate) use passwords::Passwords;
pub(crate) use permit::Permit;
pub(crate) use service::Auth;

/// Returns fresh random bytes.
pub(crate) fn random<const LEN: usize>() -> [u8; LEN] {
    let mut bytes = [0; LEN];
    slotcask_io::Env::system(slotcask_io::OsOptions::default()).entropy.fill(&mut bytes);
    bytes
}
