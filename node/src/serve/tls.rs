//! Certificate and key for TLS clients. SIGHUP reloads them.

use crate::commands::serve::ServeArgs;
use crate::errors::Failure;
use crate::tls::{PemFile, provider, roots, validity};
use parking_lot::RwLock;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{Error, InconsistentKeys, ServerConfig};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

/// Whether clients must have a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum AuthClients {
    /// Clients without a valid certificate are refused
    Yes,
    /// Certificates of clients are ignored
    No,
    /// Clients need no certificate, but an invalid one is refused
    Optional,
}

/// The files that the options name.
#[derive(Debug)]
struct Files {
    certificate: PemFile,
    key: PemFile,
    /// CA certificates for verifying clients, and whether a client certificate is optional.
    clients: Option<(PemFile, bool)>,
}

/// Settings for new connections, and the certificate's expiry time as in [`Tls::expires`].
type Loaded = (Arc<ServerConfig>, Option<u64>);

/// Settings of TLS connections.
#[derive(Debug)]
pub struct Tls {
    files: Files,
    current: RwLock<Loaded>,
}

impl Tls {
    /// Reads the files of the options. Returns `None` if no client may connect with TLS.
    ///
    /// # Errors
    /// If an option is missing or without effect, or a file is unsuitable.
    pub fn find(args: &ServeArgs) -> Result<Option<Arc<Self>>, Failure> {
        let ca = args.tls_ca_cert_file.as_deref();
        if args.tls_listen.is_none() {
            let given = [
                ("--tls-cert-file", args.tls_cert_file.is_some()),
                ("--tls-key-file", args.tls_key_file.is_some()),
                ("--tls-ca-cert-file", ca.is_some()),
                ("--tls-auth-clients", args.tls_auth_clients.is_some()),
            ];
            let Some((option, _)) = given.iter().find(|(_, is_given)| *is_given) else {
                return Ok(None);
            };
            let help = "give --tls-listen ADDRESS, where clients connect with TLS";
            return Err(Failure::usage(format!("{option} needs --tls-listen"), help));
        }
        let (Some(certificate), Some(key)) = (&args.tls_cert_file, &args.tls_key_file) else {
            return Err(Failure::usage(
                "--tls-listen needs a certificate and its private key",
                "give --tls-cert-file FILE and --tls-key-file FILE; docs/SERVING.md has a command that makes them",
            ));
        };
        let clients = match (args.tls_auth_clients, ca) {
            (None | Some(AuthClients::No), None) | (Some(AuthClients::No), Some(_)) => None,
            (auth, Some(ca)) => {
                let ca = PemFile::new("--tls-ca-cert-file", ca);
                Some((ca, auth == Some(AuthClients::Optional)))
            }
            (Some(_), None) => {
                return Err(Failure::usage(
                    "--tls-auth-clients needs the authority that signs the certificates of clients",
                    "give --tls-ca-cert-file FILE",
                ));
            }
        };
        let files = Files {
            certificate: PemFile::new("--tls-cert-file", certificate),
            key: PemFile::new("--tls-key-file", key),
            clients,
        };
        let current = RwLock::new(files.load()?);
        Ok(Some(Arc::new(Self { files, current })))
    }

    /// Reads the TLS files for a port other than `--tls-listen`. If `ca` is given, every client needs a certificate.
    ///
    /// # Errors
    /// If a file is unsuitable.
    pub fn of_files(
        certificate: PemFile,
        key: PemFile,
        ca: Option<PemFile>,
    ) -> Result<Arc<Self>, Failure> {
        let files = Files { certificate, key, clients: ca.map(|ca| (ca, false)) };
        Ok(Arc::new(Self { current: RwLock::new(files.load()?), files }))
    }

    /// Settings for the next connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.read().0)
    }

    /// Returns whether client certificates are required.
    pub const fn knows_clients(&self) -> bool {
        matches!(self.files.clients, Some((_, false)))
    }

    /// Expiry time of the certificate in seconds since 1970, if it is known.
    pub fn expires(&self) -> Option<u64> {
        self.current.read().1
    }

    /// Reads the files again for new connections. After an error, the old certificate stays in use.
    fn reload(&self) {
        match self.files.load() {
            Ok(loaded) => {
                *self.current.write() = loaded;
                tracing::info!("the TLS files were reloaded for new connections (SIGHUP)");
            }
            Err(failure) => {
                let Failure { what, help, .. } = failure;
                tracing::error!(
                    help,
                    "the TLS files were not read again: {what}; the old certificate stays in use"
                );
            }
        }
    }

    /// Reads the files again whenever the process gets SIGHUP.
    ///
    /// # Errors
    /// If the system refuses to handle the signal.
    pub fn reload_on_hangup(self: &Arc<Self>, runtime: &Runtime) -> Result<(), Failure> {
        let _inside = runtime.enter();
        let hangup = signal(SignalKind::hangup());
        let mut hangup = hangup.map_err(|error| Failure::stream("signals", &error))?;
        let tls = Arc::clone(self);
        runtime.spawn(async move {
            while hangup.recv().await.is_some() {
                tokio::task::block_in_place(|| tls.reload());
            }
        });
        Ok(())
    }
}

impl Files {
    fn load(&self) -> Result<Loaded, Failure> {
        let (chain, key) = (self.certificate.certificates()?, self.key.key()?);
        let expires = chain.first().and_then(|first| self.end_of(first));
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider has these versions");
        let builder = match &self.clients {
            None => builder.with_no_client_auth(),
            Some((ca, is_optional)) => {
                let roots = Arc::new(roots(ca)?);
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider());
                let verifier =
                    if *is_optional { verifier.allow_unauthenticated() } else { verifier };
                let verifier = verifier.build().map_err(|error| {
                    Failure::usage(format!("{ca}: {error}"), "name a PEM file with authorities")
                })?;
                builder.with_client_cert_verifier(verifier)
            }
        };
        let config = builder.with_single_cert(chain, key).map_err(|error| match error {
            Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => Failure::usage(
                format!("{} is not the key of {}", self.key, self.certificate),
                "name the key that was made with the certificate; in a file with several certificates, the server's comes first",
            ),
            Error::InvalidCertificate(_) => Failure::usage(
                format!("{}: {error}", self.certificate),
                "get the certificate again, in the format PEM",
            ),
            _ => Failure::usage(
                format!("{} has a key of a kind that is not supported", self.key),
                "make a key of a supported kind: RSA with 2048 bits or more, ECDSA P-256 or P-384, Ed25519",
            ),
        })?;
        Ok((Arc::new(config), expires))
    }

    /// Returns the expiry time of `certificate`. Warns if it is not valid now, because clients will refuse it.
    fn end_of(&self, certificate: &CertificateDer<'_>) -> Option<u64> {
        let [begin, end] = validity(certificate)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let file = &self.certificate;
        if now > end.seconds {
            let day = &end.day;
            tracing::warn!(
                "{file} expired on {day}, and clients refuse it: renew it, and send SIGHUP"
            );
        } else if now < begin.seconds {
            let day = &begin.day;
            tracing::warn!("{file} is valid from {day} on, and clients refuse it: check the clock");
        }
        Some(end.seconds)
    }
}
