//! Changes of users and roles. The checks have the order of etcd's, so that a request gets the same error.

use crate::auth::AuthError;
use crate::auth::rows::{REVISION_MAX, ROLES_MAX, ROOT, SECRET_LEN, USERS_MAX, at_most};
use crate::error::{Error, Result};
use crate::view::View;
use crate::wire::{
    AuthChange, AuthCommand, AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest,
    NewPassword, Permission, Role, User, UserAddOptions,
};
use bytes::Bytes;

fn require(holds: bool, error: AuthError) -> Result<()> {
    if holds { Ok(()) } else { Err(error.into()) }
}

/// Returns whether a permission names at least one key.
fn is_valid(permission: &Permission) -> bool {
    let Permission { key, range_end, .. } = permission;
    !key.is_empty() && (matches!(**range_end, [] | [0]) || key < range_end)
}

impl View<'_> {
    /// Applies a change. After an error, the caller must undo the writes and restore the state.
    pub(crate) fn change_auth(&mut self, command: &AuthCommand) -> Result<()> {
        let (Some(change), Ok(random)) = (&command.change, command.random[..].try_into()) else {
            return Err(Error::Store("a member of another release sent a command".to_owned()));
        };
        let (is_enabled, before) =
            (self.state.enabled_auth().is_some(), self.state.auth_revision());
        match change {
            AuthChange::Enable(_) if is_enabled => return Ok(()),
            // In etcd, this is the only change that keeps the revision.
            AuthChange::Enable(_) => return self.enable(random),
            AuthChange::Disable(_) if !is_enabled => return Ok(()),
            AuthChange::Disable(_) => {
                let auth = self.state.auth_mut();
                (auth.is_enabled, auth.secret) = (false, Bytes::new());
            }
            AuthChange::AddUser(new) => {
                let options = Some(UserAddOptions { no_password: new.no_password });
                let user = User { name: new.name.clone(), options, ..User::default() };
                self.add_user(&user)?;
                self.set_password(user, new)?;
            }
            AuthChange::DeleteUser(user) => {
                require(!is_enabled || user.name != ROOT, AuthError::InvalidChange)?;
                self.known_user(&user.name)?;
                self.remove_user(&user.name);
            }
            AuthChange::ChangePassword(new) => {
                self.set_password(self.known_user(&new.name)?, new)?
            }
            AuthChange::ResetPassword(new) => {
                self.set_password(User { options: None, ..self.known_user(&new.name)? }, new)?;
            }
            AuthChange::GrantRole(grant) => {
                let mut user = self.known_user(&grant.user)?;
                if grant.role != ROOT {
                    self.known_role(&grant.role)?;
                }
                let Err(at) = user.roles.binary_search(&grant.role) else { return Ok(()) };
                user.roles.insert(at, grant.role.clone());
                self.write_user(&user)?;
            }
            AuthChange::RevokeRole(revoke) => {
                let is_needed = is_enabled && revoke.name == ROOT && revoke.role == ROOT;
                require(!is_needed, AuthError::InvalidChange)?;
                let had_it = self.revoke_role(&revoke.name, &revoke.role)?;
                require(had_it, AuthError::RoleNotGranted)?;
            }
            AuthChange::AddRole(role) => {
                self.add_role(&Role { name: role.name.clone(), ..Role::default() })?;
            }
            AuthChange::DeleteRole(delete) => {
                require(!is_enabled || delete.role != ROOT, AuthError::InvalidChange)?;
                self.known_role(&delete.role)?;
                self.remove_role(&delete.role);
                for user in self.user_names()? {
                    self.revoke_role(&user, &delete.role)?;
                }
            }
            AuthChange::GrantPermission(grant) => self.grant_permission(grant)?,
            AuthChange::RevokePermission(revoke) => self.revoke_permission(revoke)?,
        }
        self.state.auth_mut().revision = before + 1;
        self.state.auth_mut().restamp(random);
        if self.writes.size() > self.room {
            return Err(Error::TooManyWrites { max: self.room });
        }
        Ok(())
    }

    fn enable(&mut self, random: &[u8; SECRET_LEN]) -> Result<()> {
        let root = self.user(ROOT)?.ok_or(AuthError::NoRootUser)?;
        require(root.has_role(ROOT), AuthError::NoRootRole)?;
        let auth = self.state.auth_mut();
        (auth.is_enabled, auth.enabled_at) = (true, auth.revision);
        auth.renew(random);
        Ok(())
    }

    fn known_user(&self, name: &str) -> Result<User> {
        Ok(self.user(name)?.ok_or(AuthError::UserNotFound)?)
    }

    fn known_role(&self, name: &str) -> Result<Role> {
        Ok(self.role(name)?.ok_or(AuthError::RoleNotFound)?)
    }

    fn add_user(&mut self, user: &User) -> Result<()> {
        require(!user.name.is_empty(), AuthError::UserEmpty)?;
        require(self.user(&user.name)?.is_none(), AuthError::UserExists)?;
        let auth = self.state.auth_mut();
        auth.users = auth.users.saturating_add(1);
        at_most(auth.users as usize, USERS_MAX, "users")?;
        self.write_user(user)
    }

    fn add_role(&mut self, role: &Role) -> Result<()> {
        require(!role.name.is_empty(), AuthError::RoleEmpty)?;
        require(self.role(&role.name)?.is_none(), AuthError::RoleExists)?;
        let auth = self.state.auth_mut();
        auth.roles = auth.roles.saturating_add(1);
        at_most(auth.roles as usize, ROLES_MAX, "roles")?;
        self.write_role(role)
    }

    fn set_password(&mut self, mut user: User, new: &NewPassword) -> Result<()> {
        if !user.has_no_password() {
            require(!new.is_malformed, AuthError::NoPassword)?;
            user.password = new.hash.clone();
        }
        user.changed_at = self.state.auth_revision() + 1;
        self.write_user(&user)
    }

    /// Returns whether the user had the role.
    fn revoke_role(&mut self, name: &str, role: &str) -> Result<bool> {
        let mut user = self.known_user(name)?;
        if !user.has_role(role) {
            return Ok(false);
        }
        user.roles.retain(|granted| granted != role);
        self.write_user(&user).map(|()| true)
    }

    fn grant_permission(&mut self, grant: &AuthRoleGrantPermissionRequest) -> Result<()> {
        let new = grant.perm.clone().ok_or(AuthError::PermissionNotGiven)?;
        require(is_valid(&new), AuthError::InvalidChange)?;
        let mut role = self.known_role(&grant.name)?;
        let all = &mut role.key_permission;
        // As in etcd, a grant replaces only the first permission that begins at its key.
        match all.iter_mut().find(|it| it.key == new.key) {
            Some(first) if first.range_end == new.range_end => *first = new,
            _ => all.insert(all.partition_point(|it| it.key <= new.key), new),
        }
        self.write_role(&role)
    }

    fn revoke_permission(&mut self, revoke: &AuthRoleRevokePermissionRequest) -> Result<()> {
        let mut role = self.known_role(&revoke.role)?;
        let before = role.key_permission.len();
        role.key_permission.retain(|it| it.key != revoke.key || it.range_end != revoke.range_end);
        require(role.key_permission.len() < before, AuthError::PermissionNotGranted)?;
        self.write_role(&role)
    }

    pub(crate) fn load_user(&mut self, mut user: User) -> Result<()> {
        user.roles.sort_unstable();
        user.roles.dedup();
        self.add_user(&User { changed_at: 0, ..user })
    }

    pub(crate) fn load_role(&mut self, mut role: Role) -> Result<()> {
        role.key_permission.sort_by(|a, b| a.key.cmp(&b.key));
        self.add_role(&role)
    }

    pub(crate) fn load_auth(
        &mut self,
        is_enabled: bool,
        revision: u64,
        secret: &[u8; SECRET_LEN],
    ) -> Result<()> {
        if self.state.auth.is_some() {
            self.state.auth_mut().revision = revision.clamp(1, REVISION_MAX);
        }
        if is_enabled { self.enable(secret) } else { Ok(()) }
    }
}
