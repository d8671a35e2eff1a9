//! Logins, and the life of their tokens.

use super::*;
use std::io::{Read, Write};

#[tokio::test]
async fn a_token_outlives_its_member_and_a_restart_but_not_its_password() {
    let mut servers = Servers::start(3, quick(1));
    let (leader, mut clients) = (servers.leader().await, Vec::new());
    let first = servers.client(leader).await;
    enable(&first).await;
    let root = token(&first, "root", &password_of("root")).await.unwrap();
    let ann = token(&first, "ann", &password_of("ann")).await.unwrap();
    servers.kill(leader);
    let other = anonymous(&servers.addresses[(leader + 1) % 3]).await;
    let written = async || Some(write(&other.with_token(&ann).unwrap(), "app/key").await);
    until("a write", async || written().await.filter(String::is_empty)).await;
    (0..3).for_each(|at| servers.kill(at));
    (0..3).for_each(|at| servers.restart(at));
    for address in &servers.addresses {
        clients.push(anonymous(address).await);
    }
    // The errors of a read and a write on each member.
    let errors = async |token: &str| {
        let mut errors = Vec::new();
        for client in clients.iter().map(|client| client.with_token(token).unwrap()) {
            errors.extend([read(&client, "app/key").await, write(&client, "app/key").await]);
        }
        errors
    };
    assert_eq!(errors(&ann).await, [""; 6]);

    let (client, root_client) = (&clients[0], clients[0].with_token(&root).unwrap());
    let (name, hashed_password) = ("ann".into(), HASH.into());
    let new = AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
    change(&root_client, CHANGE_PASSWORD, new).await;
    assert_eq!(errors(&ann).await, [INVALID; 6]);
    let ann = token(client, "ann", HASHED).await.unwrap();
    assert_eq!(errors(&ann).await, [""; 6]);

    // A new user of the same name does not inherit the token.
    change(&root_client, DELETE_USER, AuthUserRequest { name: "ann".into() }).await;
    let (password, hashed_password) = (String::new(), HASH.into());
    change(
        &root_client,
        ADD_USER,
        AuthUserAddRequest { password, hashed_password, ..new_user("ann") },
    )
    .await;
    assert_eq!(errors(&ann).await, [INVALID; 6]);
    assert_eq!(errors(&token(client, "ann", HASHED).await.unwrap()).await, [DENIED; 6]);

    change(&root_client, DISABLE, Empty {}).await;
    assert_eq!(errors(&ann).await, [""; 6]);
    change(client, ENABLE, Empty {}).await;
    assert_eq!(errors(&root).await, [INVALID; 6]);
}

#[tokio::test]
async fn an_unused_token_expires_and_its_watch_continues() {
    let servers = Servers::start(1, &[quick(1), &["--etcd-auth-token-ttl", "1"]].concat());
    let client = servers.client(0).await;
    enable(&client).await;
    let create = WatchCreateRequest { key: bytes("app/key"), ..Default::default() };
    let (ann, mut watch) = until("a watch within the time to live", async || {
        let ann = logged_in(&client, "ann").await;
        let mut watch = Watch::open(&ann, create.clone()).await.unwrap();
        (!watch.next().await.canceled).then_some((ann, watch))
    })
    .await;
    until("the expiry", async || {
        // Each use extends the token's life, so the polls must be further apart than its time to live.
        tokio::time::sleep(Duration::from_millis(1100)).await;
        (read(&ann, "app/key").await == INVALID).then_some(())
    })
    .await;
    until("a write", async || {
        assert!(ann.log_in_again().await.unwrap());
        write(&ann, "app/key").await.is_empty().then_some(())
    })
    .await;
    assert_eq!(watch.next().await.events.len(), 1);
}

