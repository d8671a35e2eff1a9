//! The causes of failed handshakes, and their remedies.

use rustls::{AlertDescription, CertificateError, Error, OtherError, PeerIncompatible};
use std::io;
use std::sync::Arc;

/// Advice for a private key of a kind that is not supported.
pub const OTHER_KEY: &str = "supported are RSA with 2048 to 4096 bits, ECDSA P-256, P-384 and P-521, and Ed25519. Make such a key, and a certificate for it: openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out key.pem";

/// A reason to refuse a certificate for which rustls has no plain error.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("{self:?}")]
pub enum Flaw {
    SignatureAlgorithm,
    KeyOfIssuer,
    IssuerIsNoAuthority,
}

impl From<Flaw> for CertificateError {
    fn from(flaw: Flaw) -> Self {
        Self::Other(OtherError(Arc::new(flaw)))
    }
}

fn of_tls(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Advice for a certificate that is refused on either side.
fn for_certificate(error: &CertificateError) -> &'static str {
    let flaw =
        if let CertificateError::Other(other) = error { other.0.downcast_ref() } else { None };
    match (error, flaw) {
        (
            CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. },
            _,
        ) => {
            "the certificate, or one in its chain, is not valid now: renew it, or set the clock. Its dates: openssl x509 -noout -dates -in cert.pem"
        }
        (CertificateError::BadSignature, _) => {
            "a key in the chain is RSA below 2048 bits, or another authority of the same name signed the certificate. This tells which: openssl verify -auth_level 2 -CAfile ca.pem cert.pem"
        }
        (CertificateError::InvalidPurpose, _) => {
            "the certificate is for another purpose. Sign it again: openssl x509 -req -in request.csr -CA ca.pem -CAkey ca-key.pem -out cert.pem -extfile FILE, with extendedKeyUsage=serverAuth,clientAuth in FILE"
        }
        (_, Some(Flaw::SignatureAlgorithm)) => {
            "the certificate is signed with an algorithm that is not supported, such as SHA-1 or Ed448. Sign it again: openssl x509 -req -sha256 -in request.csr -CA ca.pem -CAkey ca-key.pem -copy_extensions copy -out cert.pem"
        }
        (_, Some(Flaw::KeyOfIssuer)) => OTHER_KEY,
        (_, Some(Flaw::IssuerIsNoAuthority)) => {
            "an intermediate certificate is not marked as an authority. Sign it again: openssl x509 -req -in request.csr -CA ca.pem -CAkey ca-key.pem -out intermediate.pem -extfile FILE, with basicConstraints=critical,CA:TRUE in FILE"
        }
        _ => {
            "the certificate is malformed, or breaks a constraint of its chain. This shows the reason: openssl verify -x509_strict -CAfile ca.pem cert.pem"
        }
    }
}

/// Returns the advice for an error of TLS in a client. Servers report some of these errors only after the handshake.
pub fn advice(error: &io::Error) -> Option<&'static str> {
    Some(match of_tls(error)? {
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => {
            "connect to a name or address that the server's certificate has (subjectAltName). If it has none, sign it again: openssl x509 -req -in request.csr -CA ca.pem -CAkey ca-key.pem -out cert.pem -extfile FILE, with subjectAltName=DNS:NAME,IP:ADDRESS in FILE"
        }
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "--ca-cert FILE names the authority that signed the server's certificate"
        }
        Error::InvalidCertificate(CertificateError::BadSignature) => {
            "--ca-cert FILE names the authority that signed the server's certificate, and RSA keys need 2048 bits. This checks both: openssl verify -auth_level 2 -CAfile ca.pem cert.pem"
        }
        Error::InvalidCertificate(error) => for_certificate(error),
        Error::InvalidMessage(_) => {
            "that port does not use TLS: name the address of --tls-listen, or leave out --tls"
        }
        Error::AlertReceived(
            AlertDescription::CertificateRequired | AlertDescription::UnknownCA,
        ) => {
            "the server wants a certificate from an authority that it trusts: give --cert FILE and --key FILE"
        }
        Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "the certificate of --cert, or its authority, is not valid now: renew it, or set the clock"
        }
        Error::AlertReceived(AlertDescription::CertificateRevoked) => {
            "the certificate of --cert is revoked: get a new one"
        }
        Error::AlertReceived(
            AlertDescription::BadCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::DecryptError,
        ) => {
            "the server wants another certificate, and its log has the reason: give --cert FILE and --key FILE"
        }
        _ => "see the log of the server",
    })
}

/// Returns the advice for a handshake that has failed in a server.
pub fn advice_for_server(error: &io::Error) -> Option<&'static str> {
    Some(match of_tls(error)? {
        Error::NoCertificatesPresented => {
            "the client sent no certificate: it has none, none of these authorities, or one whose key is not RSA, ECDSA P-256, P-384 or P-521, or Ed25519"
        }
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "add the authority of the client's certificate to the file of authorities, or its intermediate certificates to the client's file. An authority needs basicConstraints=CA:TRUE"
        }
        Error::InvalidCertificate(CertificateError::Revoked) => {
            "the client's certificate is in the revocation list: give the client a new one"
        }
        Error::InvalidCertificate(error) => for_certificate(error),
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => {
            "the client does not support the kind of the server's key: use RSA, or ECDSA P-256"
        }
        Error::PeerIncompatible(_) => {
            "clients need TLS 1.2 or 1.3, with AES-GCM or ChaCha20, and with X25519, P-256 or P-384"
        }
        Error::AlertReceived(_) => {
            "the client refuses the server's certificate: check its authority, its names and its dates"
        }
        _ => return None,
    })
}
