//! Refusals that concern users, with the texts and codes of etcd.

/// Reason why a caller was refused, or a change of users or roles had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the texts describe the variants")]
pub enum AuthError {
    #[error("etcdserver: permission denied")]
    Denied,
    #[error("etcdserver: invalid auth token")]
    InvalidToken,
    /// Also the answer to a caller without a token or certificate.
    #[error("etcdserver: user name is empty")]
    UserEmpty,
    #[error("etcdserver: user name not found")]
    UserNotFound,
    #[error("etcdserver: user name already exists")]
    UserExists,
    #[error("etcdserver: role name is empty")]
    RoleEmpty,
    #[error("etcdserver: role name not found")]
    RoleNotFound,
    #[error("etcdserver: role name already exists")]
    RoleExists,
    #[error("etcdserver: role is not granted to the user")]
    RoleNotGranted,
    #[error("etcdserver: permission not given")]
    PermissionNotGiven,
    #[error("etcdserver: permission is not granted to the role")]
    PermissionNotGranted,
    #[error("etcdserver: root user does not exist")]
    NoRootUser,
    #[error("etcdserver: root user does not have root role")]
    NoRootRole,
    #[error("etcdserver: invalid auth management")]
    InvalidChange,
    #[error("etcdserver: authentication is not enabled")]
    NotEnabled,
    #[error("etcdserver: authentication failed, invalid user ID or password")]
    LoginFailed,
    #[error("auth: authentication failed, password was given for no password user")]
    NoPassword,
    #[error("bcrypt: password length exceeds 72 bytes")]
    PasswordTooLong,
    #[error(
        "slotcask: until authentication is enabled, this server accepts only clients on its own machine (--etcd-require-auth)"
    )]
    Required,
    #[error("slotcask: the limit is {max} {what}")]
    Limit { max: usize, what: &'static str },
}

impl AuthError {
    /// The status code of gRPC.
    #[must_use]
    pub const fn code(&self) -> i32 {
        match self {
            Self::NoPassword | Self::PasswordTooLong => 2,
            Self::UserEmpty
            | Self::RoleEmpty
            | Self::PermissionNotGiven
            | Self::InvalidChange
            | Self::LoginFailed
            | Self::Limit { .. } => 3,
            Self::Denied | Self::Required => 7,
            Self::UserNotFound
            | Self::UserExists
            | Self::RoleNotFound
            | Self::RoleExists
            | Self::RoleNotGranted
            | Self::PermissionNotGranted
            | Self::NoRootUser
            | Self::NoRootRole
            | Self::NotEnabled => 9,
            Self::InvalidToken => 16,
        }
    }
}
