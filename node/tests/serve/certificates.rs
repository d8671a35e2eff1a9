//! Certificates for tests, and a client with TLS.

use crate::common::{PATIENCE, Place, encode_line, parse_answer};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

/// A certificate and its private key, in the format PEM.
pub struct Identity {
    pub certificate: String,
    pub key: String,
}

/// An authority that signs certificates.
pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new() -> Self {
        let mut parameters = CertificateParams::new(Vec::new()).unwrap();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        Self(CertifiedIssuer::self_signed(parameters, key).unwrap())
    }

    /// The certificate of the authority, in the format PEM.
    pub fn pem(&self) -> String {
        self.0.pem()
    }

    pub fn sign(&self) -> Identity {
        self.sign_with(|_| {})
    }

    /// Signs a certificate for this machine. `change` adjusts its parameters first.
    pub fn sign_with(&self, change: impl FnOnce(&mut CertificateParams)) -> Identity {
        let names = ["localhost", "127.0.0.1"].map(str::to_owned);
        let mut parameters = CertificateParams::new(names).unwrap();
        change(&mut parameters);
        let key = KeyPair::generate().unwrap();
        let certificate = parameters.signed_by(&key, &self.0).unwrap().pem();
        Identity { certificate, key: key.serialize_pem() }
    }
}

/// Files for a server with TLS, and the authority that signed its certificate.
pub struct Files {
    pub authority: Authority,
    pub ca: String,
    pub certificate: String,
    pub key: String,
}

impl Files {
    pub fn new(place: &Place) -> Self {
        let authority = Authority::new();
        let identity = authority.sign();
        Self {
            ca: place.file("ca.pem", &authority.pem()),
            certificate: place.file("cert.pem", &identity.certificate),
            key: place.file("key.pem", &identity.key),
            authority,
        }
    }

    /// Options for a server that listens with TLS on a free port.
    pub fn options(&self) -> Vec<&str> {
        let [certificate, key] = [&self.certificate, &self.key].map(String::as_str);
        vec!["--tls-listen", "0", "--tls-cert-file", certificate, "--tls-key-file", key]
    }

    /// As `options`, without a plain port.
    pub fn only(&self) -> Vec<&str> {
        [&["--listen", "none"], &self.options()[..]].concat()
    }

    pub fn client(&self, address: SocketAddr) -> Secure {
        Secure::to(address, &self.authority, None).expect("the handshake succeeds")
    }

    /// As `new`, in a new temporary directory.
    pub fn in_new_place() -> (Place, Self) {
        let place = Place::new();
        let files = Self::new(&place);
        (place, files)
    }
}

/// A connection with TLS.
pub struct Secure(BufReader<StreamOwned<ClientConnection, TcpStream>>);

impl Secure {
    /// Connects, and completes the handshake.
    pub fn to(
        address: SocketAddr,
        authority: &Authority,
        identity: Option<&Identity>,
    ) -> std::io::Result<Self> {
        let mut roots = RootCertStore::empty();
        let root = CertificateDer::from_pem_slice(authority.pem().as_bytes()).unwrap();
        roots.add(root).unwrap();
        #[expect(deprecated, reason = "the server has the same provider")]
        let provider = rustls::crypto::ring::default_provider();
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = match identity {
            None => builder.with_no_client_auth(),
            Some(Identity { certificate, key }) => {
                let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
                let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
                builder.with_client_auth_cert(vec![certificate], key).unwrap()
            }
        };
        let name = "localhost".try_into().unwrap();
        let connection = ClientConnection::new(Arc::new(config), name).unwrap();
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut stream = StreamOwned::new(connection, stream);
        stream.conn.complete_io(&mut stream.sock)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// The certificate of the server.
    pub fn certificate(&self) -> CertificateDer<'static> {
        self.0.get_ref().conn.peer_certificates().expect("servers have one")[0].clone().into_owned()
    }

    pub fn local_address(&self) -> SocketAddr {
        self.0.get_ref().sock.local_addr().unwrap()
    }

    pub fn raw(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).expect("the server reads");
    }

    /// Sends TLS `close_notify`. Answers can still be received.
    pub fn end_commands(&mut self) {
        let stream = self.0.get_mut();
        stream.conn.send_close_notify();
        stream.flush().unwrap();
    }

    /// Returns the next answer; `None` at the end of the stream.
    pub fn receive(&mut self) -> Option<String> {
        match parse_answer(&mut self.0) {
            Ok(text) => Some(text),
            Err(error) if error.kind() == ErrorKind::WouldBlock => panic!("no answer came"),
            Err(_) => None,
        }
    }

    /// Sends a command as `Client::ask` does. Returns the answer; empty at the end of the stream.
    pub fn ask(&mut self, line: &str) -> String {
        // The server may have closed the connection.
        let _ = self.0.get_mut().write_all(&encode_line(line));
        self.receive().unwrap_or_default()
    }
}
