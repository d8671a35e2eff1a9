//! A server inside the process, through which an import writes to the directory of a store.

use crate::errors::Failure;
use crate::output::{Global, Output};
use crate::remote::{Remote, SecretArgs};
use crate::serve::args::ServeArgs;
use crate::target::into_store;
use crate::tls::TlsArgs;
use clap::builder::Resettable;
use clap::{Args, FromArgMatches};
use slotcask_import::Error;
use socket2::{Domain, Socket, Type};
use std::ffi::OsStr;
use std::io::Read;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// Interval at which the start of the server is awaited.
const POLL_EVERY: Duration = Duration::from_millis(10);

/// Serves `dir` on loopback, with a random secret, while `work` runs. A new store appears only if `work` succeeds.
pub fn with_server<T>(
    dir: &Path,
    table: &str,
    wait: Duration,
    work: impl FnOnce(Remote) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let failed = |error: std::io::Error| Failure::stream("the server of the import", &error);
    let mut secret = tempfile::NamedTempFile::new().map_err(failed)?;
    let random = std::fs::File::open("/dev/urandom").map_err(failed)?;
    std::io::copy(&mut random.take(32), &mut secret).map_err(failed)?;
    // A bound socket that does not listen reserves the port.
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).map_err(failed)?;
    socket.set_reuse_address(true).map_err(failed)?;
    socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).map_err(failed)?;
    let port = socket.local_addr().map_err(failed)?.as_socket().map_or(0, |at| at.port());
    let access =
        SecretArgs { secret_file: Some(secret.path().into()), user: None, tls: TlsArgs::default() };
    let connect = || Remote::connect(&format!("127.0.0.1:{port}"), &access);
    into_store(dir, wait, |dir| {
        // The environment must not turn this server into a follower or a member.
        let definition = ServeArgs::augment_args(clap::Command::new("serve"));
        let definition = definition.mut_args(|argument| argument.env(Resettable::Reset));
        let words = ["serve", &format!("--listen={port}"), &format!("--table={table}"), "--"];
        let matches =
            definition.get_matches_from(words.iter().map(OsStr::new).chain([dir.as_os_str()]));
        let args = ServeArgs::from_arg_matches(&matches).expect("the definition is its own");
        let mut args = ServeArgs { secret_file: access.secret_file.clone(), ..args };
        args.users.is_internal = true;
        let mut output = Output::silent(Global { json: false, hex: false, wait });
        let server =
            std::thread::Builder::new().spawn(move || crate::serve::run(&args, &mut output));
        let (server, mut remote) = (server.map_err(failed)?, None);
        // The server ends by itself if it cannot open the store, and on a signal.
        while remote.is_none() && !server.is_finished() {
            std::thread::sleep(POLL_EVERY);
            remote = connect().and_then(|mut it| it.ask(&[b"DBSIZE"]).map(|_| it)).ok();
        }
        let done = remote.ok_or_else(|| super::explain(&Error::Interrupted, None)).and_then(work);
        // `SHUTDOWN` has no answer, and the server leaves its connections open until the process ends.
        let mut stopper = None;
        while stopper.is_none() && !server.is_finished() {
            stopper = connect().and_then(|mut it| it.send(&[b"SHUTDOWN"]).map(|()| it)).ok();
            std::thread::sleep(POLL_EVERY);
        }
        server.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        done
    })
}
