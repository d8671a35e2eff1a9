//! `etcd`: imports the keys of an etcd server, and benchmarks servers of etcd's API.

use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::secrets::Password;
use crate::serve::etcd::failure;
use crate::target::into_place;
use crate::text::{count, parse_duration, printable};
use crate::tls::TlsArgs;
use clap::Subcommand;
use serde_json::json;
use slotcask::Store;
use slotcask_etcd::copy::{self, Backend, BackendError, BoltError, Copied, CopyError, is_bolt};
use slotcask_etcd::{Client, Status, load};
use slotcask_net::tls::advice;
use std::io::{BufRead, BufReader, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio_rustls::TlsConnector;

const EXAMPLES: &str = "\
`slotcask serve DIR --etcd ADDRESS` serves the new store, and `slotcask cluster reset` makes it the first member of a cluster. \
Stop the clients that write before an import: later writes are not copied. Each group of --redis-cluster is an etcd of its own: import each into its own store. \
docs/operating/ETCD.md has the steps.

Examples:
  slotcask etcd import 127.0.0.1:2379 db
  slotcask etcd import https://etcd1:2379 db --ca-cert ca.pem --cert client.pem --key client-key.pem
  slotcask etcd import 127.0.0.1:2379 db --user root --password-file password
  slotcask etcd restore snapshot.db db
  slotcask etcd bench 127.0.0.1:2379 put --clients 64";

const CONNECT_HELP: &str = "name one running server by its address for clients. If it uses TLS, give --ca-cert; if it asks clients for certificates, also --cert and --key";

const LOGIN_HELP: &str = "log in with --user NAME, and the password in --password-file FILE or SLOTCASK_ETCD_PASSWORD. An import of users and roles needs the role root; --without-users needs only permission to read all keys";

/// Timeout for a connection, and for a login.
const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// Maximum number of connections that the clients of a benchmark share.
const CONNECTIONS_MAX: u32 = 8;

/// Arguments of `etcd`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct EtcdVerbArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Copy the keys, leases, revision, users and roles of a running etcd to a new store
    Import {
        #[command(flatten)]
        server: Server,
        /// Leave out users and roles. The new store then has authentication disabled
        #[arg(long)]
        without_users: bool,
        /// New or empty directory for the store
        dir: PathBuf,
    },
    /// Create a store from a file that `etcdctl snapshot save` has saved from slotcask, or from etcd 3.4 to 3.6.
    /// It continues at a later revision than the source can have reached, so clients read all keys again
    Restore {
        /// The snapshot file
        file: PathBuf,
        /// Continue at least this many revisions after the snapshot. Needed only if the clock is wrong
        #[arg(long, value_name = "N", default_value = "0")]
        bump_revision: u32,
        /// Leave out users and roles. The new store then has authentication disabled
        #[arg(long)]
        without_users: bool,
        /// New or empty directory for the store
        dir: PathBuf,
    },
    /// Measure etcd or slotcask. Writes keys below /slotcask-bench/, and deletes them
    Bench {
        #[command(flatten)]
        server: Server,
        /// The workload to run
        #[arg(value_enum)]
        workload: Workload,
        /// Number of clients, each with one request in flight; for `watch`, the number of watchers
        #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=100_000))]
        clients: u32,
        /// Duration of the benchmark
        #[arg(long, value_name = "TIME", default_value = "3s", value_parser = parse_duration)]
        time: Duration,
    },
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Workload {
    /// Puts of 64 bytes
    Put,
    /// Linearizable reads of 1,000 keys
    Range,
    /// Events delivered to all watchers of one key, in bursts of 10 puts
    Watch,
}

#[derive(Debug, clap::Args)]
struct Server {
    /// Client address of the server, as HOST:PORT or as a URL
    address: String,
    #[command(flatten)]
    tls: TlsArgs,
    /// Log in as this user. The password is in --password-file, or in the variable SLOTCASK_ETCD_PASSWORD
    #[arg(long, env = "SLOTCASK_ETCD_USER", value_name = "NAME")]
    user: Option<String>,
    /// File with the password of --user
    #[arg(long, env = "SLOTCASK_ETCD_PASSWORD_FILE", value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
}

/// Returns whether a server has refused a call for its user or password.
fn is_about_users(status: &Status) -> bool {
    let reasons = ["user name", "permission denied", "authentication failed", "invalid auth token"];
    reasons.iter().any(|reason| status.message().contains(reason))
}

impl Server {
    fn lost(&self, reason: impl std::fmt::Display) -> Failure {
        Failure::new(Exit::Io, printable(&format!("{}: {reason}", self.address)), CONNECT_HELP)
    }

    fn refused(&self, status: &Status) -> Failure {
        let lost = self.lost(status.message());
        if is_about_users(status) {
            Failure { exit: Exit::Usage, help: LOGIN_HELP.to_owned(), ..lost }
        } else {
            lost
        }
    }

    /// Returns the user and the password, if there is a user.
    fn login(&self) -> Result<Option<(&str, Password)>, Failure> {
        let Some(user) = &self.user else { return Ok(None) };
        let password = match &self.password_file {
            Some(file) => Password::read(file)?,
            None => Password::of_variable(crate::variables::ETCD_PASSWORD)
                .ok_or_else(|| Failure::usage("--user needs a password", LOGIN_HELP))?,
        };
        Ok(Some((user, password)))
    }

    /// Opens `count` connections, and logs in on each.
    async fn clients(&self, count: u32) -> Result<Vec<Client>, Failure> {
        let (mut login, mut clients) = (self.login()?, Vec::new());
        for _ in 0..count {
            let mut client = self.connect().await?;
            while let Some((user, password)) = &mut login {
                let tried = password.literal.as_ref().unwrap_or(&password.meant);
                let answer = tokio::time::timeout(CONNECT_WITHIN, client.log_in(user, tried)).await;
                let answer =
                    answer.map_err(|_| self.lost("no answer to the login within 10 seconds"))?;
                if answer.is_ok() || password.literal.take().is_none() {
                    client = answer.map_err(|error| self.refused(&error))?;
                    break;
                }
            }
            clients.push(client);
        }
        Ok(clients)
    }

    async fn connect(&self) -> Result<Client, Failure> {
        // Other errors quote the address, and would show the password.
        if self.address.contains('@') {
            return Err(Failure::usage("an address cannot have a user or password", LOGIN_HELP));
        }
        let secure = self.address.strip_prefix("https://");
        let address = secure.or(self.address.strip_prefix("http://")).unwrap_or(&self.address);
        let address = address.trim_end_matches('/');
        let tls = self.tls.for_http2(address, secure.is_some())?;
        let connect = async {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok::<_, std::io::Error>(match tls {
                Some((config, name)) => {
                    let stream = TlsConnector::from(config).connect(name, stream).await?;
                    Client::over(stream, &format!("https://{address}")).await
                }
                None => Client::over(stream, &format!("http://{address}")).await,
            })
        };
        let connected = tokio::time::timeout(CONNECT_WITHIN, connect).await;
        let connected = connected.map_err(|_| self.lost("no answer within 10 seconds"))?;
        let refused = |error: std::io::Error| {
            let help = advice(&error).unwrap_or(CONNECT_HELP).to_owned();
            Failure { help, ..self.lost(error) }
        };
        connected.map_err(refused)?.map_err(|error| self.lost(error.message()))
    }
}

fn runtime() -> Result<Runtime, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Failure::stream("threads", &error))
}

