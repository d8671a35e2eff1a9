//! The user of a connection, and the subscriptions that depend on its permissions.

use crate::client::{Client, Ended};
use crate::effects::Kind;
use crate::rules::DEFAULT_BY_PASSWORD;
use crate::rules::call::{Call, Need};
use crate::rules::names::Entry;
use crate::rules::user::{self, DEFAULT, User};
use slotcask_resp::Arguments;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Something that a connection goes on receiving after the command that asked for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grant {
    Channel,
    Pattern,
    ShardChannel,
    /// `SLOTCASK.WATCH` of a prefix.
    Watch,
    /// `CLIENT TRACKING` of a prefix.
    Tracking,
    Monitor,
}

impl From<Kind> for Grant {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Channel => Self::Channel,
            Kind::Pattern => Self::Pattern,
            Kind::Shard => Self::ShardChannel,
        }
    }
}

impl Grant {
    fn is_allowed(self, name: &[u8], user: &User) -> bool {
        let (command, need) = match self {
            Self::Channel => ("subscribe", Some(Need::Channel(name))),
            Self::Pattern => ("psubscribe", Some(Need::Channels(name))),
            Self::ShardChannel => ("ssubscribe", Some(Need::Channel(name))),
            Self::Watch => ("slotcask.watch", Some(Need::Prefix(name))),
            Self::Tracking => ("client|tracking", Some(Need::Prefix(name))),
            Self::Monitor => ("monitor", None),
        };
        let entry = Entry::of(command, Arguments::new(&[], &[]));
        user.check(&Call { entry, first: name, needs: need.into_iter().collect() }).is_ok()
    }
}

/// The login of a connection.
#[derive(Debug, Default)]
pub struct Login {
    /// `None` for a client that is not logged in, or is part of the server.
    pub user: Option<Arc<User>>,
    /// The client has sent a password that was checked, or a cluster's leader has accepted its change of users.
    pub is_explicit: bool,
    /// The password, if only `--acl-file` vouches for it. The store's users may have revoked it long ago, and a new copy
    /// may learn that only after many other changes.
    pub from_file: Option<user::Hash>,
    grants: BTreeSet<(Grant, Vec<u8>)>,
}

impl Client {
    pub(crate) fn set_user(&self, login: &mut Login, user: Option<Arc<User>>) {
        let is_allowed = |user: &Arc<User>| {
            user.is_unlimited() || login.grants.iter().all(|(it, name)| it.is_allowed(name, user))
        };
        let user = user.filter(is_allowed);
        if user.is_none() && !login.grants.is_empty() {
            self.end(Ended::Revoked);
        }
        // The id stays after a logout, for a command that has just passed the gate.
        if let Some(user) = &user {
            let is_open = user.is_on && user.takes_any_password;
            let by_password = user.id == 0 && login.is_explicit && !is_open;
            let id = if by_password { DEFAULT_BY_PASSWORD } else { user.id };
            self.user_id.store(id, Ordering::Relaxed);
        }
        let is_unlimited = user.as_ref().is_some_and(|user| user.is_unlimited());
        self.is_unlimited.store(is_unlimited, Ordering::Relaxed);
        self.trusted.store(user.is_some(), Ordering::Release);
        login.user = user;
    }

    /// The user, if the client has logged in.
    pub fn user(&self) -> Option<Arc<User>> {
        self.login.lock().user.clone()
    }

    /// The name of the user, for `CLIENT LIST`.
    pub fn user_name(&self) -> String {
        self.user().map_or_else(|| DEFAULT.to_owned(), |user| user.name.clone())
    }

    /// Records something that the client receives from now on. If its user has just lost the permission, the connection
    /// closes.
    pub fn grant(&self, grant: Grant, name: &[u8]) {
        let mut login = self.login.lock();
        login.grants.insert((grant, name.to_vec()));
        if !self.is_unlimited.load(Ordering::Relaxed)
            && !login.user.as_ref().is_some_and(|user| grant.is_allowed(name, user))
        {
            self.set_user(&mut login, None);
        }
    }

    /// Records the end of a subscription.
    pub fn end_grant(&self, grant: Grant, name: &[u8]) {
        self.login.lock().grants.remove(&(grant, name.to_vec()));
    }

    /// Records the end of all grants that `is_over` selects.
    pub fn end_grants(&self, is_over: impl Fn(Grant) -> bool) {
        self.login.lock().grants.retain(|(grant, _)| !is_over(*grant));
    }
}
