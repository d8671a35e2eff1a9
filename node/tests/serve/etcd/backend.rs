//! Restores of snapshots in the format of a real etcd.

use super::gateway::post;
use super::*;
use crate::common::{assert_fails, json, run, stderr_of};
use slotcask_bolt::sample::{self, Bucket};
use slotcask_etcd::wire::{Permission, Role, User};
use std::collections::BTreeMap;

/// The bcrypt hash of `word`, with the cost 4.
const HASH: &str = "$2b$04$8LrurSy5UYP8nadp0cpKBOrm5Mos94Ne7oQ46UGAeMcGzIN7Gs1Va";

fn position(revision: u8, suffix: &str) -> Vec<u8> {
    [&[0; 7][..], &[revision, b'_'], &[0; 8], suffix.as_bytes()].concat()
}

fn named(entries: impl IntoIterator<Item = (&'static str, Vec<u8>)>) -> Bucket {
    entries.into_iter().map(|(name, value)| (name.into(), value)).collect()
}

/// `a` was changed, `b` deleted and created again, and `c` deleted. A compaction has removed the delete at revision 9.
fn buckets() -> BTreeMap<&'static str, Bucket> {
    let put = |at: u8, key, create_revision, version, lease| {
        let (key, value, mod_revision) = (bytes(key), bytes(&at.to_string()), at.into());
        let kv = KeyValue { key, create_revision, mod_revision, version, value, lease };
        (position(at, ""), kv.encode_to_vec())
    };
    let delete = |at, key| {
        (position(at, "t"), KeyValue { key: bytes(key), ..KeyValue::default() }.encode_to_vec())
    };
    let puts =
        [put(2, "a", 2, 1, 0), put(3, "b", 3, 1, 0), put(4, "c", 4, 1, 0), put(5, "a", 2, 2, 0)];
    let later = [delete(6, "b"), delete(7, "c"), put(8, "b", 8, 1, 7)];
    let user = |name: &'static str, role: &str| {
        let (password, roles) = (bytes(HASH), vec![role.to_owned()]);
        (name, User { name: name.to_owned(), password, roles, ..User::default() }.encode_to_vec())
    };
    let key_permission = vec![Permission { key: bytes("a"), ..Permission::default() }];
    let reader = Role { name: "reader".to_owned(), key_permission }.encode_to_vec();
    BTreeMap::from([
        ("key", puts.into_iter().chain(later).collect()),
        (
            "meta",
            named([("finishedCompactRev", position(9, "")), ("storageVersion", "3.6.0".into())]),
        ),
        ("lease", [(vec![0, 0, 0, 0, 0, 0, 0, 7], vec![8, 7, 16, 120])].into()),
        ("auth", named([("authEnabled", vec![1]), ("authRevision", vec![0, 0, 0, 0, 0, 0, 0, 6])])),
        ("authUsers", named([user("root", "root"), user("ann", "reader")])),
        ("authRoles", named([("reader", reader)])),
    ])
}

