//! The users that `--acl-file` has at the start. They apply from the first connection on, for as long as the store has no
//! users. A server that can write then stores them, so that followers and other members get them too.

use crate::acl::Users;
use crate::backend::format::{Head, add_command};
use crate::backend::users;
use crate::commands::{CommandError, Done, acl};
use crate::rules::user::{DEFAULT, Parsing, User};
use crate::rules::{RECOVERY, file, rows};
use crate::server::Server;
use slotcask_resp::Arguments;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Interval between attempts to store the users.
const ATTEMPT_EVERY: Duration = Duration::from_millis(250);

/// Number of the failed attempt that is logged. The first ones often fail while a cluster starts.
const LOGGED_ATTEMPT: u32 = 20;

/// The file at the start.
pub struct Initial {
    text: Vec<u8>,
    users: BTreeMap<String, User>,
    /// The users differ from those of a server without a file.
    applies: bool,
}

impl std::fmt::Debug for Initial {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The text may have passwords.
        self.users.fmt(formatter)
    }
}

/// As [`file::parse`]. An id follows from the user's line, so that members with the same file agree on it.
pub fn parse(text: &[u8]) -> Result<BTreeMap<String, User>, String> {
    let mut users = file::parse(text, Parsing::default())?;
    for user in users.values_mut().filter(|user| user.name != DEFAULT) {
        user.id = rows::ordinary(xxhash_rust::xxh3::xxh3_64(&user.line()));
    }
    Ok(users)
}

impl Users {
    /// Reads the file of the options, whose users then apply until the store has some. Logs a warning if it is unusable.
    ///
    /// # Errors
    /// If the file exists but is unusable, and a server that `has_clients` would therefore admit everyone.
    pub fn with_file(mut self, has_clients: bool) -> io::Result<Self> {
        let path = self.options.file.as_ref().filter(|path| path.as_os_str() != "/dev/null");
        let Some(path) = path else { return Ok(self) };
        let read =
            file::read(path).and_then(|text| Ok((parse(&text).map_err(io::Error::other)?, text)));
        let has_other_rules =
            self.options.are_expected || self.options.recovers || self.has_secret();
        let is_meant_open = read.as_ref().is_ok_and(|(_, text)| file::opens_default(text));
        self.warns_if_open = (has_clients && !is_meant_open).into();
        match read {
            Ok((users, text)) => {
                let applies = self.lines(users.values()) != self.lines([&User::initial(0)]);
                self.initial = Some(Initial { text, users, applies });
                if !self.options.are_expected {
                    self.replace(Vec::new());
                    self.warn_if_open();
                }
            }
            Err(error) if has_other_rules || !has_clients => {
                tracing::warn!(?path, %error, "--acl-file has no effect: correct the file, and run ACL LOAD");
            }
            // `ACL SAVE` may create it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                tracing::warn!(
                    ?path,
                    "--acl-file is missing, so every client may do everything until the store has users"
                );
            }
            Err(error) => return Err(io::Error::other(format!("{}: {error}", path.display()))),
        }
        Ok(self)
    }

    fn applying(&self) -> Option<&Initial> {
        self.initial.as_ref().filter(|initial| initial.applies)
    }

    /// The rows that stand in for those of a store without users.
    pub(super) fn initial_rows(&self) -> Vec<(String, Vec<u8>)> {
        let users = self.applying().into_iter().flat_map(|initial| &initial.users);
        users.map(|(name, user)| (name.clone(), rows::encode(user))).collect()
    }

    /// Logs one warning if clients need no password, although the file does not ask for that.
    fn warn_if_open(&self) {
        let default = self.find(DEFAULT.as_bytes()).map(|user| self.shown(&user));
        if default.is_some_and(|it| it.is_on && it.takes_any_password)
            && self.warns_if_open.swap(false, Ordering::Relaxed)
        {
            tracing::warn!(
                "every client is admitted without a password, as the user default: set a secret, or run ACL LOAD with a line such as `user default off` in --acl-file"
            );
        }
    }

    /// Logs a warning if the store's users differ from those of the file.
    pub(super) fn compare_with_file(&self) {
        self.warn_if_open();
        if self.initial.as_ref().is_some_and(|it| self.lines(it.users.values()) != self.text()) {
            tracing::warn!(
                "the users of --acl-file differ from those of the store, which apply: ACL LOAD replaces the store's users, and ACL SAVE the file's"
            );
        }
    }
}

/// The attempts to store the users.
#[derive(Debug, Default)]
pub struct Storing {
    failures: u32,
    attempted_at: Option<Instant>,
}

impl Storing {
    /// Stores the users, unless the store has some, or the last attempt was a moment ago. Returns whether they were
    /// still missing.
    pub fn attempt(&mut self, server: &Server, runtime: &Handle) -> bool {
        let users = &server.clients.users;
        let Some(initial) = users.applying().filter(|_| !users.are_stored()) else { return false };
        if self.attempted_at.is_some_and(|at| at.elapsed() < ATTEMPT_EVERY) {
            return true;
        }
        if let Err(error) = store(server, runtime, &initial.text) {
            self.failures = self.failures.saturating_add(1);
            if self.failures == LOGGED_ATTEMPT {
                tracing::warn!(%error, "the users of --acl-file apply only to this server until it can store them");
            }
        }
        self.attempted_at = Some(Instant::now());
        true
    }
}

fn store(server: &Server, runtime: &Handle, text: &[u8]) -> Done {
    users::check_releases(server, Duration::ZERO)?;
    let Some(cluster) = &server.cluster else {
        return users::prepare(server, || acl::load_initial(&server.clients.users, text)).map(drop);
    };
    // Only the leader knows whether the store still has no users. An earlier release refuses the fourth word.
    let (bytes, mut request) =
        ([b"ACLLOADNX", text].concat(), Head { user: RECOVERY, ..Head::default() }.encode());
    add_command(&mut request, Arguments::new(&bytes, &[(0, 3), (3, 7), (9, bytes.len()), (7, 9)]));
    match server.ask_leader(cluster, runtime, request)?.replies.strip_prefix(b"-") {
        Some(error) => Err(CommandError::Text(format!(
            "the leader, which needs this release, answers: {}",
            error.trim_ascii().escape_ascii()
        ))),
        None => Ok(()),
    }
}
