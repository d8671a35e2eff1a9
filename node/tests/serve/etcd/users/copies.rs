//! Imports, snapshots and backups keep users, roles and passwords.

use super::*;
use crate::common::{json, run};

async fn verify(place: Place, token_of_source: Option<&str>, revision: u64) {
    let copy = Servers::start_in(place, 1, quick(1));
    let client = anonymous(&copy.addresses[0]).await;
    assert_eq!(read(&client, "app/key").await, ANONYMOUS);
    if let Some(token) = token_of_source {
        assert_eq!(read(&client.with_token(token).unwrap(), "app/key").await, INVALID);
    }
    let (ann, root) = (logged_in(&client, "ann").await, logged_in(&client, "root").await);
    assert_eq!(get(&ann, "app/key").await.unwrap().value, "value");
    assert_eq!([write(&ann, "app/new").await, write(&ann, "other").await], ["", DENIED]);
    let status: AuthStatusResponse = root.call(AUTH_STATUS, Empty {}).await.unwrap();
    assert_eq!((status.enabled, status.auth_revision), (true, revision));
}

/// Imports from a server, and restores its snapshot. Returns the revision of its users.
async fn copy_from(address: &str) -> u64 {
    let (client, files) = (connect(address).await, Place::new());
    put(&client, "app/key", "value", 0).await;
    enable(&client).await;
    let token = token(&client, "root", &password_of("root")).await.unwrap();
    let root = client.with_token(&token).unwrap();
    let status: AuthStatusResponse = root.call(AUTH_STATUS, Empty {}).await.unwrap();
    let (mut parts, mut snapshot) = (root.responses(SNAPSHOT, Empty {}).await.unwrap(), Vec::new());
    while let Some(SnapshotResponse { blob, .. }) = parts.message().await.unwrap() {
        snapshot.extend(blob);
    }
    let (file, password) = (files.path("snapshot"), files.file("password", &password_of("root")));
    std::fs::write(&file, snapshot).unwrap();
    let import = ["import", address, "--user", "root", "--password-file", &password];
    for source in [&import[..], &["restore", file.to_str().unwrap()]] {
        let place = Place::new();
        let dir = place.path("db-0").display().to_string();
        let copied = json(&[&["etcd"], source, &[&dir]].concat(), 0);
        assert_eq!([&copied["keys"], &copied["users"], &copied["roles"]], [1, 2, 1]);
        verify(place, Some(&token), status.auth_revision).await;
    }
    let (dir, ann) = (files.db(), files.file("ann", &password_of("ann")));
    for login in [
        &[][..],
        &["--user", "root"],
        &["--user", "root", "--password-file", &ann],
        &["--user", "ann", "--password-file", &ann],
    ] {
        run(&[&["etcd", "import", address, &dir], login].concat(), 2);
        assert!(!std::path::Path::new(&dir).exists());
    }
    let copied = json(&[&["etcd"], &import[..], &[&dir, "--without-users"]].concat(), 0);
    assert_eq!([&copied["keys"], &copied["users"]], [1, 0]);
    status.auth_revision
}

#[tokio::test]
async fn copies_of_slotcask_have_its_users() {
    let mut source = Servers::start(1, quick(1));
    let revision = copy_from(&source.addresses[0]).await;
    source.kill(0);
    let place = Place::new();
    let [dir, backup] = ["db-0", "backup"].map(|it| source.place.path(it).display().to_string());
    run(&["backup", &dir, &backup], 0);
    run(&["restore", &backup, place.path("db-0").to_str().unwrap()], 0);
    verify(place, None, revision).await;
}

/// Runs only with `SLOTCASK_TEST_ETCD=PATH`.
#[tokio::test]
async fn copies_of_etcd_have_its_users() {
    let Ok(binary) = std::env::var("SLOTCASK_TEST_ETCD") else { return };
    let (place, address) = (Place::new(), address());
    let _etcd = crate::etcd::versus::real_etcd(&binary, &place, &address);
    copy_from(&address).await;
}
