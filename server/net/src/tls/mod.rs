//! TLS: files with certificates and keys, their verification, and the settings of a server.

mod advice;
mod asn1;
mod curves;
mod pem;
mod server;
mod trust;
mod validity;
pub mod x509;

pub use advice::{advice, advice_for_server};
pub use pem::{PemFile, identity, provider};
pub use server::{Files, Tls};
pub use trust::Trust;
pub use validity::validity;
