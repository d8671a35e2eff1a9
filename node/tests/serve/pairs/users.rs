//! Users of both APIs, beside the other features of a single server.

use super::site::{ETCD, Etcd, Site, TABLES, USER, add_users, assert_users, await_base, log_in};
use crate::common::{Place, Server, run, stop};
use crate::replicated::await_answer;
use memchr::memmem;
use serde_json::json;
use std::path::{Path, PathBuf};

fn files_below(path: &Path) -> Vec<PathBuf> {
    match path.read_dir() {
        Ok(entries) => entries.flat_map(|entry| files_below(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

#[test]
fn archives_backups_and_tools_keep_the_users_of_an_encrypted_store() {
    let site = Site::new(&[]);
    let [db, archive, backups] = ["db", "archive", "backups"].map(|name| site.path(name));
    let (server, etcd) = site.serve("db", &["--archive", &archive, "--backups", &backups]);
    await_base(&server);
    add_users(&server, &etcd);
    let before = etcd.log_in(USER).get("app")["header"]["revision"].clone();
    site.run(&["backup", &server.address.to_string(), "monday"]);
    stop(server);
    let changes = site.run(&["archive", "changes", &archive, "--values"]);
    assert!(changes.contains("\tput\tkeys\tapp\t1") && !changes.contains(USER), "{changes}");
    site.run(&["restore", &archive, &site.path("restored")]);
    site.run(&["salvage", &db, &site.path("salvaged")]);
    site.run(&["reshard", &db, &site.path("resharded"), "--shards", "2"]);
    for name in ["restored", "backups/monday", "salvaged", "resharded"] {
        site.run(&["check", &site.path(name)]);
        let (server, etcd) = site.serve(name, &[]);
        assert_users(&server, &etcd);
        // Only a reshard is sure to have all writes. The other copies skip revisions.
        let revision = &etcd.log_in(USER).get("app")["header"]["revision"];
        assert_eq!(*revision == before, name == "resharded", "{name}");
    }
    for file in files_below(&site.place.path("")) {
        assert_eq!(memmem::find(&std::fs::read(&file).unwrap(), USER.as_bytes()), None, "{file:?}");
    }
}

#[test]
fn the_tables_of_a_program_need_a_redis_user_for_all_keys() {
    let site = Site::new(&TABLES);
    let (server, etcd) = site.serve("db", &[]);
    add_users(&server, &etcd);
    for (table, _) in TABLES {
        let watch = format!("SLOTCASK.WATCH {table} PREFIX app");
        assert!(log_in(&server).ask(&watch).starts_with("-NOPERM "), "{table}");
        assert_eq!(server.client().ask(&watch), "OK", "{table}");
    }
    // Even root reaches only the one key of etcd's API.
    let all = json!({ "key": "AA==", "range_end": "AA==" });
    assert_eq!(etcd.log_in("root").ok("kv/deleterange", &all)["deleted"], "1");
    stop(server);
    TABLES.iter().for_each(|(table, _)| site.assert_table(&site.path("db"), table));
}

#[test]
fn each_api_has_its_own_users() {
    let site = Site::new(&[]);
    let (server, etcd) = site.serve("db", &[]);
    add_users(&server, &etcd);
    let mut admin = server.client();
    assert!(admin.ask("AUTH root word").starts_with("-WRONGPASS "));
    assert_eq!(admin.ask("ACL SETUSER ops on >word +@all allkeys"), "OK");
    let login = etcd.call("auth/authenticate", &json!({ "name": "ops", "password": "word" }));
    assert!(login["error"].as_str().unwrap().contains("authentication failed"), "{login}");
    assert!(admin.ask("SLOTCASK.WATCH etcd.meta").starts_with("-ERR the table etcd.meta belongs"));
    assert_eq!([admin.ask(&format!("ACL DELUSER {USER}")), admin.ask("FLUSHALL")], [":1", "OK"]);
    assert_eq!(etcd.log_in(USER).get("app")["count"], "1");
}

#[test]
fn expiry_and_eviction_need_no_permission_and_remove_no_user() {
    let site = Site::new(&[]);
    let (server, etcd) = site.serve("db", &["--maxmemory-policy", "allkeys-random"]);
    add_users(&server, &etcd);
    let (mut admin, mut user, mut watcher) = (server.client(), log_in(&server), log_in(&server));
    assert_eq!(watcher.ask("SLOTCASK.WATCH keys PREFIX app"), "OK");
    assert!(user.ask("PEXPIRE other 1").starts_with("-NOPERM "));
    assert_eq!([admin.ask("SET other 1 PX 1"), user.ask("SET app:brief 1 PX 1")], ["OK", "OK"]);
    for start in ["['created' ", "['put' 'app:brief' ", "['expire' 'app:brief' "] {
        let event = watcher.text();
        assert!(event.starts_with(start), "{event}");
    }
    assert_eq!([admin.ask("SET other 1"), admin.ask("CONFIG SET maxmemory 1")], ["OK", "OK"]);
    (0..100).for_each(|number| drop(user.ask(&format!("SET app:{number} 1"))));
    await_answer(server.address, "EXISTS app other", ":0");
    assert_eq!([admin.ask("CONFIG SET maxmemory 0"), user.ask("SET app 1 EX 3600")], ["OK", "OK"]);
    stop(server);
    let (server, etcd) = site.serve("db", &[]);
    assert_users(&server, &etcd);
}

/// One row has etcd's revision, and says whether authentication is enabled. Without its newest record, the salvaged
/// store has an older one or none.
#[test]
fn a_salvage_that_loses_etcds_state_does_not_admit_anonymous_clients() {
    let place = Place::new();
    let (db, salvaged) = (place.db(), place.path("salvaged").display().to_string());
    run(&["create", &db, "--log-size", "16M"], 0);
    let mut server = Server::start(&db, &ETCD);
    let etcd = Etcd::of(&mut server);
    add_users(&server, &etcd);
    stop(server);
    let store = slotcask::Options::new().read_only(true).open(&db).unwrap();
    let state = store.open_cask("etcd.meta").unwrap().get("s").unwrap().unwrap();
    store.close().unwrap();
    for file in files_below(Path::new(&db)) {
        let mut bytes = std::fs::read(&file).unwrap();
        if let Some(at) = memmem::find(&bytes, &state) {
            bytes[at] ^= 1;
            std::fs::write(&file, bytes).unwrap();
        }
    }
    run(&["salvage", &db, &salvaged], 1);
    let mut server = Server::start(&salvaged, &ETCD);
    let etcd = Etcd::of(&mut server);
    let answer = etcd.get("app");
    assert_eq!(answer["error"], "etcdserver: user name is empty", "{answer}");
    let answer = etcd.log_in("root").get("app");
    assert_eq!(answer["kvs"][0]["mod_revision"], "2", "{answer}");
    assert!(answer["header"]["revision"].as_str().unwrap().parse::<i64>().unwrap() > 1 << 32);
}