/// Runs the command.
pub fn run(args: &EtcdVerbArgs, output: &mut Output) -> Result<Exit, Failure> {
    match &args.action {
        Action::Import { server, dir, without_users } => {
            let runtime = runtime()?;
            let client = &runtime.block_on(server.clients(1))?[0];
            let import = |store: &Store| match without_users {
                true => runtime.block_on(copy::import_keys(client, store)),
                false => runtime.block_on(copy::import(client, store)),
            };
            fill(dir, &server.address, import, output)
        }
        Action::Restore { file, dir, bump_revision, without_users } => {
            restore(file, dir, *bump_revision, *without_users, output)
        }
        Action::Bench { server, workload, clients, time } => {
            let measured = runtime()?.block_on(async {
                let connections = server.clients(CONNECTIONS_MAX.min(*clients)).await?;
                let measured = match workload {
                    Workload::Put => load::puts(&connections, *clients, *time).await,
                    Workload::Range => load::ranges(&connections, *clients, *time).await,
                    Workload::Watch => load::events(&connections, *clients, *time).await,
                };
                measured.map_err(|error| server.refused(&error))
            })?;
            let (rate, p99) = (measured.per_second, measured.p99.as_secs_f64() * 1e3);
            let text = format!("{rate:.0} a second, p99 {p99:.2} ms");
            output.result(&json!({ "per_second": rate, "p99_ms": p99 }), &text)?;
            Ok(Exit::Done)
        }
    }
}

