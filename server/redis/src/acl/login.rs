//! The user of a connection: how it logs in, and what happens to the connection when the user changes.

use crate::acl::Users;
use crate::client::{Client, Ended};
use crate::connection::clients::Clients;
use crate::error::CommandError;
use crate::error::denial::{Denial, Reason};
use crate::rules::DEFAULT_BY_PASSWORD;
use crate::rules::user::{self, DEFAULT, User};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The answer to a connection's first failed login waits this long. Each further failure doubles the time.
const DELAY_MIN: Duration = Duration::from_millis(25);
const DELAY_MAX: Duration = Duration::from_secs(1);

/// The error while the users of the store have not been read.
pub const UNKNOWN_USERS: &str = "LOADING the store has users, and they have not been read yet";

/// The failed logins of a connection.
#[derive(Debug, Default)]
pub struct Failures {
    pub(super) count: u8,
    /// The last one has not been delayed yet.
    pub is_due: bool,
    /// The last one named a user other than `default`.
    pub is_named: bool,
}

impl Failures {
    /// Returns the delay of the last failure.
    pub fn take_delay(&mut self) -> Duration {
        self.is_due = false;
        (DELAY_MIN * (1 << self.count.saturating_sub(1).min(16))).min(DELAY_MAX)
    }
}

impl Users {
    /// Returns whether `default` takes any password. A secret rules that out.
    pub(crate) fn is_default_open(&self) -> bool {
        let default = self.for_login(DEFAULT.as_bytes());
        !self.has_secret() && default.is_some_and(|user| user.takes_any_password)
    }

    /// Returns `default` if a client gets it without a password.
    fn anonymous(&self) -> Option<Arc<User>> {
        self.for_login(DEFAULT.as_bytes()).filter(|it| it.is_on && self.is_default_open())
    }

    /// Logs a client out. It is then `default` if that user needs no password.
    pub(crate) fn start_over(&self, client: &Client) {
        let mut login = client.login.lock();
        (login.is_explicit, login.from_file) = (false, None);
        client.set_user(&mut login, self.anonymous());
    }

    /// Keeps a client logged in as `default`, although its own command may have closed that user.
    pub(crate) fn keep_default(&self, client: &Client) {
        let mut login = client.login.lock();
        (login.is_explicit, login.from_file) = (true, None);
        client.set_user(&mut login, self.with_id(0));
    }

    /// Repeats the login of a client that a stage takes over. It may have become `default` before the users were known.
    pub(crate) fn readmit(&self, client: &Client) {
        self.update(client);
        let login = client.login.lock();
        let holds = |user: &Arc<User>| user.id != 0 || user.is_on && login.is_explicit;
        if !login.user.as_ref().is_some_and(holds) && client.ended() != Ended::Revoked {
            drop(login);
            self.start_over(client);
        }
    }

    /// Gives a client the current rules of its user. Closes the connection if the user is gone, or has lost the permission
    /// for a grant. Returns whether the rules are new.
    pub(crate) fn update(&self, client: &Client) -> bool {
        let mut login = client.login.lock();
        let Some(old) = &login.user else { return false };
        let new = self.with_id(old.id);
        if new.as_ref().is_some_and(|new| Arc::ptr_eq(new, old)) {
            return false;
        }
        let may_lag = self.may_lag.load(Ordering::Relaxed);
        let takes = |user: &User, hash| {
            let is_open = user.takes_any_password && (user.id != 0 || !self.has_secret());
            user.is_on && (is_open || User::has_password(Some(user), &hash))
        };
        let is_revoked = new
            .as_ref()
            .is_none_or(|new| may_lag && login.from_file.is_some_and(|hash| !takes(new, hash)));
        if is_revoked && (old.id != 0 || new.is_none()) {
            client.end(Ended::Revoked);
        }
        // A server that lags cannot tell whether a client without a password came before `default` was closed.
        let is_anonymous = old.id == 0 && !login.is_explicit;
        let is_shut_out = is_revoked || is_anonymous && may_lag && self.anonymous().is_none();
        client.set_user(&mut login, new.filter(|_| !is_shut_out));
        true
    }

    /// Checks a name and a password, and logs the client in. `command` is the word that the client has sent.
    pub(crate) fn log_in(
        &self,
        (client, failures): (&Client, &mut Failures),
        command: &[u8],
        (name, password): (&[u8], &[u8]),
        describe: impl FnOnce() -> String,
    ) -> Result<(), CommandError> {
        if !self.are_known() {
            return Err(CommandError::text(UNKNOWN_USERS));
        }
        // Every login makes the same comparisons, so that its time does not tell whether the user exists.
        let is_secret = self.secrets.read().iter().fold(false, |is, it| is | it.is(password));
        let (hash, mut login) = (user::hash(password), client.login.lock());
        let (is_stored, user) = (self.are_stored(), self.for_login(name));
        let has_password = User::has_password(user.as_deref(), &hash);
        let takes = |user: &Arc<User>| match user.name == DEFAULT && self.has_secret() {
            true => is_secret,
            false => user.takes_any_password,
        };
        // A transaction must not try many passwords for one delay.
        let is_right = |user: &Arc<User>| user.is_on && (has_password | takes(user));
        if user.as_ref().is_some_and(is_right) && !failures.is_due {
            login.is_explicit = has_password || is_secret;
            let needs_rules = name != DEFAULT.as_bytes() || has_password && !is_secret;
            login.from_file = (needs_rules && !is_stored).then_some(hash);
            client.set_user(&mut login, user);
            return Ok(());
        }
        drop(login);
        (failures.count, failures.is_due) = (failures.count.saturating_add(1), true);
        failures.is_named = name != DEFAULT.as_bytes();
        self.log.add(&Denial::new(Reason::Auth, command, name), &describe());
        if self.may_log() {
            // An unknown name may be a password in the wrong place.
            let user = user.as_ref().map_or("(unknown)", |user| &user.name);
            tracing::warn!(client = %client.address, user, "login failed: wrong name or password, or the user is off");
        }
        Err(CommandError::WrongSecret)
    }

    /// Limits the lines about failed logins to ten a second.
    fn may_log(&self) -> bool {
        let mut logged = self.logged.lock();
        if logged.0.elapsed() >= Duration::from_secs(1) {
            *logged = (std::time::Instant::now(), 0);
        }
        logged.1 += 1;
        logged.1 <= 10
    }
}

impl Clients {
    /// The client that runs the forwarded commands of the user with this id.
    pub(crate) fn stand_in(&self, id: u64) -> Arc<Client> {
        let user = match id {
            DEFAULT_BY_PASSWORD => self.users.with_id(0),
            // The client's member may not know yet that `default` is closed.
            0 if !self.users.has_secret() => {
                self.users.with_id(0).filter(|it| it.is_on && it.takes_any_password)
            }
            id => self.users.with_id(id),
        };
        if user.as_ref().is_some_and(|user| user.is_unlimited()) {
            return Arc::clone(&self.placeholder);
        }
        let client = Client::new(0, (self.placeholder.address, None), false, 0, false);
        client.set_user(&mut client.login.lock(), user);
        Arc::new(client)
    }

    /// The line of `CLIENT LIST` for a connection.
    pub(crate) fn line_of(&self, client: &Client) -> String {
        let mut line = String::new();
        self.describe(client, &mut line);
        line
    }
}
