//! TLS: files with certificates and keys, and connections to servers. `serve::tls` has the server's side.

mod advice;
mod client;
mod curves;
mod pem;
mod trust;
mod validity;
pub mod x509;

pub use advice::{advice, advice_for_server};
pub use client::{TlsArgs, Wire};
pub use pem::{PemFile, identity, provider};
pub use trust::Trust;
pub use validity::validity;
