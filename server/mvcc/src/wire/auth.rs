//! Messages of the Auth service, and the users and roles as etcd stores them.

use crate::wire::ResponseHeader;

message! { AuthStatusResponse { 1 header: (ResponseHeader), 2 enabled: bool, 3 auth_revision as "authRevision": u64, } }
message! { AuthenticateRequest { 1 name: String, 2 password: String, } }
message! { AuthenticateResponse { 1 header: (ResponseHeader), 2 token: String, } }

message! { UserAddOptions { 1 no_password: bool, } }
message! {
    AuthUserAddRequest { 1 name: String, 2 password: String, 3 options: (UserAddOptions), 4 hashed_password as "hashedPassword": String, }
}
message! {
    /// The request to get or delete a user.
    AuthUserRequest { 1 name: String, }
}
message! { AuthUserChangePasswordRequest { 1 name: String, 2 password: String, 3 hashed_password as "hashedPassword": String, } }
message! { AuthUserGrantRoleRequest { 1 user: String, 2 role: String, } }
message! { AuthUserRevokeRoleRequest { 1 name: String, 2 role: String, } }
message! { AuthUserListResponse { 1 header: (ResponseHeader), 2 users: [String], } }
message! {
    /// The roles of a user, or all roles.
    AuthRolesResponse { 1 header: (ResponseHeader), 2 roles: [String], }
}

message! { Permission { 1 perm_type as "permType": {READ WRITE READWRITE}, 2 key: Bytes, 3 range_end: Bytes, } }
message! { AuthRoleAddRequest { 1 name: String, } }
message! {
    /// The request to get or delete a role.
    AuthRoleRequest { 1 role: String, }
}
message! { AuthRoleGetResponse { 1 header: (ResponseHeader), 2 perm: [Permission], } }
message! { AuthRoleGrantPermissionRequest { 1 name: String, 2 perm: (Permission), } }
message! { AuthRoleRevokePermissionRequest { 1 role: String, 2 key: Bytes, 3 range_end: Bytes, } }

message! {
    /// A user, as in etcd's bucket `authUsers`. `password` is a bcrypt hash, and `roles` are sorted. `changed_at` is
    /// slotcask's own: the revision of the users at which the password was set. Tokens from before it are invalid.
    User { 1 name: String, 2 password: Bytes, 3 roles: [String], 4 options: (UserAddOptions), 15 changed_at: u64, }
}
message! {
    /// A role, as in etcd's bucket `authRoles`. Its permissions are sorted by their keys.
    Role { 1 name: String, 2 key_permission: [Permission], }
}

impl Permission {
    pub const READ: i32 = 0;
    pub const WRITE: i32 = 1;
    pub const READ_WRITE: i32 = 2;
}

impl User {
    /// Returns whether the user logs in only with a certificate.
    #[must_use]
    pub fn has_no_password(&self) -> bool {
        self.options.as_ref().is_some_and(|options| options.no_password)
    }

    /// Returns whether the user has a role.
    #[must_use]
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.iter().any(|granted| granted == role)
    }
}
