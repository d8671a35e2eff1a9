//! Verifies the certificate of a service. Unlike rustls alone, it accepts one that is itself trusted, such as that of
//! `openssl req -x509`.

use super::refusal;
use super::variables::{Variables, bare, read_file};
use crate::backend::warn_once;
use crate::error::Result;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use std::sync::Arc;

#[derive(Debug)]
struct Trust {
    listed: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Returns the configuration of TLS. Without `is_needed`, a machine may lack root certificates.
pub(super) fn config(variables: &mut Variables, is_needed: bool) -> Result<ClientConfig> {
    let mut listed = match variables.flag("AWS_DISABLE_SYSTEM_CERTIFICATES") {
        Some(true) => Vec::new(),
        _ => rustls_native_certs::load_native_certs().certs,
    };
    for (name, is_file) in [("AWS_CA_BUNDLE", true), ("AWS_PROXY_CA_CERTIFICATE", false)] {
        let Some(value) = variables.verbatim(name) else { continue };
        let text = if is_file { read_file(bare(&value)) } else { Ok(value) };
        let parse = |text: String| -> Vec<_> {
            CertificateDer::pem_slice_iter(bare(&text).as_bytes()).map_while(|it| it.ok()).collect()
        };
        match text.map(parse) {
            Ok(found) if !found.is_empty() => listed.extend(found),
            Ok(_) => warn_once(format!("{name} has no effect: it has no certificate in PEM")),
            Err(error) => warn_once(format!("{name} has no effect: {error}")),
        }
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(listed.iter().cloned());
    if is_needed && roots.is_empty() {
        return Err(refusal(
            "S3 cannot be used without root certificates",
            "install the package ca-certificates, or set AWS_CA_BUNDLE or SSL_CERT_FILE",
        ));
    }
    // Fails only if the program has installed a provider already.
    #[expect(
        deprecated,
        reason = "providers with post-quantum key exchange do not build with cargo alone"
    )]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let provider = CryptoProvider::get_default().expect("one is installed");
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_safe_default_protocol_versions()
        .map_err(|it| {
            refusal(format!("S3 cannot use TLS: {it}"), "install another provider of rustls")
        })?;
    let algorithms = provider.signature_verification_algorithms;
    let trust = Arc::new(Trust { listed, roots, algorithms });
    Ok(builder.dangerous().with_custom_certificate_verifier(trust).with_no_client_auth())
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> std::result::Result<ServerCertVerified, Error> {
        let (parsed, algorithms) = (ParsedCertificate::try_from(certificate)?, self.algorithms.all);
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            chain,
            now,
            algorithms,
        ) {
            // webpki has checked the dates before it reports this.
            Err(Error::InvalidCertificate(CertificateError::Other(other)))
                if matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)) =>
            {
                if !self.listed.iter().any(|listed| listed[..] == certificate[..]) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
            }
            result => result?,
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
