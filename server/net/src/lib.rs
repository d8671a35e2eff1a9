//! Listening sockets, plain and TLS connections, certificates, and the secret of clients. The crate knows no protocol above
//! TLS.

#![forbid(unsafe_code)]

mod address;
mod error;
mod listeners;
mod loops;
pub mod secret;
pub mod settings;
mod shell;
pub mod socket;
mod standby;
mod stream;
pub mod tls;
pub mod unix;

pub use address::Address;
pub use error::Error;
pub use listeners::{Accepting, Listeners};
pub use loops::Loops;
pub use secret::Secret;
pub use shell::word as shell_word;
pub use stream::Stream;
