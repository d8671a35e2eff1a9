//! Decides what a caller may do.

use crate::auth::AuthError;
use crate::auth::grants::{End, Granted, Grants, Use};
use crate::error::Result;
use crate::span::Span;
use crate::view::View;
use crate::wire::{
    AlarmRequest, Command, DeleteRangeRequest, Op, Principal, PutRequest, TxnRequest,
};
use bytes::Bytes;
use std::sync::Arc;

#[derive(Debug)]
enum Level {
    /// Root, the server itself, and every caller while authentication is disabled.
    All,
    User(Arc<Granted>),
    /// The name in a certificate is no user's.
    Stranger,
}

/// The permissions of a caller that has identified itself. Each check returns [`AuthError::Denied`], or an error of
/// the tables.
#[derive(Debug)]
pub struct Access<'a> {
    view: &'a View<'a>,
    name: &'a str,
    level: Level,
}

impl Command {
    /// Returns whether the evaluator checks the command's caller. The others come only from members. The member that
    /// receives a renewal checks it with [`Access::write_lease`], because renewals run beside the batches.
    #[must_use]
    pub const fn needs_caller(&self) -> bool {
        !matches!(self, Self::Announce(_) | Self::Barrier(_) | Self::Renew(_) | Self::Tick(_))
    }
}

impl<'a> Access<'a> {
    /// Looks up a caller.
    ///
    /// # Errors
    /// While authentication is enabled: [`AuthError::UserEmpty`] without a caller, and [`AuthError::InvalidToken`].
    /// Otherwise [`AuthError::Required`].
    pub fn of(view: &'a View<'a>, grants: &Grants, caller: Option<&'a Principal>) -> Result<Self> {
        let Some(auth) = view.state.enabled_auth() else {
            if caller.is_some_and(|caller| caller.needs_auth) {
                return Err(AuthError::Required.into());
            }
            return Ok(Self { view, name: "", level: Level::All });
        };
        let Principal { name, revision, is_invalid, is_server, .. } =
            caller.ok_or(AuthError::UserEmpty)?;
        if *is_server {
            return Ok(Self { view, name, level: Level::All });
        }
        if name.is_empty() && !is_invalid {
            return Err(AuthError::UserEmpty.into());
        }
        let granted = grants.of(view, auth.stamp, name)?;
        let is_current = |it: &Arc<Granted>| *revision >= it.changed_at.max(auth.enabled_at);
        if *is_invalid || *revision > 0 && !granted.as_ref().is_some_and(is_current) {
            return Err(AuthError::InvalidToken.into());
        }
        let level = match granted {
            None => Level::Stranger,
            Some(granted) if granted.is_root => Level::All,
            Some(granted) => Level::User(granted),
        };
        Ok(Self { view, name, level })
    }

    /// Checks that the caller has the role `root`. A stranger gets [`AuthError::UserNotFound`].
    pub fn root(&self) -> Result<()> {
        match self.level {
            Level::All => Ok(()),
            Level::User(_) => Err(AuthError::Denied.into()),
            Level::Stranger => Err(AuthError::UserNotFound.into()),
        }
    }

    /// Checks that the caller may see a user: only root sees others.
    pub fn see_user(&self, name: &str) -> Result<()> {
        if name == self.name { Ok(()) } else { self.root() }
    }

    /// Checks that the caller may see a role: only root sees those that it does not have.
    pub fn see_role(&self, role: &str) -> Result<()> {
        let has_it = self.view.user(self.name)?.is_some_and(|user| user.has_role(role));
        if has_it { Ok(()) } else { self.root() }
    }

    fn span(&self, span: &Span, usage: Use) -> Result<()> {
        match &self.level {
            Level::All => Ok(()),
            Level::User(granted) if granted.covers(span, usage) => Ok(()),
            _ => Err(AuthError::Denied.into()),
        }
    }

    /// Checks that the caller may read all keys of a span.
    pub fn read(&self, span: &Span) -> Result<()> {
        self.span(span, Use::Read)
    }

    /// Checks all keys of a lease. It reads one key for each permitted range that has any.
    fn lease(&self, id: i64, usage: Use) -> Result<()> {
        let granted = match &self.level {
            Level::All => return Ok(()),
            Level::User(granted) => Some(granted),
            Level::Stranger => None,
        };
        let mut from = Bytes::new();
        loop {
            let mut next = None;
            self.view.each_attached(id, &from, &mut |key| {
                next = Some(granted.and_then(|granted| granted.end_at(key, usage)));
                Ok(false)
            })?;
            match next {
                None | Some(Some(End::Open)) => return Ok(()),
                Some(None) => return Err(AuthError::Denied.into()),
                // No key is longer, and the store refuses longer bounds.
                Some(Some(End::Before(end))) => {
                    from = end.slice(..end.len().min(crate::KEY_LEN_MAX + 1))
                }
            }
        }
    }

    /// Checks that the caller may read all keys of a lease.
    pub fn read_lease(&self, id: i64) -> Result<()> {
        self.lease(id, Use::Read)
    }

    /// Checks that the caller may write all keys of a lease, as it must to renew or revoke it, or to attach a key.
    pub fn write_lease(&self, id: i64) -> Result<()> {
        self.lease(id, Use::Write)
    }

    fn put(&self, put: &PutRequest) -> Result<()> {
        let span = Span::Key(put.key.clone());
        self.span(&span, Use::Write)?;
        if put.lease != 0 {
            self.write_lease(put.lease)?;
        }
        if put.prev_kv { self.read(&span) } else { Ok(()) }
    }

    fn delete(&self, delete: &DeleteRangeRequest) -> Result<()> {
        let span = Span::new(&delete.key, &delete.range_end);
        self.span(&span, Use::Write)?;
        if delete.prev_kv { self.read(&span) } else { Ok(()) }
    }

    /// Checks the comparisons and both branches of a transaction, and of all nested ones.
    pub fn txn(&self, txn: &TxnRequest) -> Result<()> {
        if matches!(self.level, Level::All) {
            return Ok(());
        }
        txn.compare.iter().try_for_each(|it| self.read(&Span::new(&it.key, &it.range_end)))?;
        txn.ops().try_for_each(|op| match op {
            Op::Range(range) => self.read(&Span::new(&range.key, &range.range_end)),
            Op::Put(put) => self.put(put),
            Op::Delete(delete) => self.delete(delete),
            Op::Txn(nested) => self.txn(nested),
        })
    }

    /// Checks a command.
    pub(crate) fn command(&self, command: &Command) -> Result<()> {
        match command {
            Command::Put(put) => self.put(put),
            Command::Delete(delete) => self.delete(delete),
            Command::Txn(txn) => self.txn(txn),
            Command::Revoke(lease) | Command::Renew(lease) => self.write_lease(lease.id),
            Command::TimeToLive(lease) if lease.keys => self.read_lease(lease.id),
            Command::Alarm(alarm) if alarm.action == AlarmRequest::GET => Ok(()),
            Command::Grant(_) | Command::TimeToLive(_) => Ok(()),
            Command::Alarm(_)
            | Command::Announce(_)
            | Command::Auth(_)
            | Command::Barrier(_)
            | Command::Compact(_)
            | Command::Tick(_) => self.root(),
        }
    }
}
