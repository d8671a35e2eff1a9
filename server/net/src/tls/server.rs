//! Certificate and key for TLS clients. They are read again when their files change, and on SIGHUP.

use crate::Error;
use crate::tls::{PemFile, Trust, identity, provider, validity};
use parking_lot::RwLock;
use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::sign::SingleCertAndKey;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

/// Interval of checks for changed files.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The files that the options name.
#[derive(Debug)]
pub struct Files {
    /// The server's certificate, followed by its intermediate certificates.
    pub certificate: PemFile,
    /// The private key of the certificate.
    pub key: PemFile,
    /// CA certificates for verifying clients, and whether a client certificate is optional.
    pub clients: Option<(PemFile, bool)>,
    /// Revocation lists for the certificates of clients.
    pub revoked: Option<PemFile>,
}

/// The [`PemFile::stamp`] of each file.
type Stamps = Vec<Option<[i64; 4]>>;

/// The validity of a certificate in seconds since 1970, if it is known.
type Validity = Option<Range<u64>>;

/// Settings of TLS connections.
#[derive(Debug)]
pub struct Tls {
    files: Files,
    /// The stamps before the files were first read.
    first_stamps: Stamps,
    config: RwLock<Arc<ServerConfig>>,
    /// Expiry time of the certificate in seconds since 1970; 0 if it is unknown.
    pub expiry: Arc<AtomicU64>,
    validity: RwLock<[Validity; 2]>,
    failure: RwLock<Option<String>>,
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// If a file is unsuitable.
    pub fn new(files: Files) -> Result<Arc<Self>, Error> {
        let first_stamps = files.stamps();
        let (config, expiry, validity) = files.load()?;
        let (config, expiry) = (RwLock::new(config), Arc::new(AtomicU64::new(expiry)));
        Ok(Arc::new(Self {
            files,
            first_stamps,
            config,
            expiry,
            validity: validity.into(),
            failure: None.into(),
        }))
    }

    /// Settings for the next connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.config.read())
    }

    /// Returns whether client certificates are required.
    pub const fn knows_clients(&self) -> bool {
        matches!(self.files.clients, Some((_, false)))
    }

    /// Expiry time of the certificate in seconds since 1970, if it is known.
    pub fn expires(&self) -> Option<u64> {
        Some(self.expiry.load(Ordering::Relaxed)).filter(|expiry| *expiry > 0)
    }

    /// The validity of the certificate that ends first, among the server's and its intermediate ones; and of the
    /// authority of clients that ends last, because their file may keep replaced ones.
    pub fn validity(&self) -> [Validity; 2] {
        self.validity.read().clone()
    }

    /// The reason why the changed files are not in use.
    pub fn failure(&self) -> Option<String> {
        self.failure.read().clone()
    }

    /// Reads the files again for new connections. After an error, the old certificate stays in use.
    fn reload(&self, reason: &str) -> Result<(), Error> {
        let (config, expiry, validity) = self.files.load()?;
        *self.validity.write() = validity;
        *self.failure.write() = None;
        *self.config.write() = config;
        self.expiry.store(expiry, Ordering::Relaxed);
        tracing::info!("the TLS files were reloaded for new connections ({reason})");
        Ok(())
    }

    /// Reads the files again whenever they change, or the process gets SIGHUP.
    ///
    /// # Errors
    /// If the system refuses to handle the signal.
    pub fn keep_current(self: &Arc<Self>, runtime: &Runtime) -> Result<(), Error> {
        let _inside = runtime.enter();
        let hangup = signal(SignalKind::hangup());
        let mut hangup = hangup.map_err(|error| Error::Io("signals".to_owned(), error))?;
        let (tls, mut renewal) = (Arc::clone(self), Renewal::default());
        renewal.loaded.clone_from(&self.first_stamps);
        runtime.spawn(async move {
            loop {
                let is_asked = tokio::time::timeout(LOOK_EVERY, hangup.recv()).await.is_ok();
                let tls = Arc::clone(&tls);
                let look = tokio::task::spawn_blocking(move || renewal.look(&tls, is_asked));
                let Ok(next) = look.await else { return };
                renewal = next;
            }
        });
        Ok(())
    }
}

