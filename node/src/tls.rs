//! Connections of commands to servers, with TLS or without.

use crate::errors::{Exit, Failure};
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use slotcask_net::socket::uninterrupted;
use slotcask_net::tls::{PemFile, Trust, advice, identity, provider};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Timeout for each step of a handshake.
const STEP_WITHIN: Duration = Duration::from_secs(10);

/// How a command connects to a server.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct TlsArgs {
    /// Connect with TLS, to the address of --tls-listen. The next options imply it
    #[arg(long, env = "SLOTCASK_TLS")]
    tls: bool,
    /// PEM file with the authority that signed the server's certificate [default: the authorities that this machine
    /// trusts]
    #[arg(long, env = "SLOTCASK_CA_CERT", value_name = "FILE")]
    ca_cert: Option<PathBuf>,
    /// PEM file with the certificate of this client, for servers that ask for one
    #[arg(long, env = "SLOTCASK_CERT", value_name = "FILE")]
    cert: Option<PathBuf>,
    /// PEM file with the private key for --cert
    #[arg(long, env = "SLOTCASK_KEY", value_name = "FILE")]
    key: Option<PathBuf>,
    /// Built on the first connection, because loading all CA certificates takes time.
    #[arg(skip)]
    config: OnceLock<Arc<ClientConfig>>,
}

impl TlsArgs {
    /// Creates the options for a second server.
    pub fn new(tls: bool, [ca_cert, cert, key]: [Option<PathBuf>; 3]) -> Self {
        Self { tls, ca_cert, cert, key, config: OnceLock::new() }
    }

    /// Returns whether TLS is used. Any TLS option turns it on, so that a forgotten `--tls` cannot send the secret in
    /// the clear.
    const fn is_on(&self) -> bool {
        self.tls || self.ca_cert.is_some() || self.cert.is_some() || self.key.is_some()
    }

    /// TLS configuration and server name for HTTP/2 to `address`; `None` unless TLS is on or `is_required` is set.
    ///
    /// # Errors
    /// If a file of the options is unsuitable.
    pub fn for_http2(
        &self,
        address: &str,
        is_required: bool,
    ) -> Result<Option<(Arc<ClientConfig>, ServerName<'static>)>, Failure> {
        if !self.is_on() && !is_required {
            return Ok(None);
        }
        let mut config = Arc::unwrap_or_clone(self.config()?);
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Some((Arc::new(config), name_of(address)?)))
    }

    fn config(&self) -> Result<Arc<ClientConfig>, Failure> {
        if let Some(config) = self.config.get() {
            return Ok(Arc::clone(config));
        }
        let trust = match &self.ca_cert {
            Some(path) => Trust::of(&PemFile::new("--ca-cert", path))?,
            None => Trust::of_this_machine(),
        };
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect("the provider has these versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(trust));
        let config = match (&self.cert, &self.key) {
            (Some(cert), Some(key)) => {
                let (cert, key) = (PemFile::new("--cert", cert), PemFile::new("--key", key));
                let identity = SingleCertAndKey::from(identity(&cert, &key)?);
                builder.with_client_cert_resolver(Arc::new(identity))
            }
            (None, None) => builder.with_no_client_auth(),
            _ => {
                let help = "give both --cert FILE and --key FILE, or neither";
                return Err(Failure::usage("a certificate needs its private key", help));
            }
        };
        Ok(Arc::clone(self.config.get_or_init(|| Arc::new(config))))
    }
}

fn name_of(address: &str) -> Result<ServerName<'static>, Failure> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    ServerName::try_from(host)
        .map_err(|_| Failure::usage(format!("{address} has no valid host name"), "give HOST:PORT"))
}

/// A connection to a server.
#[derive(Debug)]
pub enum Wire {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Wire {
    /// Uses `stream`, a connection to the server at `address`. With TLS, completes the handshake.
    ///
    /// # Errors
    /// If a file of the options is unsuitable, or the handshake fails.
    pub fn over(stream: TcpStream, address: &str, args: &TlsArgs) -> Result<Self, Failure> {
        if !args.is_on() {
            return Ok(Self::Plain(stream));
        }
        let name = name_of(address)?;
        let failed = |error: io::Error| refused(address, &error);
        let connection = ClientConnection::new(args.config()?, name);
        let connection = connection.map_err(|error| failed(io::Error::other(error)))?;
        let mut wire = StreamOwned::new(connection, stream);
        let patience = wire.sock.read_timeout().map_err(failed)?;
        wire.sock.set_read_timeout(Some(STEP_WITHIN)).map_err(failed)?;
        while wire.conn.is_handshaking() {
            uninterrupted(|| wire.conn.complete_io(&mut wire.sock)).map_err(failed)?;
        }
        wire.sock.set_read_timeout(patience).map_err(failed)?;
        Ok(Self::Tls(Box::new(wire)))
    }

    /// As [`TcpStream::set_read_timeout`].
    ///
    /// # Errors
    /// If the timeout is zero.
    pub fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.set_read_timeout(timeout),
            Self::Tls(stream) => stream.sock.set_read_timeout(timeout),
        }
    }
}

impl slotcask_import::Wire for Wire {
    fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        let socket = match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => &stream.sock,
        };
        // A Unix socket has no IP address, and no such option.
        if socket.local_addr().is_ok() {
            socket.set_nodelay(true)?;
        }
        socket.set_write_timeout(Some(slotcask_import::ANSWER_WITHIN))?;
        socket.set_read_timeout(Some(timeout))
    }
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            // rustls retries interrupted reads, but not writes.
            Self::Tls(stream) => uninterrupted(|| stream.flush()),
        }
    }
}

fn refused(address: &str, error: &io::Error) -> Failure {
    if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) {
        let what = format!("{address} did not answer the TLS handshake within {STEP_WITHIN:?}");
        let help = "the server hangs or is overloaded, or the port is not that of --tls-listen: look at its process and its log";
        return Failure { is_unanswered: true, ..Failure::new(Exit::Io, what, help) };
    }
    let help = advice(error).unwrap_or("check that --tls-listen of the server has this address");
    let exit = if advice(error).is_some() { Exit::Usage } else { Exit::Io };
    Failure::new(exit, format!("{address}: no TLS connection: {error}"), help)
}
