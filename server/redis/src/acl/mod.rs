//! Users and their permissions, as in Redis's access control lists.
//!
//! Each process keeps the store's users in [`Users`]. Their `rules` get the `catalogue` of commands and the `needs` of
//! each call from here. A `login` gives a connection its user for `commands::gate`.
//!
//! A member checks a forwarded command with the rules that it has, and the leader checks it again.

pub mod catalogue;
mod guest;
pub mod initial;
pub mod log;
pub mod login;
pub mod needs;
#[cfg(test)]
mod tests;

pub use guest::Guest;

use crate::rules::user::{DEFAULT, Parsing, User};
use crate::rules::{RECOVERY, rows};
use crate::server::Server;
use log::Log;
use parking_lot::{Mutex, RwLock};
use slotcask::{CaskTable, Error};
use slotcask_format::superblock::FEATURE_REDIS_USERS;
use slotcask_io::Env;
use slotcask_net::Secret;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The stamp while the users have not been read.
const UNREAD: u64 = u64::MAX;

/// Maximum time that a member waits for the latest users. After that, it goes on with those that it has.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(2);

/// Interval at which it meanwhile checks that there is a leader, and asks again if it lags.
const CATCH_UP_EVERY: Duration = Duration::from_millis(50);

/// Settings for [`Users`].
#[derive(Debug, Clone, Default)]
pub struct UserOptions {
    /// The file of [`Users::with_file`], `ACL LOAD` and `ACL SAVE`.
    pub file: Option<PathBuf>,
    /// `default` has all permissions and only the secret, whatever the store says.
    pub recovers: bool,
    /// The store has users. Nobody can log in until it is open.
    pub are_expected: bool,
}

/// The users at one moment.
#[derive(Debug, Default)]
struct State {
    by_name: BTreeMap<String, Arc<User>>,
    by_id: HashMap<u64, Arc<User>>,
    /// The checksums of the rows. A user with an unchanged row stays the same object.
    checksums: HashMap<String, u128>,
    /// The users come from the store, and are not the initial ones.
    are_stored: bool,
}

/// The users of a process. They persist over changes of its role.
#[derive(Debug)]
pub struct Users {
    /// Empty while the users are not known.
    state: RwLock<State>,
    /// The stamp of the rows in `state`.
    stamp: AtomicU64,
    /// Held from a read of the rows until all connections have the result.
    reading: Mutex<()>,
    /// The last read has failed.
    has_failed: AtomicBool,
    /// The store is a follower's or a member's, so its users may be outdated when a client connects.
    may_lag: AtomicBool,
    /// The start of the current second, and its number of failed logins.
    logged: Mutex<(Instant, u64)>,
    /// Held by a command of a single server that changes users.
    pub(crate) changing: Mutex<()>,
    /// Passwords of `default` that are not in the store.
    secrets: RwLock<Vec<Arc<Secret>>>,
    /// Stands in for `default` during a recovery, here or on another member.
    recovery: Arc<User>,
    initial: Option<initial::Initial>,
    /// The file does not ask for an open `default`, and no warning has reported one yet.
    warns_if_open: AtomicBool,
    pub(crate) options: UserOptions,
    /// `acl-pubsub-default`.
    pub(crate) has_all_channels: AtomicBool,
    pub(crate) log: Log,
}

impl Users {
    /// Creates the state before any store is open.
    pub fn new(secret: Option<Arc<Secret>>, options: UserOptions) -> Self {
        catalogue::install();
        let users = Self {
            state: RwLock::default(),
            stamp: UNREAD.into(),
            reading: Mutex::default(),
            has_failed: AtomicBool::new(false),
            may_lag: AtomicBool::new(false),
            logged: Mutex::new((Instant::now(), 0)),
            changing: Mutex::default(),
            secrets: RwLock::new(secret.into_iter().collect()),
            recovery: Arc::new(User::initial(RECOVERY)),
            initial: None,
            warns_if_open: AtomicBool::new(false),
            options,
            has_all_channels: AtomicBool::new(false),
            log: Log::default(),
        };
        if !users.options.are_expected {
            users.replace(Vec::new());
        }
        users
    }

    /// Returns whether the store in `dir` has users. Reads only its superblock.
    pub fn are_in(env: &Env, dir: &Path) -> bool {
        let found = slotcask_directory::look(env, dir).and_then(|found| found.store(dir));
        found.is_ok_and(|(it, _)| it.features_required.get() & FEATURE_REDIS_USERS != 0)
    }

    /// Replaces the secrets with which `default` logs in. Open connections stay logged in.
    pub fn set_secrets(&self, secret: Arc<Secret>, other: Option<Arc<Secret>>) {
        *self.secrets.write() = std::iter::once(secret).chain(other).collect();
    }

    pub(crate) fn has_secret(&self) -> bool {
        !self.secrets.read().is_empty()
    }

    /// Returns whether it is known who may log in.
    pub(crate) fn are_known(&self) -> bool {
        self.for_login(DEFAULT.as_bytes()).is_some()
    }

    pub(crate) fn parsing(&self) -> Parsing {
        Parsing {
            has_all_channels: self.has_all_channels.load(Ordering::Relaxed),
            is_stored: false,
        }
    }

    /// A user as it is stored.
    pub(crate) fn find(&self, name: &[u8]) -> Option<Arc<User>> {
        self.state.read().by_name.get(std::str::from_utf8(name).ok()?).cloned()
    }

    /// The user that a client gets for this name.
    fn for_login(&self, name: &[u8]) -> Option<Arc<User>> {
        let recovers = self.options.recovers && name == DEFAULT.as_bytes();
        if recovers { Some(Arc::clone(&self.recovery)) } else { self.find(name) }
    }

