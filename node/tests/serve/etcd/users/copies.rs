//! Imports, snapshots and backups keep users, roles and passwords.

use super::*;
use crate::common::{json, run};
use std::path::Path;

async fn verify(place: Place, token_of_source: &str, revision: u64) {
    let copy = Servers::start_in(place, 1, quick(1));
    let client = anonymous(&copy.addresses[0]).await;
    assert_eq!(read(&client, "app/key").await, ANONYMOUS);
    assert_eq!(read(&client.with_token(token_of_source).unwrap(), "app/key").await, INVALID);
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
        verify(place, &token, status.auth_revision).await;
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
    let restore = ["restore", file.to_str().unwrap()];
    for (source, dir) in [(&import[..], dir.clone()), (&restore, dir + "-restored")] {
        let copied = json(&[&["etcd"], source, &[&dir, "--without-users"]].concat(), 0);
        assert_eq!([&copied["keys"], &copied["users"]], [1, 0]);
    }
    status.auth_revision
}

#[tokio::test]
async fn copies_of_slotcask_have_its_users() {
    let mut source = Servers::start(1, quick(1));
    let revision = copy_from(&source.addresses[0]).await;
    let client = anonymous(&source.addresses[0]).await;
    let token = token(&client, "root", &password_of("root")).await.unwrap();
    source.kill(0);
    let place = Place::new();
    let [dir, backup] = ["db-0", "backup"].map(|it| source.place.path(it).display().to_string());
    run(&["backup", &dir, &backup], 0);
    run(&["restore", &backup, place.path("db-0").to_str().unwrap()], 0);
    verify(place, &token, revision).await;
}

#[tokio::test]
async fn no_copy_of_a_store_accepts_the_tokens_of_its_source() {
    let mut source = Servers::start(1, quick(1));
    let client = source.client(0).await;
    put(&client, "app/key", "value", 0).await;
    enable(&client).await;
    let token = token(&client, "root", &password_of("root")).await.unwrap();
    let root = client.with_token(&token).unwrap();
    let status: AuthStatusResponse = root.call(AUTH_STATUS, Empty {}).await.unwrap();
    source.kill(0);
    let dir = |place: &Place| place.path("db-0").display().to_string();
    let [served, restored, resharded, left] = [(); 4].map(|()| Place::new());
    let (backup, member) = (dir(&served), source.place.path("member").display().to_string());
    run(&["backup", &dir(&source.place), &backup], 0);
    run(&["restore", &backup, &dir(&restored)], 0);
    run(&["reshard", &backup, &dir(&resharded), "--shards", "1"], 0);
    run(&["cluster", "reset", &backup, &member, "127.0.0.1:1"], 0);
    run(&["cluster", "leave", &member, &dir(&left)], 0);
    for place in [restored, resharded, left, served] {
        verify(place, &token, status.auth_revision).await;
    }
}

/// The store cannot notice that its files were rolled back in place, and so keeps its secret.
#[tokio::test]
async fn a_token_from_a_later_revision_of_the_users_is_refused() {
    let mut servers = Servers::start(1, quick(1));
    let (dir, saved) = (servers.place.path("db-0"), servers.place.path("saved"));
    let copy = |from: &Path, to: &Path| {
        let mut cp = std::process::Command::new("cp");
        assert!(cp.arg("-R").arg(from.join(".")).arg(to).status().unwrap().success());
    };
    let client = servers.client(0).await;
    enable(&client).await;
    let earlier = token(&client, "root", &password_of("root")).await.unwrap();
    servers.kill(0);
    copy(&dir, &saved);
    servers.restart(0);
    let client = anonymous(&servers.addresses[0]).await;
    let role = AuthRoleAddRequest { name: "later".into() };
    change(&logged_in(&client, "root").await, ADD_ROLE, role).await;
    let later = token(&client, "root", &password_of("root")).await.unwrap();
    servers.kill(0);
    for entry in dir.read_dir().unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            std::fs::remove_dir_all(entry.path()).unwrap();
        }
    }
    copy(&saved, &dir);
    servers.restart(0);
    let client = anonymous(&servers.addresses[0]).await;
    let [earlier, later] = [earlier, later].map(|token| client.with_token(&token).unwrap());
    assert_eq!([read(&later, "key").await, write(&later, "key").await], [INVALID; 2]);
    assert_eq!(write(&earlier, "key").await, "");
}

/// Runs only with `SLOTCASK_TEST_ETCD=PATH`.
#[tokio::test]
async fn copies_of_etcd_have_its_users() {
    let Ok(binary) = std::env::var("SLOTCASK_TEST_ETCD") else { return };
    let (place, address) = (Place::new(), address());
    let _etcd = crate::etcd::versus::real_etcd(&binary, &place, &address);
    copy_from(&address).await;
}
