//! Verifies the certificates of clients and of servers. The library webpki checks chains, dates, purposes and names.

use super::advice::Flaw;
use super::curves::ALGORITHMS;
use super::pem::PemFile;
use super::validity::validity;
use super::x509::{Leaf, Name, is_root, may_sign, serial};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName,
    SignatureVerificationAlgorithm, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use std::collections::HashMap;
use std::time::Duration;
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

/// The certificates that a peer may have.
#[derive(Debug)]
pub struct Trust {
    roots: RootCertStore,
    /// The validity period of each root, if it is known. Empty for the authorities of this machine.
    periods: Vec<Option<[UnixTime; 2]>>,
    subjects: Vec<DistinguishedName>,
    /// The certificates in the file of authorities. A peer may have one of them itself.
    listed: Vec<CertificateDer<'static>>,
    /// For each revoked serial number, the issuers of the lists that have it.
    revoked: HashMap<Vec<u8>, Vec<Name>>,
    is_optional: bool,
}

/// An algorithm that verifies the signature of a [`Leaf`] against its original form.
#[derive(Debug)]
struct AsSigned<'a>(&'a dyn SignatureVerificationAlgorithm, &'a Leaf<'a>);

impl SignatureVerificationAlgorithm for AsSigned<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        self.0.verify_signature(public_key, self.1.as_signed(message), signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

impl Trust {
    fn new(roots: RootCertStore, listed: Vec<CertificateDer<'static>>) -> Self {
        let (subjects, periods) = (roots.subjects(), Vec::new());
        Self { roots, periods, subjects, listed, revoked: HashMap::new(), is_optional: false }
    }

    /// Trusts the authorities in `file`.
    ///
    /// # Errors
    /// If the file has no certificates, or one of them is damaged.
    pub fn of(file: &PemFile) -> Result<Self, crate::Error> {
        let (mut roots, listed) = (RootCertStore::empty(), file.certificates()?);
        for certificate in &listed {
            roots.add(certificate.clone()).map_err(|error| {
                let help = "get the certificate of the authority again";
                crate::Error::invalid(format!("{file}: {error}"), help)
            })?;
        }
        let mut trust = Self::new(roots, listed);
        trust.choose_roots();
        Ok(trust)
    }

    /// Trusts the authorities that this machine trusts.
    pub fn of_this_machine() -> Self {
        let mut roots = RootCertStore::empty();
        // Old authorities may have certificates that are not valid by today's rules.
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Self::new(roots, Vec::new())
    }

    /// Refuses the certificates in the revocation lists of `file`. Like the authorities, the lists are trusted because
    /// the operator names them: their signatures and dates are not checked.
    ///
    /// # Errors
    /// If the file has no revocation list.
    pub fn revoke(&mut self, file: &PemFile) -> Result<(), crate::Error> {
        for (issuer, number) in file.revoked()? {
            self.revoked.entry(number).or_default().push(issuer);
        }
        self.choose_roots();
        Ok(())
    }

    /// Keeps the listed certificates that may sign others as roots. webpki takes every root for an authority, so a listed
    /// client could otherwise sign itself a certificate with any name.
    fn choose_roots(&mut self) {
        // A client need not send an intermediate authority that is in the file. A root stays, because its own number
        // may equal one that it has given out.
        let valid = self.listed.iter().filter(|it| is_root(it) || !self.is_revoked(it));
        let (mut roots, mut periods) = (RootCertStore::empty(), Vec::new());
        let time = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        for certificate in valid.filter(|it| may_sign(it)) {
            if roots.add(certificate.clone()).is_ok() {
                periods.push(validity(certificate).map(|both| both.map(|it| time(it.seconds))));
            }
        }
        (self.roots, self.periods) = (roots, periods);
    }

    /// Checks the dates of a chain's root, which webpki ignores. After an error, webpki tries the other roots.
    fn check_root(&self, path: &VerifiedPath<'_>, time: UnixTime) -> Result<(), webpki::Error> {
        // A renewed authority equals its predecessor except for the dates, so only the address identifies it.
        let at = self.roots.roots.iter().position(|root| std::ptr::addr_eq(root, path.anchor()));
        match at.and_then(|at| *self.periods.get(at)?) {
            Some([not_before, _]) if time < not_before => {
                Err(webpki::Error::CertNotValidYet { time, not_before })
            }
            Some([_, not_after]) if time > not_after => {
                Err(webpki::Error::CertExpired { time, not_after })
            }
            _ => Ok(()),
        }
    }

    fn is_revoked(&self, certificate: &[u8]) -> bool {
        // A certificate whose number cannot be read may be in a list.
        !self.revoked.is_empty()
            && serial(certificate).is_none_or(|(issuer, number)| {
                self.revoked.get(&number).into_iter().flatten().any(|list| list.may_be(&issuer))
            })
    }

    /// The certificates in the file of authorities.
    pub(super) fn listed(&self) -> &[CertificateDer<'static>] {
        &self.listed
    }

    /// Sets whether clients without a certificate are accepted.
    pub fn optional(self, is_optional: bool) -> Self {
        Self { is_optional, ..self }
    }

    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        usage: KeyUsage,
    ) -> Result<(), Error> {
        if self.is_revoked(certificate) || intermediates.iter().any(|it| self.is_revoked(it)) {
            return Err(CertificateError::Revoked.into());
        }
        let leaf = Leaf::of(certificate);
        let algorithms: Vec<_> = ALGORITHMS.all.iter().map(|it| AsSigned(*it, &leaf)).collect();
        let algorithms: Vec<_> = algorithms.iter().map(|it| it as _).collect();
        let parsed = EndEntityCert::try_from(&leaf.der).map_err(refusal)?;
        // A listed certificate needs no issuer. webpki checks its dates and its purpose before it looks for one.
        let is_listed = self.listed.iter().any(|listed| listed[..] == certificate[..]);
        let (roots, chain) = match is_listed {
            true => (&[][..], &[][..]),
            false => (&self.roots.roots[..], intermediates),
        };
        let check = |path: &VerifiedPath<'_>| self.check_root(path, now);
        match parsed.verify_for_usage(&algorithms, roots, chain, now, usage, None, Some(&check)) {
            Err(webpki::Error::UnknownIssuer) if is_listed => Ok(()),
            result => result.map(drop).map_err(refusal),
        }
    }
}

