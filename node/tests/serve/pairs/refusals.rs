//! Combinations that a server refuses at its start.

use super::site::{Site, TABLES};
use crate::addresses::free_address;
use crate::common::{Place, run, slotcask};
use std::io::Read;
use std::process::Stdio;

/// Asserts that the binary ends with exit code 2, and with these words.
#[track_caller]
pub fn refused(arguments: &[&str], words: &str) {
    let mut child =
        slotcask(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // A server that accepts the arguments prints a line, and does not end.
    if child.stdout.as_mut().unwrap().read_exact(&mut [0]).is_ok() {
        child.kill().unwrap();
    }
    let output = child.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(2) && said.contains(words), "{arguments:?}: {said}");
}

#[test]
fn a_cluster_refuses_followers_and_eviction() {
    let (place, address) = (Place::new(), free_address().to_string());
    let (db, secret) = (place.db(), place.file("secret", "a secret that members share"));
    let member =
        ["serve", &db, "--listen", "0", "--cluster", &address, "--cluster-secret-file", &secret];
    for (options, words) in [
        (["--replicate", "0"], "has no followers, and follows no leader"),
        (["--leader-addr", &address], "has no followers, and follows no leader"),
        (["--maxmemory", "1M"], "a cluster evicts no keys"),
    ] {
        refused(&[&member[..], &options].concat(), words);
    }
    assert!(!place.path("db").exists());
}

#[test]
fn redis_clients_get_no_fixed_table() {
    let site = Site::new(&TABLES[..1]);
    let db = site.path("db");
    let serve = ["serve", &db, "--listen", "0", "--key-file", &site.key, "--table", "fixed"];
    refused(&serve, "is a fixed table, not a cask table");
    site.assert_table(&db, "fixed");
}

/// Shards divide the log. These segments have no room for any put beside the row with etcd's state.
#[test]
fn etcds_api_refuses_shards_whose_segments_hold_no_put() {
    let place = Place::new();
    run(&["create", &place.db(), "--shards", "4", "--log-size", "4M"], 0);
    refused(&["serve", &place.db(), "--listen", "0", "--etcd", "127.0.0.1:0"], "segment");
}