    fn with_id(&self, id: u64) -> Option<Arc<User>> {
        match id {
            RECOVERY => Some(Arc::clone(&self.recovery)),
            id => self.state.read().by_id.get(&id).cloned(),
        }
    }

    /// Returns whether the store has users.
    pub(crate) fn are_stored(&self) -> bool {
        self.state.read().are_stored
    }

    /// A user as this server treats it: with a secret, `default` does not take any password.
    pub(crate) fn shown(&self, user: &User) -> User {
        let mut user = user.clone();
        user.takes_any_password &= user.name != DEFAULT || !self.has_secret();
        user
    }

    /// The text of a file with these users.
    pub(crate) fn lines<'a>(&self, users: impl IntoIterator<Item = &'a User>) -> Vec<u8> {
        users.into_iter().flat_map(|user| [self.shown(user).line(), vec![b'\n']].concat()).collect()
    }

    /// The text of a file with all users.
    pub(crate) fn text(&self) -> Vec<u8> {
        self.lines(self.all().iter().map(|user| &**user))
    }

    /// All users, by name.
    pub(crate) fn all(&self) -> Vec<Arc<User>> {
        self.state.read().by_name.values().cloned().collect()
    }

    /// Replaces all users by those of these rows, or by the initial ones if there are none.
    fn replace(&self, rows: Vec<(String, Vec<u8>)>) {
        let (old, mut new) = (self.state.read(), State::default());
        new.are_stored = !rows.is_empty();
        let are_first = new.are_stored && !old.are_stored;
        for (name, row) in if new.are_stored { rows } else { self.initial_rows() } {
            let checksum = xxhash_rust::xxh3::xxh3_128(&row);
            let same =
                old.by_name.get(&name).filter(|_| old.checksums.get(&name) == Some(&checksum));
            let user = same.cloned().unwrap_or_else(|| {
                Arc::new(rows::decode(&name, &row).unwrap_or_else(|| {
                    tracing::error!(user = name, "the row of a user is damaged or lost, so the user is off and may do nothing: define it again with ACL SETUSER");
                    let id = if name == DEFAULT { 0 } else { rows::random() };
                    User::new(&name, id, Parsing::default())
                }))
            });
            new.checksums.insert(name.clone(), checksum);
            new.by_name.insert(name, user);
        }
        drop(old);
        new.by_name.entry(DEFAULT.to_owned()).or_insert_with(|| Arc::new(User::initial(0)));
        new.by_id = new.by_name.values().map(|user| (user.id, Arc::clone(user))).collect();
        *self.state.write() = new;
        if are_first {
            self.compare_with_file();
        }
    }
}

impl Server {
    /// The table of users, if the store has one.
    pub(crate) fn users_table(&self) -> Result<Option<&CaskTable>, Error> {
        if let Some(table) = self.users_table.get() {
            return Ok(Some(table));
        }
        Ok(rows::open(self.keyspace.store())?.map(|table| self.users_table.get_or_init(|| table)))
    }

    /// Takes the users of this server's store, in place of those of an earlier store.
    pub(crate) fn adopt_users(&self) {
        let users = &self.clients.users;
        users.stamp.store(UNREAD, Ordering::Release);
        users.may_lag.store(self.cluster.is_some() || !self.is_writable, Ordering::Relaxed);
        if !matches!(self.read_users(), Ok(()) | Err(Error::Closed)) {
            *users.state.write() = State::default();
        }
    }

    /// Reads the users if they have changed. After an error, the known ones stay.
    pub(crate) fn refresh_users(&self) {
        // The error is logged.
        let _ = self.read_users();
    }

    /// As [`Server::refresh_users`], and applies the changes to all connections.
    pub(crate) fn read_users(&self) -> Result<(), Error> {
        let users = &self.clients.users;
        let is_current = || {
            let known = users.stamp.load(Ordering::Acquire);
            // A store never loses the table, so only a new server can find the users gone.
            Ok::<_, Error>(match self.users_table()? {
                Some(table) => rows::stamp(table)? == known,
                None => known != UNREAD,
            })
        };
        let read = || {
            if is_current()? {
                return Ok(());
            }
            let _reading = users.reading.lock();
            if is_current()? {
                return Ok(());
            }
            let (stamp, rows) = match self.users_table()? {
                Some(table) => (rows::stamp(table)?, rows::all(table)?),
                None => {
                    self.keyspace.store().quick_stats().map(|_| (rows::NO_STAMP, Vec::new()))?
                }
            };
            users.replace(rows);
            for client in self.clients.all().iter().filter(|client| users.update(client)) {
                self.clients.waiters.repeat(client.id);
            }
            users.stamp.store(stamp, Ordering::Release);
            users.has_failed.store(false, Ordering::Relaxed);
            Ok(())
        };
        read().inspect_err(|error| {
            if !matches!(error, Error::Closed) && !users.has_failed.swap(true, Ordering::Relaxed) {
                tracing::error!(%error, "the users cannot be read from the store");
            }
        })
    }

    /// In a cluster: waits until this member has the users of all acknowledged changes. Without a leader it does not
    /// wait, so that operators can still log in.
    pub(crate) async fn catch_up_with_users(&self) {
        if let Some(cluster) = &self.cluster {
            let read = async {
                while cluster.read().await.is_err() {
                    tokio::time::sleep(CATCH_UP_EVERY).await;
                }
            };
            let leader_lost = async {
                while cluster.status().leader.is_some() {
                    tokio::time::sleep(CATCH_UP_EVERY).await;
                }
            };
            tokio::select! {
                () = read => {}
                () = leader_lost => {}
                () = tokio::time::sleep(CATCH_UP_WITHIN) => {}
            }
        }
        self.refresh_users();
    }
}