/// Converts an error of webpki, so that the peer gets the matching alert.
fn refusal(error: webpki::Error) -> Error {
    use webpki::Error as Found;
    Error::InvalidCertificate(match error {
        Found::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        Found::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Found::UnknownIssuer => CertificateError::UnknownIssuer,
        Found::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Found::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Found::UnsupportedCriticalExtension => CertificateError::UnhandledCriticalExtension,
        Found::BadDer | Found::BadDerTime | Found::TrailingData(_) => CertificateError::BadEncoding,
        Found::UnsupportedSignatureAlgorithmContext(_) => Flaw::SignatureAlgorithm.into(),
        Found::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => Flaw::KeyOfIssuer.into(),
        Found::EndEntityUsedAsCa | Found::UnsupportedCertVersion => {
            Flaw::IssuerIsNoAuthority.into()
        }
        other => CertificateError::Other(rustls::OtherError(std::sync::Arc::new(other))),
    })
}

/// The methods that the verifiers of clients and of servers share.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, &Leaf::of(certificate).der, signature, &ALGORITHMS)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, &Leaf::of(certificate).der, signature, &ALGORITHMS)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            ALGORITHMS.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(certificate, intermediates, now, KeyUsage::client_auth())?;
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(certificate, intermediates, now, KeyUsage::server_auth())?;
        verify_server_name(&ParsedCertificate::try_from(&Leaf::of(certificate).der)?, name)?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}