/// Restores a snapshot of slotcask or of etcd.
fn restore(
    file: &Path,
    dir: &Path,
    bump: u32,
    without_users: bool,
    output: &mut Output,
) -> Result<Exit, Failure> {
    let name = file.display().to_string();
    let failed = |error| Failure::stream(&name, &error);
    if file.is_dir() {
        let help = "name the file of `etcdctl snapshot save`, or member/snap/db of an etcd that was stopped cleanly";
        return Err(Failure::usage(printable(&format!("{name} is a directory")), help));
    }
    let mut file = BufReader::new(std::fs::File::open(file).map_err(failed)?);
    if !is_bolt(file.fill_buf().map_err(failed)?) {
        let restore = if without_users { copy::restore_keys } else { copy::restore };
        return fill(dir, &name, |store| restore(file, store, bump), output);
    }
    // A running etcd has this lock on its database.
    if let Err(std::fs::TryLockError::WouldBlock) = file.get_ref().try_lock_shared() {
        let what = printable(&format!("{name} is in use"));
        let help = "save a snapshot with `etcdctl snapshot save`, or run `slotcask etcd import`";
        return Err(Failure::new(Exit::Busy, what, help));
    }
    let backend = Backend::open(file.into_inner()).map_err(|error| explain(&error, &name))?;
    if !backend.has_checksum() {
        tracing::warn!(
            "the file has no SHA-256, so damage may go unnoticed; the database of an etcd that was killed also lacks the last writes"
        );
    }
    let restore = if without_users { Backend::restore_keys } else { Backend::restore };
    fill(dir, &name, |store| restore(backend, store, bump), output)
}

/// Creates a store in `dir` with a copy of `source`. The store has one shard, so that it can become a member of a
/// cluster.
fn fill(
    dir: &Path,
    source: &str,
    copy: impl FnOnce(&Store) -> Result<Copied, CopyError>,
    output: &mut Output,
) -> Result<Exit, Failure> {
    let name = dir.display().to_string();
    let Copied {
        revision,
        source_revision,
        keys,
        leases,
        missed_revisions,
        keys_without_lease,
        users,
        roles,
        is_auth_enabled,
        ..
    } = into_place(dir, |dir| {
        let store = crate::keys::options().shards(1).open(dir)?;
        let copied = copy(&store).map_err(|error| explain(&error, source))?;
        store.close()?;
        Ok(copied)
    })?;
    let object = json!({ "dir": name, "revision": revision, "source_revision": source_revision, "keys": keys, "leases": leases, "missed_revisions": missed_revisions, "keys_without_lease": keys_without_lease, "users": users, "roles": roles, "auth_enabled": is_auth_enabled });
    let (keys, leases, name) = (count(keys, "key"), count(leases, "lease"), printable(&name));
    let mut text = format!("{keys} and {leases} in {name}, at revision {revision}");
    if revision != source_revision {
        text += &format!("; the snapshot was taken at revision {source_revision}");
    }
    if users + roles > 0 {
        let (users, roles) = (count(users, "user"), count(roles, "role"));
        let state = if is_auth_enabled { "enabled" } else { "disabled" };
        text += &format!("\n{users} and {roles}; authentication is {state}");
    }
    if missed_revisions > 0 {
        text += &format!(
            "\nwarning: the source has had {} since, which the copy lacks: stop its clients, and import again",
            count(missed_revisions.unsigned_abs(), "write")
        );
    }
    if keys_without_lease > 0 {
        let source = if revision == source_revision { "source" } else { "file" };
        text += &format!(
            "\nwarning: the {source} lacks the lease of {}: such keys are copied without a lease, and never expire",
            count(keys_without_lease, "key")
        );
    }
    output.result(&object, &text)?;
    Ok(Exit::Done)
}

fn explain(error: &CopyError, source: &str) -> Failure {
    let what = printable(&format!("{source}: {error}"));
    match error {
        CopyError::Target(slotcask_etcd::Error::NoSpace) => Failure::new(
            Exit::Full,
            "the disk of the new store is full",
            "free some space, or name a directory on another disk",
        ),
        CopyError::Target(error) => failure(error),
        CopyError::User { .. } => Failure::usage(
            what,
            "change it in the source, or add --without-users to copy only keys and leases",
        ),
        CopyError::Io(error) => Failure::stream(source, error),
        CopyError::Backend(BackendError::Bolt(BoltError::Io(error))) => match error.kind() {
            ErrorKind::NotSeekable => {
                Failure::usage(what, "save a snapshot of etcd to a file first")
            }
            _ => Failure::stream(source, error),
        },
        CopyError::Foreign | CopyError::Backend(BackendError::Foreign) => Failure::usage(
            what,
            "name a file that `etcdctl snapshot save` has written; unpack it if it is compressed",
        ),
        CopyError::Backend(BackendError::Newer | BackendError::Bolt(BoltError::Version(_))) => {
            Failure::usage(
                what,
                "restore it with etcdutl, start that etcd, and run slotcask etcd import",
            )
        }
        CopyError::Damaged | CopyError::Backend(_) => {
            Failure::new(Exit::Corrupt, what, "use another snapshot")
        }
        CopyError::Source(status) if is_about_users(status) => Failure::usage(what, LOGIN_HELP),
        CopyError::Source(status) if status.message().contains("compacted") => {
            Failure::new(Exit::Io, what, "turn off automatic compaction there, and run this again")
        }
        _ => Failure::new(Exit::Io, what, CONNECT_HELP),
    }
}
