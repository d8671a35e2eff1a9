//! The system refuses new threads. Reads work on the existing thread, and opening for writing fails with an error that
//! names the limit.

use crate::common::{Place, Run, command, slotcask};

/// Runs the binary with a stack size of 64 TiB, for which no thread can be started.
fn without_threads(arguments: &[&str]) -> Run {
    let mut command = command(arguments);
    Run::from_output(command.env("RUST_MIN_STACK", (1_u64 << 46).to_string()).output().unwrap())
}

#[test]
fn no_thread_is_no_panic() {
    let (_place, db) = Place::new().and_db();
    let create = ["create", &db, "--shards", "4", "--log-size", "16M", "--table", "t"];
    slotcask(&[&create[..], &["--kind", "cask"]].concat()).exits(0);
    slotcask(&["put", &db, "t", "a", "1"]).exits(0);
    assert_eq!(without_threads(&["get", &db, "t", "a"]).exits(0).stdout, "1\n");
    without_threads(&["put", &db, "t", "a", "2"]).fails(4).says("ulimit -u");
    assert_eq!(slotcask(&["get", &db, "t", "a"]).exits(0).stdout, "1\n");
}
