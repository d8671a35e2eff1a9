//! Connections to servers, for commands that accept a directory or an address.

use crate::errors::{Exit, Failure};
use crate::status::{LOSS, NO_BACKUPS, OTHER_NAME, OUTSIDE_BACKUPS};
use crate::tls::{TlsArgs, Wire};
use serde::de::DeserializeOwned;
use slotcask_import::{Connection, Error, Share, Side, is_outage};
use slotcask_net::socket::notice_loss;
use slotcask_net::tls::advice;
use slotcask_net::{Secret, unix};
use slotcask_redis::TLS_ONLY;
use slotcask_resp::client::{Inbox, Reply, encode, is_foreign, is_late};
use socket2::SockRef;
use std::ffi::OsStr;
use std::io::{ErrorKind, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Timeout for a connection.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);

/// Default timeout for an answer.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Shortest timeout for an answer: a busy server needs some time.
const ANSWER_WITHIN_MIN: Duration = Duration::from_secs(1);

/// Maximum length of an answer in bytes.
const ANSWER_MAX: usize = 128 << 20;

/// Advice against a promotion that would lose records.
pub const ACCEPT_HELP: &str = "while the leader runs, end it with SHUTDOWN, which first sends all records. If it is lost, take the records of the other followers (--from), or give up those that only the leader has (--accept-loss)";

/// Advice for a refusal that has no more specific advice.
pub const SEE_THE_LOG: &str = "see the log of the server";

/// End of the error for a port that answers in HTTP.
pub const SPEAKS_HTTP: &str = "speaks HTTP, as the port of --metrics does";

const ASK_AGAIN: &str = "the server ended, or closed the connection: ask it again";
const FOREIGN: &str = "does not speak the Redis protocol";

/// Location of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// A directory that no server has open.
    Dir(PathBuf),
    /// The address of a server.
    Server(String),
}

impl Place {
    /// Parses an argument. It is an address if it names a Unix socket, or ends with a port and names no file.
    pub fn of(argument: &OsStr) -> Self {
        let is_address = |text: &str| {
            let parts = text.rsplit_once(':');
            parts.is_some_and(|(host, port)| {
                !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok()
            })
        };
        match argument.to_str() {
            Some(text)
                if unix::is_socket(text) || is_address(text) && !Path::new(argument).exists() =>
            {
                Self::Server(text.to_owned())
            }
            _ => Self::Dir(PathBuf::from(argument)),
        }
    }
}

/// Authentication at a server, and encryption.
#[derive(Debug, Clone, clap::Args)]
pub struct SecretArgs {
    /// File with the secret of the server [default: the secret in SLOTCASK_SECRET]
    #[arg(long, env = "SLOTCASK_SECRET_FILE", value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// User at the server, whose password is then the secret [default: the user `default`]
    #[arg(long, env = "SLOTCASK_USER", value_name = "NAME")]
    pub user: Option<String>,
    #[command(flatten)]
    pub tls: TlsArgs,
}

/// A server that refuses connections for this long counts as stopped. A server that only changes its role keeps
/// listening.
const REFUSES_FOR: Duration = Duration::from_secs(2);

/// Measures how long a server has refused connections.
#[derive(Debug, Default)]
pub struct Absence(Option<Instant>);

impl Absence {
    /// True if the server at `address` has ended.
    pub fn is_over(&mut self, address: &str) -> bool {
        let refuses = |at: SocketAddr| {
            let connected = TcpStream::connect_timeout(&at, CONNECT_WITHIN);
            connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        };
        if !address.to_socket_addrs().is_ok_and(|mut all| all.all(refuses)) {
            self.0 = None;
            return false;
        }
        self.0.get_or_insert_with(Instant::now).elapsed() > REFUSES_FOR
    }
}

/// Sends a read-only request to the server at `address`. Retries once if the connection fails, because a leader closes
/// its connections when it becomes a follower. `within` is the timeout for an answer.
///
/// # Errors
/// The errors of [`Remote::connect`] and of `question`.
pub fn ask_again<T>(
    address: &str,
    secret: &SecretArgs,
    within: Duration,
    question: impl Fn(&mut Remote) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let start = Instant::now();
    let once = || question(&mut Remote::connect_within(address, secret, within)?);
    match once() {
        Err(failure)
            if failure.exit == Exit::Io
                && !failure.is_unanswered
                && start.elapsed() < CONNECT_WITHIN =>
        {
            once()
        }
        result => result,
    }
}

