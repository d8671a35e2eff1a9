//! Each method in the server's table refuses callers without a token, with a false one, and without permission.

use super::*;

/// What a request needs.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Need {
    Nothing,
    Login,
    Permission,
}

/// The lease of the key `secret/key`.
const LEASE: i64 = 7;

/// Operations that `ann` may not run. She may read `read/`, and write `write/`.
fn forbidden() -> Vec<Op> {
    let delete = |key: &str, end: &str, prev_kv| {
        Op::Delete(DeleteRangeRequest { key: bytes(key), range_end: bytes(end), prev_kv })
    };
    vec![
        Op::Range(key("secret/key")),
        Op::Range(key("write/key")),
        Op::Range(RangeRequest { range_end: bytes("\0"), count_only: true, ..key("app/") }),
        Op::Range(RangeRequest { serializable: true, ..key("secret/key") }),
        Op::Put(pair("secret/key", "", 0)),
        Op::Put(pair("read/key", "", 0)),
        Op::Put(pair("app/key", "", LEASE)),
        Op::Put(PutRequest { prev_kv: true, ..pair("write/key", "", 0) }),
        delete("read/key", "", false),
        delete("app/", "app1", false),
        delete("write/key", "", true),
    ]
}

/// Each forbidden operation in either branch, also nested, and forbidden comparisons.
fn transactions() -> Vec<TxnRequest> {
    let with = |op: Op| {
        let success = TxnRequest { success: vec![op.clone().into()], ..Default::default() };
        [success, TxnRequest { failure: vec![op.into()], ..Default::default() }]
    };
    let compare = |(key, end)| TxnRequest {
        compare: vec![Compare { key: bytes(key), range_end: bytes(end), ..Default::default() }],
        ..Default::default()
    };
    let compares = [("write/key", ""), ("app/", "\0")].map(compare);
    let flat: Vec<_> = forbidden().into_iter().flat_map(with).chain(compares).collect();
    flat.iter().cloned().map(Op::Txn).flat_map(with).chain(flat.clone()).collect()
}

/// Sends the requests that stand for a method. Returns what each needs, and its response.
pub async fn try_method(caller: &Caller<'_>, path: &'static str) -> Vec<(Need, Value)> {
    let mut tried = Vec::new();
    macro_rules! needs {
        ($need:ident, $request:expr) => {
            needs!($need, $request, HeaderResponse)
        };
        ($need:ident, $request:expr, $response:ty) => {
            tried.push((Need::$need, caller.call::<_, $response>(path, $request).await))
        };
    }
    let (name, role, secret) = ("root".to_owned(), "other".to_owned(), bytes("secret"));
    let leader =
        Some(LeaderKey { name: secret.clone(), key: bytes("secret/key"), rev: 2, lease: 0 });
    match path.rsplit_once('.').unwrap().1 {
        "Health/Check" | "Health/Watch" => needs!(Nothing, Empty {}, Empty),
        "Auth/Authenticate" => {
            needs!(Nothing, AuthenticateRequest { name, password: password_of("root") });
        }
        "KV/Range" | "KV/Put" | "KV/DeleteRange" => {
            for op in forbidden() {
                match (op, path) {
                    (Op::Range(range), RANGE) => needs!(Permission, range),
                    (Op::Put(put), PUT) => needs!(Permission, put),
                    (Op::Delete(delete), DELETE) => needs!(Permission, delete),
                    _ => {}
                }
            }
        }
        "KV/Txn" => {
            for txn in transactions() {
                needs!(Permission, txn);
            }
        }
        "KV/Compact" => needs!(Permission, CompactionRequest { revision: 2, physical: false }),
        "Watch/Watch" => {
            for (key, end) in [("secret/key", ""), ("", ""), ("app/", "\0"), ("write/", "write0")] {
                needs!(Permission, watch_of(bytes(key), bytes(end)), WatchResponse);
            }
        }
        "Lease/LeaseGrant" => needs!(Login, LeaseGrantRequest { id: 0, ttl: 600 }),
        "Lease/LeaseRevoke" | "Lease/LeaseKeepAlive" => needs!(Permission, LeaseId { id: LEASE }),
        "Lease/LeaseTimeToLive" => {
            needs!(Login, LeaseTimeToLiveRequest { id: LEASE, keys: false });
            needs!(Permission, LeaseTimeToLiveRequest { id: LEASE, keys: true });
        }
        "Maintenance/Status" => needs!(Login, Empty {}),
        // Patroni lists the members before it logs in.
        "Cluster/MemberList" => needs!(Nothing, Empty {}),
        "Maintenance/Alarm" => {
            needs!(Login, AlarmRequest::default());
            for action in [AlarmRequest::ACTIVATE, AlarmRequest::DEACTIVATE] {
                needs!(
                    Permission,
                    AlarmRequest { action, member_id: 7, alarm: AlarmMember::CORRUPT }
                );
            }
        }
        "Lease/LeaseLeases"
        | "Maintenance/Defragment"
        | "Maintenance/Hash"
        | "Maintenance/HashKV"
        | "Maintenance/Snapshot"
        | "Maintenance/MoveLeader"
        | "Cluster/MemberAdd"
        | "Cluster/MemberRemove"
        | "Cluster/MemberPromote"
        | "Cluster/MemberUpdate"
        | "Auth/AuthEnable"
        | "Auth/AuthDisable"
        | "Auth/AuthStatus"
        | "Auth/UserList"
        | "Auth/RoleList" => needs!(Permission, Empty {}),
        "Lock/Lock" | "Election/Campaign" => {
            for (name, lease) in [("secret", 0), ("read", 0), ("app", LEASE)] {
                needs!(
                    Permission,
                    CampaignRequest { name: bytes(name), lease, value: Bytes::new() }
                );
            }
        }
        "Lock/Unlock" => needs!(Permission, UnlockRequest { key: bytes("secret/key") }),
        "Election/Proclaim" | "Election/Resign" => {
            needs!(Permission, ProclaimRequest { leader, value: Bytes::new() });
        }
        "Election/Leader" | "Election/Observe" => {
            needs!(Permission, LeaderRequest { name: secret })
        }
        "Auth/UserAdd" => {
            needs!(Permission, new_user("new"));
            let options = Some(UserAddOptions { no_password: true });
            needs!(Permission, AuthUserAddRequest { options, ..new_user("new") });
        }
        "Auth/UserGet" | "Auth/UserDelete" => needs!(Permission, AuthUserRequest { name }),
        "Auth/UserChangePassword" => {
            for (name, password, hash) in [("ann", "new", ""), ("root", "", HASH)] {
                let (name, password, hashed_password) = (name.into(), password.into(), hash.into());
                needs!(
                    Permission,
                    AuthUserChangePasswordRequest { name, password, hashed_password }
                );
            }
        }
        "Auth/UserGrantRole" => needs!(Permission, role_for("ann", "root")),
        "Auth/UserRevokeRole" => needs!(Permission, AuthUserRevokeRoleRequest { name, role }),
        "Auth/RoleAdd" => needs!(Permission, AuthRoleAddRequest { name }),
        "Auth/RoleGet" | "Auth/RoleDelete" => needs!(Permission, AuthRoleRequest { role }),
        "Auth/RoleGrantPermission" => needs!(Permission, below("secret")),
        "Auth/RoleRevokePermission" => {
            needs!(Permission, AuthRoleRevokePermissionRequest { role, ..Default::default() });
        }
        _ => panic!("decide who may call {path}, and add it here"),
    }
    assert!(!tried.is_empty(), "{path}");
    tried
}

