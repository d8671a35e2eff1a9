//! Converts the options to the ports and settings for Redis clients.

use crate::errors::Failure;
use crate::serve::args::ServeArgs;
use slotcask_net::Listeners;
use slotcask_net::socket::bind;
use slotcask_net::tls::{Files, PemFile, Tls};
use slotcask_net::unix::UnixSocket;
use slotcask_redis::{Patience, Settings};
use slotcask_resp::RequestLimits;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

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

/// Reads the TLS files of the options. Returns `None` if no client may connect with TLS.
///
/// # Errors
/// If an option is missing or without effect, or a file is unsuitable.
pub fn tls(args: &ServeArgs) -> Result<Option<Arc<Tls>>, Failure> {
    let ca = args.tls_ca_cert_file.as_deref();
    if args.tls_listen.is_none() {
        let given = [
            ("--tls-cert-file", args.tls_cert_file.is_some()),
            ("--tls-key-file", args.tls_key_file.is_some()),
            ("--tls-ca-cert-file", ca.is_some()),
            ("--tls-crl-file", args.tls_crl_file.is_some()),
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
            "give --tls-cert-file FILE and --tls-key-file FILE; docs/operating/SERVING.md has a command that makes them",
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
        revoked: args.tls_crl_file.as_deref().map(|path| PemFile::new("--tls-crl-file", path)),
    };
    Ok(Some(Tls::new(files)?))
}

/// Listens on the addresses of `args`. Waits as [`bind`] does.
///
/// # Errors
/// If there is no address, or one cannot be used.
pub fn listen(
    args: &ServeArgs,
    tls: Option<&Arc<Tls>>,
    wait: Duration,
) -> Result<Listeners, Failure> {
    if !args.has_redis_port() && !args.etcd.is_on() {
        let help = "give --tls-listen ADDRESS or --unixsocket PATH, or leave out --listen none";
        return Err(Failure::usage("no client could connect", help));
    }
    if args.listen == args.tls_listen && args.listen.is_some_and(|address| address.port() > 0) {
        return Err(Failure::usage(
            "--listen and --tls-listen have the same address",
            "give them different ports; with --listen none all clients use TLS",
        ));
    }
    let plain = args.listen.map(|address| bind(address, "--listen", wait)).transpose()?;
    let secure = args.tls_listen.map(|address| bind(address, "--tls-listen", wait));
    let tls = secure.transpose()?.zip(tls.cloned());
    let unix =
        args.unixsocket.as_ref().map(|path| UnixSocket::bind(path, args.unixsocketperm, wait));
    Ok(Listeners { plain, tls, unix: unix.transpose()? })
}

/// Returns `args` with the ports that the system chose.
///
/// # Errors
/// If a socket has no address.
pub fn bound(listeners: &Listeners, args: &ServeArgs) -> Result<ServeArgs, Failure> {
    let address = |listener: &TcpListener| {
        listener.local_addr().map_err(|error| Failure::stream("--listen", &error))
    };
    let listen = listeners.plain.as_ref().map(address).transpose()?;
    let tls_listen = listeners.tls.as_ref().map(|(listener, _)| address(listener)).transpose()?;
    Ok(ServeArgs { listen, tls_listen, ..args.clone() })
}

/// Takes the settings from the command line.
pub fn settings(args: &ServeArgs, listeners: &Listeners) -> Settings {
    let port = |address: Option<SocketAddr>| address.map_or(0, |address| address.port());
    Settings {
        ports: [port(args.listen), port(args.tls_listen)],
        unix_socket: listeners.unix.as_ref().map(|socket| (socket.path(), args.unixsocketperm)),
        maxmemory: args.maxmemory,
        maxmemory_policy: args.maxmemory_policy,
        address: args.address_for_others(),
        request: RequestLimits {
            arguments: args.arguments_max.get(),
            size: args.request_max,
            trusted: true,
        },
        replicate_port: args.replicate.map(|address| address.port()),
        answer_max: args.answer_max,
        answers_max: args.answers_max,
        buffers_max: args.buffers_max,
        script_time: args.script_time,
        script_memory: args.script_memory,
        patience: Patience {
            request: args.request_timeout,
            answer: args.answer_timeout,
            idle: args.idle_timeout,
        },
    }
}
