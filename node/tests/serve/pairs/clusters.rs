//! Clusters whose founder has a store with other features.

use super::refusals::refused;
use super::site::{Site, TABLES, add_users, assert_users, await_base};
use crate::addresses::free_address;
use crate::common::{PATIENCE, Place, create_keys, json, run, stop};
use slotcask::{CaskOptions, Options, TableOptions};
use slotcask_raft::Cluster;
use slotcask_raft::as_store::{ClusterOptions, Secret};

const SECRET: &str = "a secret that members share";

#[test]
fn tables_and_users_pass_through_a_cluster_into_its_backup_and_archive() {
    let tables = &TABLES[..3];
    let site = Site::new(tables);
    let [db, archive, backups] = ["db", "archive", "backups"].map(|name| site.path(name));
    let (address, secret) = (free_address().to_string(), site.place.file("secret", SECRET));
    let member = ["--cluster", &address, "--cluster-secret-file", &secret];
    let options = [member, ["--archive", &archive, "--backups", &backups]].concat();
    let (server, etcd) = site.serve("db", &options);
    await_base(&server);
    add_users(&server, &etcd);
    assert_users(&server, &etcd);
    assert!(server.client().ask("CONFIG SET maxmemory 1").ends_with("a cluster evicts no keys"));
    site.run(&["backup", &server.address.to_string(), "monday"]);
    let (inner, stale) = (site.path("db/data/store-0"), site.path("stale"));
    let error = json(&["backup", &inner, &stale, "--key-file", &site.key, "--wait", "0"], 5);
    assert!(
        error["error"]["help"].as_str().unwrap().contains("lacks its newest writes"),
        "{error}"
    );
    stop(server);

    refused(&["check", &db, "--key-file", &site.key], "belongs to a member of a cluster");
    site.run(&["check", &site.path("db/data/store-0")]);
    site.run(&["cluster", "leave", &db, &site.path("left")]);
    site.run(&["restore", &archive, &site.path("restored")]);
    for name in ["left", "restored", "backups/monday"] {
        let dir = site.path(name);
        let stat = json(&["stat", &dir, "--key-file", &site.key], 0);
        assert_eq!(stat["shards"].as_array().unwrap().len(), 1, "{stat}");
        tables.iter().for_each(|(table, _)| site.assert_table(&dir, table));
        let (server, etcd) = site.serve(name, &[]);
        assert_users(&server, &etcd);
    }
}

#[test]
fn a_cluster_keeps_maps_in_order_ignores_cache_limits_and_refuses_fixed_tables() {
    let place = Place::new();
    let store = Options::new().shards(3).log_size(12 << 20).open(place.db()).unwrap();
    let rows: Vec<(u64, u64)> = (0..50).map(|number| (number, number)).collect();
    store.map::<u64, u64>("numbers").unwrap().put_many(&rows[..25]).unwrap();
    store.map_with::<u64, u64>("cache", CaskOptions::new().rows_max(9)).unwrap();
    store.create_table("slots", TableOptions::fixed(1, 1)).unwrap().put("a", "1").unwrap();
    store.close().unwrap();

    let options = ClusterOptions::new(["127.0.0.1:0"], Secret::new(SECRET.as_bytes()).unwrap());
    let member = Cluster::open(place.db(), &options).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    for (name, new) in [("numbers", &rows[25..]), ("cache", &rows[..])] {
        let map = member.map::<u64, u64>(name).unwrap();
        map.put_many(new).unwrap();
        assert_eq!(map.iter().collect::<Result<Vec<_>, _>>().unwrap(), rows, "{name}");
    }
    let error = member.cask("slots").map(drop).unwrap_err();
    assert!(error.to_string().contains("is a fixed table, not a cask table"), "{error}");
    member.stop().unwrap();
}

#[test]
fn verbs_read_and_repair_the_store_of_a_member_but_do_not_write_to_it() {
    let place = Place::new();
    let [member, inner, backup, dump] = ["member", "member/data/store-0", "backup", "dump.rdb"]
        .map(|name| place.path(name).display().to_string());
    let rows = place.file("rows.tsv", "a\t2\n");
    create_keys(&place.db(), &["--log-size", "16M", "--shards", "1"]);
    run(&["put", &place.db(), "keys", "a", "1"], 0);
    run(&["cluster", "reset", &place.db(), &member, "127.0.0.1:1"], 0);

    run(&["backup", &inner, &backup], 0);
    run(&["watch", &inner, "keys"], 0);
    run(&["redis", "export", &inner, &dump], 0);
    run(&["repair", &inner, "--adopt", "--yes"], 0);
    let writers: [&[&str]; 13] = [
        &["put", &inner, "keys", "a", "2"],
        &["del", &inner, "keys", "a"],
        &["ttl", &inner, "keys", "a", "--clear"],
        &["load", &inner, "keys", &rows],
        &["clear", &inner, "keys", "--yes"],
        &["drop", &inner, "keys", "--yes"],
        &["create", &inner, "--table", "new", "--kind", "cask"],
        &["copy", &inner, "keys", "new"],
        &["copy", &backup, "keys", "other", "--to", &inner],
        &["merge", &inner],
        &["promote", &inner, "--accept-loss"],
        &["redis", "import", &dump, &inner, "--flush"],
        &["serve", &inner, "--listen", "0"],
    ];
    for arguments in writers {
        refused(arguments, "is the store of a cluster's member");
    }
    assert_eq!(run(&["get", &inner, "keys", "a"], 0).trim(), "1");
}