/// Parses a server's answer in JSON. `what` names it in the error.
pub fn parse<T: DeserializeOwned>(what: &str, answer: &str) -> Result<T, Failure> {
    let help = "use the same version of slotcask";
    serde_json::from_str(answer).map_err(|error| Failure::usage(format!("{what}: {error}"), help))
}

/// Asks for the hash slots of a server's group. `None` if it has none, or does not answer: the command's own requests
/// then report the cause. Fails if the group serves no keys.
pub fn share(address: &str, secret: &SecretArgs) -> Result<Option<Share>, Failure> {
    let Ok(remote) = Remote::connect(address, secret) else { return Ok(None) };
    match Connection::new(Side::Source, Box::new(remote.into_wire()))
        .and_then(|mut it| Share::of(&mut it))
    {
        Err(Error::Refused { answer, .. }) if is_outage(&answer) => Err(Failure::new(
            Exit::Io,
            format!("the group does not serve, and its keys may be missing or outdated: {answer}"),
            format!(
                "`slotcask health {address}` gives the remedy; run this again when the group serves"
            ),
        )),
        share => Ok(share.ok().flatten()),
    }
}

/// Prints a warning if the server is one of several groups, or does not serve, and returns it without its label.
pub fn warn_of_groups(address: &str, secret: &SecretArgs) -> Option<String> {
    let warning = match share(address, secret) {
        Ok(share) => share?.warning?,
        Err(failure) => format!("warning: {}", failure.what),
    };
    crate::logging::complain(&warning, "");
    warning.strip_prefix("warning: ").map(str::to_owned)
}

/// A connection to a server.
#[derive(Debug)]
pub struct Remote {
    address: String,
    stream: Wire,
    received: Inbox,
    within: Duration,
}

impl Remote {
    /// Connects and sends the secret, if there is one.
    ///
    /// # Errors
    /// If no server answers, or it refuses the secret.
    pub fn connect(address: &str, args: &SecretArgs) -> Result<Self, Failure> {
        Self::connect_within(address, args, ANSWER_WITHIN)
    }

    /// As [`Remote::connect`], with a timeout for each answer.
    ///
    /// # Errors
    /// As [`Remote::connect`].
    pub fn connect_within(
        address: &str,
        args: &SecretArgs,
        within: Duration,
    ) -> Result<Self, Failure> {
        let secret = Secret::find(args.secret_file.as_deref())?;
        let mut remote = Self::open(address, &args.tls, within)?;
        remote.log_in(args.user.as_deref(), secret.as_ref())?;
        Ok(remote)
    }

    /// Sends `AUTH`, if there is a user or a secret. Tries each spelling of the secret.
    ///
    /// # Errors
    /// As [`Remote::ask`].
    pub fn log_in(&mut self, user: Option<&str>, secret: Option<&Secret>) -> Result<(), Failure> {
        self.offer(user, secret)?.map_or(Ok(()), |refusal| Err(self.refused(&refusal)))
    }

    /// Like [`Remote::log_in`], but returns a refusal as the server's text.
    ///
    /// # Errors
    /// If the connection fails.
    pub fn offer(
        &mut self,
        user: Option<&str>,
        secret: Option<&Secret>,
    ) -> Result<Option<String>, Failure> {
        // A user with `nopass` takes any password.
        let empty = (user.is_some() && secret.is_none()).then_some(&b""[..]);
        let mut refusal = None;
        for password in secret.into_iter().flat_map(Secret::spellings).chain(empty) {
            let words = [Some(&b"AUTH"[..]), user.map(str::as_bytes), Some(password)];
            self.send(&words.into_iter().flatten().collect::<Vec<_>>())?;
            match self.frame(ASK_AGAIN)?.ok_or_else(|| unanswered(&self.address, self.within))? {
                // Only a wrong password is sure to leave the connection open.
                Reply::Error(text) if text.contains("password") => refusal = Some(text),
                Reply::Error(text) => return Ok(Some(text)),
                _ => return Ok(None),
            }
        }
        Ok(refusal)
    }

