//! Users, roles and permissions.

mod callers;
mod certificates;
mod copies;
mod lagging;
mod methods;
mod sequences;
mod streams;
mod tokens;
mod versus;

use super::*;
use callers::{Caller, error_of};
use serde_json::Value;
use slotcask_etcd::wire::*;

const ENABLE: &str = "/etcdserverpb.Auth/AuthEnable";
const DISABLE: &str = "/etcdserverpb.Auth/AuthDisable";
const AUTH_STATUS: &str = "/etcdserverpb.Auth/AuthStatus";
const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";
const ADD_USER: &str = "/etcdserverpb.Auth/UserAdd";
const GET_USER: &str = "/etcdserverpb.Auth/UserGet";
const LIST_USERS: &str = "/etcdserverpb.Auth/UserList";
const DELETE_USER: &str = "/etcdserverpb.Auth/UserDelete";
const CHANGE_PASSWORD: &str = "/etcdserverpb.Auth/UserChangePassword";
const GRANT_ROLE: &str = "/etcdserverpb.Auth/UserGrantRole";
const REVOKE_ROLE: &str = "/etcdserverpb.Auth/UserRevokeRole";
const ADD_ROLE: &str = "/etcdserverpb.Auth/RoleAdd";
const GET_ROLE: &str = "/etcdserverpb.Auth/RoleGet";
const LIST_ROLES: &str = "/etcdserverpb.Auth/RoleList";
const DELETE_ROLE: &str = "/etcdserverpb.Auth/RoleDelete";
const GRANT_PERMISSION: &str = "/etcdserverpb.Auth/RoleGrantPermission";
const REVOKE_PERMISSION: &str = "/etcdserverpb.Auth/RoleRevokePermission";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const LEASES: &str = "/etcdserverpb.Lease/LeaseLeases";
const ALARM: &str = "/etcdserverpb.Maintenance/Alarm";
const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
const UNLOCK: &str = "/v3lockpb.Lock/Unlock";
const LEADER: &str = "/v3electionpb.Election/Leader";
const OBSERVE: &str = "/v3electionpb.Election/Observe";

const DENIED: &str = "etcdserver: permission denied";
const ANONYMOUS: &str = "etcdserver: user name is empty";
const INVALID: &str = "etcdserver: invalid auth token";
const LOGIN_FAILED: &str = "etcdserver: authentication failed, invalid user ID or password";

/// Options for quick logins, and for a cluster that keeps its leader on a busy machine.
fn quick(members: usize) -> &'static [&'static str] {
    &["--etcd-bcrypt-cost", "4", "--cluster-heartbeat", "500ms"][..if members > 1 { 4 } else { 2 }]
}

/// The hash that etcd 3.5.16 has stored for the password [`HASHED`], in base64.
const HASH: &str =
    "JDJhJDA0JEJWMTZOTkh1empNU25YbjZHc3BXa3VUN2lBNEhpOFA0bGJHMi9Pckdub0VXSkV6STM5czlL";
const HASHED: &str = "hashed by etcd";

fn password_of(user: &str) -> String {
    format!("password of {user}")
}

async fn change<A: Message + Default + 'static>(client: &Client, path: &'static str, request: A) {
    client.call::<_, HeaderResponse>(path, request).await.unwrap();
}

fn new_user(name: &str) -> AuthUserAddRequest {
    AuthUserAddRequest { name: name.into(), password: password_of(name), ..Default::default() }
}

fn role_for(user: &str, role: &str) -> AuthUserGrantRoleRequest {
    AuthUserGrantRoleRequest { user: user.into(), role: role.into() }
}

/// Lets the role `app` read and write the keys below `NAME/`.
fn below(name: &str) -> AuthRoleGrantPermissionRequest {
    let (key, range_end) = (bytes(&format!("{name}/")), bytes(&format!("{name}0")));
    let perm = Some(Permission { perm_type: Permission::READ_WRITE, key, range_end });
    AuthRoleGrantPermissionRequest { name: "app".into(), perm }
}

/// Adds `root`, and `ann` with the role `app` for the keys below `app/`. Enables authentication.
async fn enable(client: &Client) {
    // A member refuses the first user until it has heard from the others.
    until("all members", async || client.call::<_, Empty>(ADD_USER, new_user("root")).await.ok())
        .await;
    change(client, GRANT_ROLE, role_for("root", "root")).await;
    change(client, ADD_USER, new_user("ann")).await;
    change(client, ADD_ROLE, AuthRoleAddRequest { name: "app".into() }).await;
    change(client, GRANT_PERMISSION, below("app")).await;
    change(client, GRANT_ROLE, role_for("ann", "app")).await;
    change(client, ENABLE, Empty {}).await;
}

/// Connects as soon as the server has a leader, even if it refuses anonymous reads.
async fn anonymous(address: &str) -> Client {
    until("a server", async || {
        let client = Client::connect(address).await.ok()?;
        matches!(&*read(&client, "any").await, "" | ANONYMOUS).then_some(client)
    })
    .await
}

async fn token(client: &Client, user: &str, password: &str) -> Result<String, String> {
    let request = AuthenticateRequest { name: user.into(), password: password.into() };
    let answer = client.call::<_, AuthenticateResponse>(AUTHENTICATE, request).await;
    answer.map(|it| it.token).map_err(|error| error.message().to_owned())
}

async fn logged_in(client: &Client, user: &str) -> Client {
    client.log_in(user, &password_of(user)).await.unwrap()
}

/// Returns the error of a linearizable read, or the empty text.
async fn read(client: &Client, name: &str) -> String {
    let result = client.call::<_, RangeResponse>(RANGE, key(name)).await;
    result.err().map(|error| error.message().to_owned()).unwrap_or_default()
}

/// Returns the error of a put, or the empty text.
async fn write(client: &Client, name: &str) -> String {
    let result = client.call::<_, PutResponse>(PUT, pair(name, "value", 0)).await;
    result.err().map(|error| error.message().to_owned()).unwrap_or_default()
}

fn watch_of(key: Bytes, range_end: Bytes) -> WatchRequest {
    let create = WatchCreateRequest { key, range_end, ..Default::default() };
    WatchRequest { action: Some(WatchAction::Create(create)) }
}