/// Tries each method, and returns the number of refusals. Each must have the reason `expected`.
async fn count_refusals(caller: Caller<'_>, expected: &str) -> usize {
    let (is_json, mut refusals) = (caller.is_json, 0);
    for (path, _) in slotcask_etcd::methods().filter(|it| !is_json || !it.1.is_empty()) {
        for (at, (need, response)) in try_method(&caller, path).await.iter().enumerate() {
            let is_refused =
                *need == Need::Permission || *need == Need::Login && expected != DENIED;
            // Some methods put other words before the reason.
            let reason = error_of(response).and_then(|error| error.rsplit(": ").next());
            let expected = expected.rsplit(": ").next().filter(|_| is_refused);
            assert_eq!(reason, expected, "{path}, request {at}, JSON: {is_json}: {response}");
            refusals += usize::from(is_refused);
        }
    }
    refusals
}

async fn try_all(members: usize) {
    // On a busy machine, this test outlasts a token with the default life.
    let options = [quick(members), &["--etcd-auth-token-ttl", "1h"]].concat();
    let servers = Servers::start(members, &options);
    let first = servers.client(0).await;
    change(&first, GRANT, LeaseGrantRequest { id: LEASE, ttl: 3600 }).await;
    put(&first, "secret/key", "value", LEASE).await;
    enable(&first).await;
    let root = logged_in(&first, "root").await;
    change(&root, ADD_ROLE, AuthRoleAddRequest { name: "other".into() }).await;
    for (name, perm_type) in [("read", Permission::READ), ("write", Permission::WRITE)] {
        let perm = below(name).perm.map(|perm| Permission { perm_type, ..perm });
        change(&root, GRANT_PERMISSION, AuthRoleGrantPermissionRequest { perm, ..below(name) })
            .await;
    }
    let ann = token(&first, "ann", &password_of("ann")).await.unwrap();
    // Ann's signature, under root's name.
    let forged = format!("{}726f6f74", ann.strip_suffix("616e6e").unwrap());
    let state = async || root.call::<_, AuthStatusResponse>(AUTH_STATUS, Empty {}).await.unwrap();
    let (before, mut refusals) = (state().await, 0);
    // Callers run at once, because each request to a member waits for a round trip to the others.
    let try_tokens = async |anonymous: Caller<'_>| {
        let counts = tokio::join!(
            count_refusals(anonymous, ANONYMOUS),
            count_refusals(Caller { token: Some(&forged), ..anonymous }, INVALID),
            count_refusals(Caller { token: Some(&ann), ..anonymous }, DENIED),
        );
        counts.0 + counts.1 + counts.2
    };
    for address in &servers.addresses {
        let client = &anonymous(address).await;
        let caller = |is_json| Caller { address, client, token: None, is_json };
        let counts = tokio::join!(try_tokens(caller(false)), try_tokens(caller(true)));
        refusals += counts.0 + counts.1;
    }
    let revisions =
        |it: AuthStatusResponse| (it.header.unwrap().revision, it.auth_revision, it.enabled);
    assert_eq!(revisions(state().await), revisions(before));
    let ann = first.with_token(&ann).unwrap();
    assert_eq!([write(&ann, "write/key").await, read(&ann, "read/key").await], ["", ""]);
    println!("{} methods, {refusals} refusals", slotcask_etcd::methods().count());
}

#[tokio::test]
async fn a_single_server_refuses_each_method() {
    try_all(1).await;
}

#[tokio::test]
async fn each_member_refuses_each_method() {
    try_all(3).await;
}