#[tokio::test]
async fn failed_logins_are_logged_and_no_secret_is() {
    let (place, address) = (Place::new(), address());
    let start = |options: &[&str]| {
        let mut command = slotcask(&["serve", &place.db(), "--listen", "none", "--etcd", &address]);
        let log = std::fs::File::options().append(true).create(true).open(place.path("log"));
        Process::of(
            command
                .args(["--log-filter", "trace"])
                .args(quick(1))
                .args(options)
                .stderr(log.unwrap()),
        )
    };
    let server = start(&[]);
    let client = anonymous(&address).await;
    enable(&client).await;
    let old = token(&client, "root", &password_of("root")).await.unwrap();
    let (long, unknown) = ("password of ".repeat(100_000), password_of("nobody"));
    let failed =
        tokio::join!(token(&client, "ann", &long), token(&client, &unknown, "password of it"));
    assert_eq!([failed.0.unwrap_err(), failed.1.unwrap_err()], [LOGIN_FAILED; 2]);
    let (mut stream, mut metrics) =
        (std::net::TcpStream::connect(&address).unwrap(), String::new());
    write!(stream, "GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut metrics).unwrap();
    assert!(metrics.contains("\nslotcask_etcd_failed_logins_total 2\n"), "{metrics}");
    assert!(metrics.contains("\nslotcask_etcd_auth_enabled 1\n"));

    // The way back from a lost password.
    drop(server);
    let file = place.file("password", "password of the operator\n");
    let _server = start(&["--etcd-reset-root-password-file", &file]);
    let client = anonymous(&address).await;
    let root = client.with_token(&old).unwrap();
    until("the new password", async || (read(&root, "key").await == INVALID).then_some(())).await;
    let new = token(&client, "root", "password of the operator").await.unwrap();
    assert_eq!(write(&client.with_token(&new).unwrap(), "key").await, "");

    let log = std::fs::read_to_string(place.path("log")).unwrap();
    let failures: Vec<_> =
        log.lines().filter(|line| line.contains("login to etcd's API has failed")).collect();
    assert_eq!(failures.len(), 2, "{log}");
    assert!(failures.iter().all(|line| line.contains("client=127.")), "{failures:?}");
    assert_eq!(failures.iter().filter(|line| line.contains("\"ann\"")).count(), 1);
    for secret in ["password of ", "$2a$", &old[..32], &new[..32]] {
        let leaks = |line: &&str| line.contains(secret);
        assert_eq!(log.lines().chain(metrics.lines()).find(leaks), None);
    }
}

/// The clients are pipes within this process, for which the test states an address.
#[tokio::test]
async fn other_machines_are_refused_until_authentication_is_enabled() {
    let place = Place::new();
    let store = slotcask::Store::open(place.db()).unwrap();
    let mut options = slotcask_etcd::EtcdOptions::new("http://localhost:2379");
    (options.auth.is_required, options.auth.bcrypt_cost) = (true, 4);
    let etcd = slotcask_etcd::Etcd::single(&store, options).unwrap();
    let from = async |address: &str| {
        let ((near, far), mut peer) = (tokio::io::duplex(1 << 16), slotcask_etcd::Peer::default());
        peer.address = Some(address.parse().unwrap());
        let etcd = etcd.clone();
        tokio::spawn(async move { etcd.serve_peer(far, peer).await });
        Client::over(near, "http://localhost").await.unwrap()
    };
    let (local, remote) = (from("[::ffff:127.0.0.1]:1").await, from("192.0.2.1:1").await);
    let are_all_refused = async || {
        let caller = Caller { address: "", client: &remote, token: None, is_json: false };
        for (path, _) in slotcask_etcd::methods().filter(|it| it.0 != AUTHENTICATE) {
            for (need, response) in methods::try_method(&caller, path).await {
                let is_refused =
                    error_of(&response).is_some_and(|it| it.contains("--etcd-require-auth"));
                let is_guarded = need != methods::Need::Nothing || path.ends_with("/MemberList");
                assert_eq!(is_refused, is_guarded, "{path}: {response}");
            }
        }
    };
    are_all_refused().await;
    enable(&local).await;
    let root = logged_in(&remote, "root").await;
    assert_eq!([write(&root, "key").await, write(&remote, "key").await], ["", ANONYMOUS]);
    let create = WatchCreateRequest { key: bytes("key"), ..Default::default() };
    let mut watch = Watch::open(&root, create.clone()).await.unwrap();
    assert!(!watch.next().await.canceled);
    let lease = LeaseId { id: grant(&root, 600).await };
    let renewed = root.stream::<_, LeaseResponse>(KEEP_ALIVE, lease.clone()).await;
    let (renewals, mut renewed) = renewed.unwrap();
    renewed.message().await.unwrap();
    put(&root, "job/1", "first", 0).await;
    let observed =
        root.responses::<_, LeaderResponse>(OBSERVE, LeaderRequest { name: bytes("job") });
    let mut observed = observed.await.unwrap();
    observed.message().await.unwrap();
    change(&root, DISABLE, Empty {}).await;
    // Open streams get nothing more either.
    put(&local, "key", "hidden", 0).await;
    put(&local, "job/1", "hidden", 0).await;
    watch.send(WatchAction::Create(create));
    renewals.send(lease).unwrap();
    for reason in [
        watch.next().await.cancel_reason,
        watch.next().await.cancel_reason,
        renewed.message().await.unwrap_err().message().to_owned(),
        observed.message().await.unwrap_err().message().to_owned(),
    ] {
        assert!(reason.contains("--etcd-require-auth"), "{reason}");
    }
    are_all_refused().await;
    etcd.stop();
}

#[tokio::test]
async fn a_hash_or_permission_that_cannot_work_is_refused() {
    let servers = Servers::start(1, quick(1));
    let client = servers.client(0).await;
    enable(&client).await;
    let root = logged_in(&client, "root").await;
    // The word `secret` in base64.
    let (name, hashed_password) = ("root".into(), "c2VjcmV0".into());
    let new = AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
    let refusal = root.call::<_, Empty>(CHANGE_PASSWORD, new).await.unwrap_err();
    assert!(refusal.message().contains("must be a bcrypt hash"), "{refusal}");
    token(&client, "root", &password_of("root")).await.unwrap();

    let perm = below("app").perm.map(|perm| Permission { perm_type: 7, ..perm });
    let grant = AuthRoleGrantPermissionRequest { perm, ..below("app") };
    let refusal = root.call::<_, Empty>(GRANT_PERMISSION, grant).await.unwrap_err();
    assert!(refusal.message().contains("permType must be"), "{refusal}");
    put(&logged_in(&client, "ann").await, "app/key", "value", 0).await;
}
