//! The source of an import. It has its own options, so that it never gets the secret of the target.

use super::append_only;
use crate::errors::Failure;
use crate::remote::{ANSWER_WITHIN, Place, Remote};
use crate::tls::TlsArgs;
use slotcask_import::{Origin, Source, Wire};
use slotcask_net::Secret;
use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The source, and the options for its connection.
#[derive(Debug, clap::Args)]
pub struct SourceArgs {
    /// A dump, an append-only file or directory, `-` for standard input, or a server: HOST:PORT, redis://HOST:PORT, rediss://HOST:PORT or a Unix socket
    source: OsString,
    /// File with the password of the source
    #[arg(long, value_name = "FILE")]
    source_secret_file: Option<PathBuf>,
    /// User for that password [default: default]
    #[arg(long, value_name = "NAME", requires = "source_secret_file")]
    source_user: Option<String>,
    /// Connect to the source with TLS. rediss:// and the next options imply it
    #[arg(long)]
    source_tls: bool,
    /// As --ca-cert, for the source
    #[arg(long, value_name = "FILE")]
    source_ca_cert: Option<PathBuf>,
    /// As --cert, for the source
    #[arg(long, value_name = "FILE", requires = "source_key")]
    source_cert: Option<PathBuf>,
    /// As --key, for the source
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    source_key: Option<PathBuf>,
}

impl SourceArgs {
    /// Opens the file, or checks that the server accepts a connection. Also returns a warning about the file.
    pub fn open(&self, follows: bool) -> Result<(Origin, Option<String>), Failure> {
        let (address, is_secure) = match self.source.to_str().and_then(|it| it.split_once("://")) {
            Some((scheme @ ("redis" | "rediss" | "valkey" | "valkeys"), rest)) => {
                (address_of(rest)?, scheme == "rediss" || scheme == "valkeys")
            }
            Some(("unix" | "redis+unix" | "valkey+unix", path)) => (socket_of(path)?, false),
            _ => match Place::of(&self.source) {
                Place::Server(address) => (address, false),
                Place::Dir(_) if follows => {
                    return Err(Failure::usage("a file cannot be followed", "leave out --follow"));
                }
                Place::Dir(path) => {
                    let path = if path.is_dir() { append_only::find(&path)? } else { path };
                    if path.extension().is_some_and(|it| it == "manifest") {
                        let warning = append_only::newer_dump(&path);
                        return Ok((Origin::Manifest(path), warning));
                    }
                    let warning = append_only::check(&path)?;
                    return Ok((Origin::Source(Source::File(file(&path)?)), warning));
                }
            },
        };
        let files = [&self.source_ca_cert, &self.source_cert, &self.source_key].map(Clone::clone);
        let (tls, user) =
            (TlsArgs::new(self.source_tls || is_secure, files), self.source_user.clone());
        let secret = self.source_secret_file.as_deref().map(|file| Secret::find(Some(file)));
        let secret = secret.transpose()?.flatten();
        let connect = move || {
            let mut remote = Remote::open(&address, &tls, ANSWER_WITHIN)?;
            remote.log_in(user.as_deref(), secret.as_ref())?;
            Ok::<Box<dyn Wire>, Failure>(Box::new(remote.into_wire()))
        };
        let help = "check the address of the source, and --source-secret-file, --source-user, --source-tls and --source-ca-cert";
        connect().map_err(|failure| Failure { help: help.to_owned(), ..failure })?;
        let connect = Arc::new(move || connect().map_err(|it| std::io::Error::other(it.what)));
        Ok((Origin::Source(Source::Server { connect, follows }), None))
    }
}

/// Returns the address in a URL without its scheme. Errors do not repeat the URL, which may have a password.
fn address_of(rest: &str) -> Result<String, Failure> {
    let address = rest.trim_end_matches('/');
    if address.contains('@') {
        let help = "other users can read a command line: give --source-user NAME and --source-secret-file FILE";
        return Err(Failure::usage("the URL of the source has a user or password", help));
    }
    if address.contains(['/', '?']) {
        let help = "end it after the port, and choose databases with --database";
        return Err(Failure::usage("the URL of the source has a database or options", help));
    }
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
    Ok(if has_port { address.to_owned() } else { format!("{address}:6379") })
}

/// As [`address_of`], for the URL of a Unix socket.
fn socket_of(path: &str) -> Result<String, Failure> {
    slotcask_net::unix::is_socket(path).then(|| path.to_owned()).ok_or_else(|| {
        let help = "give unix:///PATH of a running server, without a user, password or options";
        Failure::usage("the URL of the source names no Unix socket", help)
    })
}

/// Opens a dump. A pipe is copied to a temporary file, because the import reads it twice.
fn file(path: &Path) -> Result<File, Failure> {
    let failed = |error: std::io::Error| Failure::at(path, &error);
    let mut pipe: Box<dyn Read> = match (path != Path::new("-")).then(|| File::open(path)) {
        Some(file) if path.is_file() => return file.map_err(failed),
        Some(pipe) => Box::new(pipe.map_err(failed)?),
        None => Box::new(std::io::stdin()),
    };
    slotcask_import::spool(&mut pipe).map_err(|error| super::explain(&error, None))
}
