//! A cluster that is made from a backup gives out no revision again, nor does the copy of a member. A cluster that is made from an import skips none.

use super::*;
use crate::common::{run, serve, wait_for};

#[tokio::test]
async fn revisions_of_a_cluster_continue_above_those_that_its_backup_lacks() {
    let mut old = Servers::start(1, &[]);
    let path = |name: &str| old.place.path(name).display().to_string();
    let [store, backup, imported] = ["db-0", "backup", "imported"].map(path);
    let first = put(&old.client(0).await, "key", "kept", 0).await;
    run(&["etcd", "import", &old.addresses[0], &imported], 0);
    old.kill(0);
    run(&["backup", &store, &backup], 0);
    // The first reset opens the backup, and the second must still recognise it.
    run(&["cluster", "reset", &backup, &format!("{backup}-unused"), "127.0.0.1:1"], 0);
    old.restart(0);
    let lost = put(&old.client(0).await, "key", "lost", 0).await;
    for (source, is_import) in [(backup, false), (imported, true)] {
        let mut new = Servers::start(0, &[]);
        (new.addresses, new.redis) = (vec![address()], vec![address()]);
        new.members = vec![address(), address()];
        let dir = new.place.path("db-0").display().to_string();
        run(&["cluster", "reset", &source, &dir, &new.members[0]], 0);
        new.running.push(Some(new.spawn(0)));
        let client = new.client(0).await;
        assert_eq!(get(&client, "key").await.unwrap().value, "kept");
        let next = put(&client, "key", "new", 0).await;
        assert!(if is_import { next == first + 1 } else { next > lost }, "{source}: {next}");
    }
}

#[tokio::test]
async fn a_resharded_copy_of_a_member_takes_writes_and_repeats_no_revision() {
    let mut old = Servers::start(3, &[]);
    put(&old.client(2).await, "key", "kept", 0).await;
    // The member has applied the write once it reads it.
    assert!(get(&old.client(2).await, "key").await.is_some());
    old.kill(2);
    let client = old.client(0).await;
    let write = async || client.call::<_, PutResponse>(PUT, pair("key", "lost", 0)).await.ok();
    let lost = until("a write", write).await.header.unwrap().revision;
    old.running.clear();
    let left = old.place.at("left");
    run(&["cluster", "leave", &old.place.at("db-2"), &left], 0);
    for source in [&left, &old.place.at("db-2/data/store-0")] {
        let place = Place::new();
        run(&["reshard", source, &place.at("db-0"), "--shards", "8"], 0);
        let new = Servers::start_in(place, 1, &[]);
        let client = new.client(0).await;
        for number in 0..10 {
            assert!(put(&client, &number.to_string(), "", 0).await > lost, "{source}");
        }
    }
    // The library's function does not know the tables.
    let (env, spread) = (slotcask_io::Env::system(Default::default()), old.place.path("spread"));
    slotcask::tools::reshard(&env, left.as_ref(), &spread, 8).unwrap();
    let mut server = serve(spread.to_str().unwrap(), &["--etcd", "127.0.0.1:0"]);
    let mut server = Process::of(server.stderr(Stdio::piped()));
    assert!(!wait_for("the refusal", || server.0.try_wait().unwrap()).success());
    let error = std::io::read_to_string(server.0.stderr.take().unwrap()).unwrap();
    assert!(error.contains("slotcask reshard"), "{error}");
}

#[tokio::test]
async fn a_backup_from_before_the_first_key_repeats_no_revision() {
    let place = Place::new();
    let [store, backup] = ["db-0", "backup"].map(|name| place.path(name).display().to_string());
    run(&["create", &store, "--shards", "1"], 0);
    run(&["backup", &store, &backup], 0);
    let old = Servers::start_in(place, 1, &[]);
    let mut seen = put(&old.client(0).await, "key", "lost", 0).await;
    for is_cluster in [false, true] {
        let mut new = Servers::start(0, &[]);
        (new.addresses, new.redis) = (vec![address()], vec![address()]);
        let dir = new.place.path("db-0").display().to_string();
        run(&["restore", &backup, &dir], 0);
        if is_cluster {
            new.members = vec![address(), address()];
            let restored = format!("{dir}-restored");
            std::fs::rename(&dir, &restored).unwrap();
            run(&["cluster", "reset", &restored, &dir, &new.members[0]], 0);
        }
        new.running.push(Some(new.spawn(0)));
        let first = put(&new.client(0).await, "key", "new", 0).await;
        assert!(first > seen, "{first} after {seen}");
        // A restart is no restore.
        new.restart(0);
        seen = put(&new.client(0).await, "key", "newer", 0).await;
        assert_eq!(seen, first + 1);
    }
}