    /// Connects without authenticating.
    pub fn open(address: &str, tls: &TlsArgs, within: Duration) -> Result<Self, Failure> {
        let within = within.max(ANSWER_WITHIN_MIN);
        let connect_within = within.min(CONNECT_WITHIN);
        let unreachable = |error: std::io::Error| {
            if is_late(&error) {
                return unanswered(address, connect_within);
            }
            let help = "check that `slotcask serve` runs there, and listens at this address";
            Failure::new(Exit::Io, format!("{address}: {error}"), help)
        };
        let mut last = std::io::Error::other("the name has no address");
        let local = unix::is_socket(address).then(|| unix::connect(address, connect_within));
        let remote =
            local.is_none().then(|| address.to_socket_addrs()).transpose().map_err(unreachable)?;
        let remote =
            remote.into_iter().flatten().map(|at| TcpStream::connect_timeout(&at, connect_within));
        for connected in local.into_iter().chain(remote) {
            match connected {
                Ok(stream) => {
                    stream.set_read_timeout(Some(within)).map_err(unreachable)?;
                    stream.set_write_timeout(Some(within)).map_err(unreachable)?;
                    // A watch would otherwise wait for ever if the server's machine is lost.
                    notice_loss(&SockRef::from(&stream), Duration::ZERO);
                    let stream = Wire::over(stream, address, tls)?;
                    let received = Inbox::default();
                    return Ok(Self { address: address.to_owned(), stream, received, within });
                }
                Err(error) => last = error,
            }
        }
        Err(unreachable(last))
    }

    /// Returns the stream. No answer may be outstanding.
    pub fn into_wire(self) -> Wire {
        self.stream
    }

    /// Changes the timeout for answers; `None` removes it.
    pub fn set_timeout(&self, timeout: Option<Duration>) {
        // If this fails, the old timeout still applies.
        let _ = self.stream.set_read_timeout(timeout);
    }

    /// Sends a command, and returns the answer as text.
    ///
    /// # Errors
    /// If the server refuses the command, or the connection fails.
    pub fn ask(&mut self, command: &[&[u8]]) -> Result<String, Failure> {
        self.send(command)?;
        self.receive()
    }

    /// Sends a command, without waiting for its answer.
    ///
    /// # Errors
    /// If the connection fails.
    pub fn send(&mut self, command: &[&[u8]]) -> Result<(), Failure> {
        let mut bytes = Vec::new();
        encode(&mut bytes, command);
        self.stream.write_all(&bytes).map_err(|error| match is_late(&error) {
            true => unanswered(&self.address, self.within),
            false => lost(&self.address, &error, ASK_AGAIN),
        })
    }

    /// Returns the next answer.
    ///
    /// # Errors
    /// As [`Remote::ask`].
    pub fn receive(&mut self) -> Result<String, Failure> {
        match self.reply()? {
            Reply::Status(text) | Reply::Error(text) => Ok(text),
            Reply::Bulk(text) => {
                String::from_utf8(text).map_err(|_| wrong_port(&self.address, FOREIGN))
            }
            Reply::Integer(number) => Ok(number.to_string()),
            Reply::Array(_) | Reply::Null => Ok(String::new()),
        }
    }

    /// As [`Remote::receive`], for an answer of any type.
    ///
    /// # Errors
    /// As [`Remote::ask`].
    pub fn reply(&mut self) -> Result<Reply, Failure> {
        match self.frame(ASK_AGAIN)?.ok_or_else(|| unanswered(&self.address, self.within))? {
            Reply::Error(error) => Err(self.refused(&error)),
            reply => Ok(reply),
        }
    }

