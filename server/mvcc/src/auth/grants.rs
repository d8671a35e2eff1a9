//! The keys that users may read and write, in a form that is quick to search, and their cache.

use crate::auth::rows::ROOT;
use crate::error::Result;
use crate::span::Span;
use crate::view::View;
use crate::wire::{Permission, Role};
use bytes::Bytes;
use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

/// The end of a range of keys. The variants are in the order of their size.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    Before(Bytes),
    Open,
}

impl End {
    pub fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < &end[..],
            Self::Open => true,
        }
    }
}

/// What is done with a key.
#[derive(Debug, Clone, Copy)]
pub(super) enum Use {
    Read,
    Write,
}

/// Ranges in ascending order that neither overlap nor touch.
#[derive(Debug)]
struct Ranges(Vec<(Bytes, End)>);

impl Ranges {
    fn of(role: &Role, kind: i32) -> Self {
        let applies = |it: &&Permission| [kind, Permission::READ_WRITE].contains(&it.perm_type);
        let range = |it: &Permission| match Span::new(&it.key, &it.range_end) {
            Span::Key(key) => (key.clone(), End::Before(Span::successor(&key))),
            Span::Range(from, to) => (from, to.map_or(End::Open, End::Before)),
        };
        let mut all: Vec<_> = role.key_permission.iter().filter(applies).map(range).collect();
        // Early releases of etcd accepted empty ranges and the empty key. Both permit nothing: etcd sorts that key last.
        all.retain(|(from, end)| !from.is_empty() && end.is_after(from));
        all.sort_unstable();
        all.dedup_by(|(from, end), (_, last)| {
            let touches = End::Before(from.clone()) <= *last;
            if touches && *end > *last {
                std::mem::swap(end, last);
            }
            touches
        });
        Self(all)
    }

    /// The end of the range that contains `key`.
    fn end_at(&self, key: &[u8]) -> Option<&End> {
        let (_, end) = self.0[..self.0.partition_point(|(from, _)| &from[..] <= key)].last()?;
        end.is_after(key).then_some(end)
    }
}

/// The ranges of a role, by [`Use`].
type RoleRanges = Arc<[Ranges; 2]>;

/// The permissions of a user.
#[derive(Debug)]
pub(super) struct Granted {
    pub changed_at: u64,
    pub is_root: bool,
    roles: Vec<RoleRanges>,
}

impl Granted {
    /// The farthest end of a permitted range that contains `key`.
    pub fn end_at(&self, key: &[u8], usage: Use) -> Option<&End> {
        self.roles.iter().filter_map(|role| role[usage as usize].end_at(key)).max()
    }

    /// Returns whether the roles together cover a span. As in etcd, an empty range counts as its first key.
    pub fn covers(&self, span: &Span, usage: Use) -> bool {
        let (mut from, to) = match span {
            Span::Key(key) => return self.end_at(key, usage).is_some(),
            Span::Range(from, to) => (from, to),
        };
        loop {
            match self.end_at(from, usage) {
                None => return false,
                Some(End::Before(end)) if to.as_ref().is_none_or(|to| end < to) => from = end,
                Some(_) => return true,
            }
        }
    }
}

#[derive(Debug, Default)]
struct Cached {
    stamp: u64,
    users: HashMap<String, Arc<Granted>>,
    roles: HashMap<String, RoleRanges>,
}

/// Cache of the permissions in one state of the users. Threads may share it.
#[derive(Debug, Default)]
pub struct Grants(RwLock<Cached>);

impl Grants {
    /// Returns the permissions of a user in the state with `stamp`; `None` if there is no such user.
    pub(super) fn of(
        &self,
        view: &View<'_>,
        stamp: u64,
        name: &str,
    ) -> Result<Option<Arc<Granted>>> {
        let cached = || {
            Some(self.0.read().unwrap_or_else(PoisonError::into_inner))
                .filter(|it| it.stamp == stamp)
        };
        if let Some(granted) = cached().and_then(|it| it.users.get(name).cloned()) {
            return Ok(Some(granted));
        }
        // No table is read under the lock.
        let Some(user) = view.user(name)? else { return Ok(None) };
        let (is_root, mut roles) = (user.has_role(ROOT), Vec::new());
        for name in user.roles.into_iter().filter(|_| !is_root) {
            let known = cached().and_then(|it| it.roles.get(&name).cloned());
            let read = || -> Result<RoleRanges> {
                let role = view.role(&name)?.unwrap_or_default();
                Ok(Arc::new([Permission::READ, Permission::WRITE].map(|it| Ranges::of(&role, it))))
            };
            let ranges = known.map_or_else(read, Ok)?;
            roles.push((name, ranges));
        }
        let ranges = roles.iter().map(|(_, ranges)| Arc::clone(ranges)).collect();
        let granted = Arc::new(Granted { changed_at: user.changed_at, is_root, roles: ranges });
        let mut cached = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if cached.stamp != stamp {
            *cached = Cached { stamp, ..Cached::default() };
        }
        cached.roles.extend(roles);
        cached.users.insert(name.to_owned(), Arc::clone(&granted));
        Ok(Some(granted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_imported_permission_from_the_empty_key_permits_nothing() {
        let permits = |key: &'static str, end: &'static str| {
            let (key, range_end) = (Bytes::from(key), Bytes::from(end));
            let key_permission = vec![Permission { perm_type: Permission::READ, key, range_end }];
            let role = Role { key_permission, ..Role::default() };
            Ranges::of(&role, Permission::READ).end_at(b"a").is_some()
        };
        for end in ["z", "\0"] {
            assert!(permits("\0", end));
            assert!(!permits("", end));
        }
    }
}