#[tokio::test]
async fn keys_leases_and_users_are_restored() {
    let (place, plain) = (Place::new(), sample::file(4096, &buckets()));
    let [file, other, dir] =
        ["file", "other", "db-0"].map(|it| place.path(it).display().to_string());
    for (bytes, dir) in [(sample::with_checksum(&plain), &dir), (plain, &other)] {
        std::fs::write(&file, bytes).unwrap();
        let copied = json(&["etcd", "restore", &file, dir], 0);
        let figures = ["keys", "leases", "users", "roles", "source_revision"].map(|it| &copied[it]);
        assert_eq!(figures, [2, 1, 2, 1, 9]);
        run(&["etcd", "restore", &file, dir], 2);
    }
    let servers = Servers::start_in(place, 1, &[]);
    let address = &servers.addresses[0];
    crate::common::wait_for("the server", || {
        (monitoring::fetch(address, "/health").0 == 200).then_some(())
    });
    let call = async |name: &str, path: &str, body: &str| {
        let login = format!(r#"{{"name":"{name}","password":"word"}}"#);
        let (_, login) = post(address, "/v3/auth/authenticate", &[], &login).await;
        post(address, path, &[("authorization", login["token"].as_str().unwrap())], body).await
    };
    let all = r#"{"key":"AA==","range_end":"AA=="}"#;
    let expected = serde_json::json!([
        { "key": "YQ==", "create_revision": "2", "mod_revision": "5", "version": "2", "value": "NQ==" },
        { "key": "Yg==", "create_revision": "8", "mod_revision": "8", "version": "1", "value": "OA==", "lease": "7" },
    ]);
    assert_eq!(call("root", "/v3/kv/range", all).await.1["kvs"], expected);
    assert_eq!(call("root", "/v3/lease/timetolive", r#"{"ID":7}"#).await.1["grantedTTL"], "120");
    assert_eq!(call("ann", "/v3/kv/range", r#"{"key":"YQ=="}"#).await.0, 200);
    assert_eq!(call("ann", "/v3/kv/range", all).await.0, 403);
    assert_eq!(post(address, "/v3/kv/range", &[], all).await.0, 400);
    // Patroni begins its watch at the revision that it has read.
    let client = Client::connect(address).await.unwrap().log_in("root", "word").await.unwrap();
    let start_revision = range(&client, key("a")).await.header.unwrap().revision;
    let create = WatchCreateRequest { key: bytes("a"), start_revision, ..Default::default() };
    let mut watch = Watch::open(&client, create).await.unwrap();
    assert!(watch.next().await.created);
    put(&client, "a", "new", 0).await;
    assert_eq!(events(&watch.next().await).len(), 1);
    // Patroni asks this before it logs in.
    assert_eq!(post(address, "/v3/cluster/member/list", &[], "{}").await.0, 200);
}

#[test]
fn damaged_cut_and_foreign_files_leave_no_store() {
    let whole = sample::with_checksum(&sample::file(4096, &buckets()));
    let with = |name, bucket| {
        let mut buckets = buckets();
        buckets.insert(name, bucket);
        sample::file(4096, &buckets)
    };
    let mut flipped = whole.clone();
    flipped[10_000] ^= 1;
    let cases = [
        (flipped, 3, "SHA-256 does not match"),
        (whole[..3 * 4096].to_vec(), 3, "cut short"),
        (with("key", [(position(2, ""), vec![0xff])].into()), 3, "bucket key"),
        (with("authUsers", named([("root", vec![0xff])])), 3, "damaged"),
        (with("meta", named([("storageVersion", "3.7.0".into())])), 2, "after etcd 3.6"),
        (sample::file(4096, &[("logs", Bucket::new())].into()), 2, "not etcd's"),
        (Vec::new(), 2, "not a snapshot"),
    ];
    let place = Place::new();
    let (file, dir) = (place.file("file", ""), place.db());
    for (bytes, code, reason) in cases {
        std::fs::write(&file, bytes).unwrap();
        assert_fails(&mut slotcask(&["etcd", "restore", &file, &dir]), code, &[reason]);
        assert_eq!(place.path("").read_dir().unwrap().count(), 1);
    }
}

#[tokio::test]
async fn a_key_whose_lease_is_missing_stays_without_one() {
    let (place, mut buckets) = (Place::new(), buckets());
    buckets.retain(|name, _| ["key", "meta"].contains(name));
    let [file, dir] = ["file", "db-0"].map(|it| place.path(it).display().to_string());
    std::fs::write(&file, sample::file(4096, &buckets)).unwrap();
    let text = run(&["etcd", "restore", &file, &dir], 0);
    let servers = Servers::start_in(place, 1, &[]);
    assert_eq!(get(&servers.client(0).await, "b").await.map(|kv| kv.lease), Some(0));
    assert!(text.contains("warning: the file lacks the lease of 1 key"), "{text}");
}

#[test]
fn a_role_beyond_the_limits_is_named_and_can_be_left_out() {
    let (place, mut buckets) = (Place::new(), buckets());
    let key_permission = vec![Permission { key: bytes("a"), ..Permission::default() }; 1001];
    let role = Role { name: "wide".to_owned(), key_permission }.encode_to_vec();
    buckets.insert("authRoles", named([("wide", role)]));
    let (file, dir) = (place.file("file", ""), place.db());
    std::fs::write(&file, sample::file(4096, &buckets)).unwrap();
    let text = stderr_of(&mut slotcask(&["etcd", "restore", &file, &dir]));
    assert!(text.contains("role \"wide\"") && text.contains("--without-users"), "{text}");
    let copied = json(&["etcd", "restore", &file, &dir, "--without-users"], 0);
    assert_eq!(["keys", "leases", "users", "roles"].map(|it| &copied[it]), [2, 1, 0, 0]);
    assert_eq!(copied["auth_enabled"], false);
}

#[test]
fn the_empty_entries_of_bumped_revisions_are_no_keys() {
    let (place, mut buckets) = (Place::new(), buckets());
    buckets.get_mut("key").unwrap().extend([1, 200].map(|at| (position(at, ""), Vec::<u8>::new())));
    let (file, dir) = (place.file("file", ""), place.db());
    std::fs::write(&file, sample::file(4096, &buckets)).unwrap();
    let copied = json(&["etcd", "restore", &file, &dir], 0);
    assert_eq!(["keys", "source_revision"].map(|it| &copied[it]), [2, 200]);
}