    /// Returns the next answer or event as it is, or `None` at the timeout. `help` is the advice for a lost connection.
    ///
    /// # Errors
    /// If the connection ends, or the server speaks another protocol.
    pub fn frame(&mut self, help: &str) -> Result<Option<Reply>, Failure> {
        self.received.receive(&mut self.stream, ANSWER_MAX).map_err(|error| {
            if self.received.pending().starts_with(b"HTTP") {
                wrong_port(&self.address, SPEAKS_HTTP)
            } else if is_foreign(&error) {
                wrong_port(&self.address, FOREIGN)
            } else {
                lost(&self.address, &error, help)
            }
        })
    }

    /// Converts an error of the server, with advice for the user.
    fn refused(&self, error: &str) -> Failure {
        let (code, text) = error.split_once(' ').unwrap_or(("", error));
        let what = format!("{} refused: {text}", self.address);
        match code {
            "NOAUTH" | "WRONGPASS" => Failure::usage(
                what,
                "give the server's secret: --secret-file FILE, or SLOTCASK_SECRET; or --user NAME with that user's password in the file",
            ),
            "NOPERM" => Failure::usage(
                what,
                "give another user with --user NAME, or extend the user's permissions with ACL SETUSER",
            ),
            _ if text == TLS_ONLY => Failure::usage(
                what,
                "give --tls, and --ca-cert FILE if this machine does not know the authority",
            ),
            "WRONGPORT" => wrong_port(&self.address, "is for followers (--replicate)"),
            LOSS => Failure::new(Exit::No, what, ACCEPT_HELP),
            "LOADING" => {
                Failure::new(Exit::Busy, what, "run it again when the server has opened its store")
            }
            _ if text.starts_with("Background save already") => {
                let help = format!("`slotcask status {}` shows its progress", self.address);
                Failure::new(Exit::Busy, what, help)
            }
            _ if text.ends_with(OTHER_NAME) => {
                let help = "backups are not overwritten: remove the old one to use its name again";
                Failure::new(Exit::Io, what, help)
            }
            _ if text.ends_with(OUTSIDE_BACKUPS) => Failure::new(
                Exit::Io,
                what,
                "give a name such as `monday`: the server chooses the directory",
            ),
            _ if text == NO_BACKUPS => Failure::new(
                Exit::Io,
                what,
                "or stop the server, and name the directory of its store",
            ),
            _ if text.starts_with("unknown subcommand 'CLUSTER'") => Failure::usage(
                format!("{} is no member of a cluster", self.address),
                format!("`slotcask status {}` shows its role", self.address),
            ),
            _ if text.starts_with("unknown subcommand 'HEALTH'") => Failure::usage(
                format!("{} runs an earlier release, which has no verdict", self.address),
                format!("upgrade it, or run `slotcask status {}`", self.address),
            ),
            _ if text.starts_with("unknown command") => Failure::usage(
                format!(
                    "{} is not `slotcask serve`, or an older one: it may be a Redis server",
                    self.address
                ),
                "name the address of a slotcask server of this version",
            ),
            _ => Failure::new(Exit::Io, what, SEE_THE_LOG),
        }
    }
}

/// Describes a lost connection. `help` applies unless TLS has failed.
fn lost(address: &str, error: &std::io::Error, help: &str) -> Failure {
    Failure::new(Exit::Io, format!("{address}: {error}"), advice(error).unwrap_or(help))
}

/// Describes a timeout of a connection or an answer.
pub fn unanswered(address: &str, within: Duration) -> Failure {
    let what = format!("{address} did not answer within {within:?}");
    let help = "the server hangs or is overloaded, or the network is down: look at its process and its log";
    Failure { is_unanswered: true, ..Failure::new(Exit::Io, what, help) }
}

fn wrong_port(address: &str, what: &str) -> Failure {
    let help = "name the address at which `slotcask serve` listens for clients (--listen)";
    Failure::usage(format!("{address} {what}"), help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_end_with_a_port() {
        for text in ["127.0.0.1:6379", "db1.example:6379", "[::1]:6379"] {
            assert_eq!(Place::of(text.as_ref()), Place::Server(text.to_owned()));
        }
        for text in ["db", "./db:1", "a/b:6379", ":6379", "db:", "db:70000", "src"] {
            assert_eq!(Place::of(text.as_ref()), Place::Dir(text.into()));
        }
    }
}
