//! The Auth service.

use crate::auth::Passwords;
use crate::call::Call;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use slotcask_mvcc::View;
use slotcask_mvcc::auth::{Access, AuthError};
use slotcask_mvcc::wire::{
    AuthChange, AuthRoleGetResponse, AuthRoleGrantPermissionRequest, AuthRoleRequest,
    AuthRolesResponse, AuthStatusResponse, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserListResponse, AuthUserRequest, AuthenticateRequest, AuthenticateResponse, Command,
    Empty, HeaderResponse, NewPassword, Permission, ResponseHeader,
};
use tonic::Status;

type Changed = Result<HeaderResponse, Status>;

pub async fn change(call: Call, change: AuthChange) -> Changed {
    let revision = call.change_auth(change).await?;
    Ok(HeaderResponse { header: call.header(revision) })
}

/// Reads users or roles linearizably.
async fn read<T: Send + 'static>(
    call: &Call,
    read: impl Fn(&View<'_>, &Access<'_>) -> slotcask_mvcc::Result<T> + Clone + Send + 'static,
) -> Result<(Option<ResponseHeader>, T), Status> {
    let (permit, published) = (call.permit().await?, call.state(true).await?);
    let header = call.header(published.state.revision);
    let found = call.read(published, true, move |view| read(view, &permit.access(view)?)).await?;
    // The rows may include changes that are not durable yet. The barrier waits until they are.
    call.run(Command::Barrier(Empty {})).await?;
    Ok((header, found))
}

pub async fn status(call: Call, _: Empty) -> Result<AuthStatusResponse, Status> {
    let (header, (enabled, auth_revision)) = read(&call, |view, access| {
        access.root()?;
        Ok((view.state().enabled_auth().is_some(), view.state().auth_revision()))
    })
    .await?;
    Ok(AuthStatusResponse { header, enabled, auth_revision })
}

/// Clients with a password continue without a token after the error that authentication is not enabled.
pub async fn authenticate(
    call: Call,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Status> {
    let (token, revision) = call.log_in(request.name, request.password).await?;
    Ok(AuthenticateResponse { header: call.header(revision), token })
}

async fn hashed(call: &Call, name: String, password: String) -> Result<NewPassword, Status> {
    Passwords::check_len(&password)?;
    // The leader checks again. This check keeps others from filling the queue.
    call.require_root().await?;
    let hash = call.auth.passwords.hash(call.caller.peer.address, password).await?;
    Ok(NewPassword { name, hash, ..NewPassword::default() })
}

fn decoded(name: String, hash: &str) -> Result<NewPassword, Status> {
    let hash = STANDARD.decode(hash);
    let (is_malformed, hash) = (hash.is_err(), hash.unwrap_or_default());
    let is_bcrypt = str::from_utf8(&hash).is_ok_and(|it| it.parse::<bcrypt::HashParts>().is_ok());
    // No password fits anything else, so the change would lock the user out.
    if !hash.is_empty() && !is_bcrypt {
        let why = "slotcask: hashedPassword must be a bcrypt hash such as $2a$10$..., in base64";
        return Err(Status::invalid_argument(why));
    }
    Ok(NewPassword { name, hash: hash.into(), is_malformed, no_password: false })
}

pub async fn add_user(call: Call, request: AuthUserAddRequest) -> Changed {
    let AuthUserAddRequest { name, password, options, hashed_password } = request;
    let new = if options.is_some_and(|options| options.no_password) {
        NewPassword { name, no_password: true, ..NewPassword::default() }
    } else if password.is_empty() && !hashed_password.is_empty() {
        // etcd ignores the hash here, and accepts the empty password instead.
        decoded(name, &hashed_password)?
    } else {
        hashed(&call, name, password).await?
    };
    change(call, AuthChange::AddUser(new)).await
}

pub async fn change_password(call: Call, request: AuthUserChangePasswordRequest) -> Changed {
    let AuthUserChangePasswordRequest { name, password, hashed_password } = request;
    let new = match password.is_empty() {
        true => decoded(name, &hashed_password)?,
        false => hashed(&call, name, password).await?,
    };
    change(call, AuthChange::ChangePassword(new)).await
}

pub async fn user(call: Call, request: AuthUserRequest) -> Result<AuthRolesResponse, Status> {
    let (header, user) = read(&call, move |view, access| {
        access.see_user(&request.name)?;
        Ok(view.user(&request.name)?.ok_or(AuthError::UserNotFound)?)
    })
    .await?;
    Ok(AuthRolesResponse { header, roles: user.roles })
}

pub async fn users(call: Call, _: Empty) -> Result<AuthUserListResponse, Status> {
    let list = read(&call, |view, access| access.root().and_then(|()| view.user_names()));
    list.await.map(|(header, users)| AuthUserListResponse { header, users })
}

pub async fn grant_permission(call: Call, request: AuthRoleGrantPermissionRequest) -> Changed {
    let known = [Permission::READ, Permission::WRITE, Permission::READ_WRITE];
    if request.perm.as_ref().is_some_and(|perm| !known.contains(&perm.perm_type)) {
        let why = "slotcask: permType must be READ, WRITE or READWRITE";
        return Err(Status::invalid_argument(why));
    }
    change(call, AuthChange::GrantPermission(request)).await
}

pub async fn role(call: Call, request: AuthRoleRequest) -> Result<AuthRoleGetResponse, Status> {
    let (header, role) = read(&call, move |view, access| {
        access.see_role(&request.role)?;
        Ok(view.role(&request.role)?.ok_or(AuthError::RoleNotFound)?)
    })
    .await?;
    Ok(AuthRoleGetResponse { header, perm: role.key_permission })
}

pub async fn roles(call: Call, _: Empty) -> Result<AuthRolesResponse, Status> {
    let list = read(&call, |view, access| access.root().and_then(|()| view.role_names()));
    list.await.map(|(header, roles)| AuthRolesResponse { header, roles })
}