/// Tracks changes of the files.
#[derive(Debug, Default)]
struct Renewal {
    /// The stamps of the files in use.
    loaded: Stamps,
    /// The stamps of the files that could not be used, and whether the log has the reason.
    refused: (Stamps, bool),
}

impl Renewal {
    /// Reads the files if they have changed, or if `is_asked` is set.
    fn look(mut self, tls: &Tls, is_asked: bool) -> Self {
        let stamps = tls.files.stamps();
        if !is_asked && stamps == self.loaded && tls.failure().is_none() {
            return self;
        }
        match tls.reload(if is_asked { "SIGHUP" } else { "they have changed" }) {
            Ok(()) => self.loaded = stamps,
            // A renewal replaces one file after the other, so an error counts only if it lasts.
            Err(_) if !is_asked && self.refused.0 != stamps => self.refused = (stamps, false),
            Err(_) if !is_asked && self.refused.1 => {}
            Err(what) => {
                self.refused = (stamps, true);
                *tls.failure.write() = Some(what.to_string());
                tracing::error!(
                    help = what.help(),
                    "the TLS files were not read again: {what}; the old certificate stays in use"
                );
            }
        }
        self
    }
}

impl Files {
    fn stamps(&self) -> Stamps {
        let ca = self.clients.as_ref().map(|(ca, _)| ca);
        let files = [Some(&self.certificate), Some(&self.key), ca, self.revoked.as_ref()];
        files.into_iter().flatten().map(PemFile::stamp).collect()
    }

    /// Returns the settings for new connections, and the values for [`Tls::expiry`] and [`Tls::validity`].
    fn load(&self) -> Result<(Arc<ServerConfig>, u64, [Validity; 2]), Error> {
        let identity = identity(&self.certificate, &self.key)?;
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider has these versions");
        let period =
            |it: &CertificateDer<'_>| validity(it).map(|[begin, end]| begin.seconds..end.seconds);
        let mut authority = None;
        let builder = match (&self.clients, &self.revoked) {
            (None, None) => builder.with_no_client_auth(),
            (None, Some(revoked)) => {
                return Err(Error::invalid(
                    format!("{revoked} has no effect, because clients need no certificate"),
                    "name the authorities of clients too: --tls-ca-cert-file FILE, or --etcd-trusted-ca-file FILE",
                ));
            }
            (Some((ca, is_optional)), revoked) => {
                let mut trust = Trust::of(ca)?.optional(*is_optional);
                revoked.iter().try_for_each(|file| trust.revoke(file))?;
                authority = trust.listed().iter().filter_map(period).max_by_key(|valid| valid.end);
                builder.with_client_cert_verifier(Arc::new(trust))
            }
        };
        let expiry = identity.cert.first().and_then(|first| self.end_of(first));
        let shortest = identity.cert.iter().filter_map(period).min_by_key(|valid| valid.end);
        let config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        Ok((Arc::new(config), expiry.unwrap_or(0), [shortest, authority]))
    }

    /// Returns the expiry time of `certificate`. Warns if it is not valid now, because clients will refuse it.
    fn end_of(&self, certificate: &CertificateDer<'_>) -> Option<u64> {
        let [begin, end] = validity(certificate)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let file = &self.certificate;
        if now > end.seconds {
            let day = &end.day;
            tracing::warn!("{file} expired on {day}, and clients refuse it: renew it");
        } else if now < begin.seconds {
            let day = &begin.day;
            tracing::warn!("{file} is valid from {day} on, and clients refuse it: check the clock");
        }
        Some(end.seconds)
    }
}
