//! Logins, and changes of users and roles.

use crate::auth::passwords::Passwords;
use crate::auth::sessions::Sessions;
use crate::auth::{AuthOptions, random};
use crate::call::Call;
use crate::hub::Published;
use crate::service::{Service, status, stopped};
use bytes::Bytes;
use slotcask_io::{Clock, Env, OsOptions};
use slotcask_mvcc::Error;
use slotcask_mvcc::auth::{AuthError, Grants, ROOT, SECRET_LEN, Token};
use slotcask_mvcc::wire::{AuthChange, AuthCommand, Command, Empty, NewPassword};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Mutex;
use tonic::{Code, Status};

/// Maximum wait for the first answers of members, before the first user or role is refused.
const PROBED_WITHIN: Duration = Duration::from_secs(2);
/// Interval of attempts to set root's password while there is no leader.
const RESET_EVERY: Duration = Duration::from_millis(200);

/// What a member keeps in memory for authentication.
pub(crate) struct Auth {
    pub passwords: Passwords,
    pub(super) grants: Arc<Grants>,
    pub(super) sessions: Sessions,
    /// The highest cost of a stored hash, with the stamp of the users that it belongs to.
    highest_cost: Mutex<Option<(u64, u32)>>,
    clock: Arc<dyn Clock>,
}

impl Auth {
    pub fn new(options: &AuthOptions) -> Self {
        Self {
            passwords: Passwords::new(options.bcrypt_cost),
            grants: Arc::default(),
            sessions: Sessions::new(options.token_ttl),
            highest_cost: Mutex::default(),
            clock: Env::system(OsOptions::default()).clock,
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.clock.wall_ms()
    }
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Auth").finish_non_exhaustive()
    }
}

fn refusal(error: AuthError) -> Status {
    status(Error::Auth(error))
}

fn command(change: AuthChange) -> Command {
    let random = Bytes::copy_from_slice(&random::<SECRET_LEN>());
    Command::Auth(AuthCommand { change: Some(change), random })
}

impl Call {
    /// Returns the highest cost of a stored hash. The first login after a change of the users reads them all.
    async fn highest_cost(&self, published: &Arc<Published>) -> Result<u32, Status> {
        let stamp = published.state.auth_stamp().unwrap_or(0);
        let mut known = self.auth.highest_cost.lock().await;
        if let Some((_, cost)) = known.filter(|known| known.0 == stamp) {
            return Ok(cost);
        }
        let cost = self.read(Arc::clone(published), true, |view| view.highest_cost()).await?;
        *known = Some((stamp, cost));
        Ok(cost)
    }

    /// Verifies a password. Returns a token, and the current revision.
    pub async fn log_in(&self, name: String, password: String) -> Result<(String, i64), Status> {
        let published = self.state(true).await?;
        let auth = published.state.enabled_auth().ok_or_else(|| refusal(AuthError::NotEnabled))?;
        let user = self.read(Arc::clone(&published), false, move |view| view.user(&name)).await?;
        let with_password = user.as_ref().filter(|user| !user.has_no_password());
        let hash = with_password.map(|user| user.password.clone()).unwrap_or_default();
        // An unknown name may be a password that was typed in the wrong place, so it is not logged.
        let known = user.as_ref().map(|user| user.name.clone());
        let (metrics, client) = (Arc::clone(&self.metrics), self.caller.peer.address);
        let on_failure = move || {
            metrics.failed_logins.fetch_add(1, Ordering::Relaxed);
            let client = client.map(tracing::field::display);
            match known {
                Some(user) => tracing::warn!(client, ?user, "a login to etcd's API has failed"),
                None => tracing::warn!(client, "a login to etcd's API has failed: unknown user"),
            }
        };
        let highest = self.highest_cost(&published).await?;
        let is_right =
            self.auth.passwords.verify(client, (password, hash), highest, on_failure).await?;
        match user {
            Some(user) if is_right => {
                // The row may be newer than the state. Members accept the token only once its revision is durable.
                if user.changed_at > auth.revision {
                    self.run(Command::Barrier(Empty {})).await?;
                }
                let revision = auth.revision.max(user.changed_at);
                let token = Token { name: user.name, revision, issued_ms: self.auth.now_ms() };
                Ok((token.sign(auth), published.state.revision))
            }
            Some(user) if user.has_no_password() => Err(refusal(AuthError::NoPassword)),
            _ => Err(refusal(AuthError::LoginFailed)),
        }
    }

    /// Changes users or roles, and returns the current revision.
    pub async fn change_auth(&self, change: AuthChange) -> Result<i64, Status> {
        self.permit().await?;
        if let Some(cluster) = self.cluster().cloned()
            && let known = self.state(true).await?
            && known.state.auth.is_none()
        {
            // A leader of an earlier release could not decode the command.
            if matches!(change, AuthChange::Disable(_)) {
                return Ok(known.state.revision);
            }
            let older = move || cluster.members_without_etcd_users(PROBED_WITHIN);
            let older = tokio::task::spawn_blocking(older).await.map_err(|_| stopped())?;
            if !older.is_empty() {
                return Err(Status::failed_precondition(format!(
                    "slotcask: users and roles need this release on all members: upgrade and start, or remove, {}",
                    older.join(", ")
                )));
            }
        }
        Ok(self.run(command(change)).await?.1)
    }
}

impl Service {
    /// Gives root the password of the options, if they have one.
    pub async fn reset_root(&self) {
        let Some(password) = &self.options.auth.root_password else { return };
        let result = loop {
            match self.set_root_password(password).await {
                Err(error) if error.code() == Code::Unavailable => {
                    tokio::time::sleep(RESET_EVERY).await
                }
                result => break result,
            }
        };
        match result {
            Ok(()) => tracing::warn!(
                "etcd's user root has the password in --etcd-reset-root-password-file: remove this option now"
            ),
            Err(error) => {
                tracing::error!(
                    error = error.message(),
                    "the password of etcd's user root was not set"
                );
            }
        }
    }

    async fn set_root_password(&self, password: &str) -> Result<(), Status> {
        let root = self.read(self.state(true).await?, false, |view| view.user(ROOT)).await?;
        root.ok_or_else(|| refusal(AuthError::NoRootUser))?;
        let hash = self.auth.passwords.hash(None, password.to_owned()).await?;
        let new = NewPassword { name: ROOT.to_owned(), hash, ..NewPassword::default() };
        self.run(command(AuthChange::ResetPassword(new))).await.map(drop)
    }
}
