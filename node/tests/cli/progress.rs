//! A verb that takes long shows its progress on a terminal, and removes it before its result.

use crate::common::slotcask;
use std::io::Read;
use std::process::{Command, Stdio};

#[test]
fn a_long_verb_shows_a_line_until_its_result() {
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    // The lock of this store keeps the verb busy until the test has seen the line.
    let store = slotcask::Options::new().shards(1).open(&db).unwrap();
    // util-linux's `script` provides the terminal.
    let mut child = Command::new("script")
        .args(["-qec", "\"$BINARY\" reshard db new --shards 2 --wait 60", "/dev/null"])
        .envs([("BINARY", env!("CARGO_BIN_EXE_slotcask")), ("TERM", "xterm"), ("SHELL", "/bin/sh")])
        .env_remove("NO_COLOR")
        .current_dir(&dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let (mut terminal, mut seen) = (child.stdout.take().unwrap(), Vec::new());
    while !seen.ends_with(b" reshard 0:") {
        assert_eq!(terminal.by_ref().take(1).read_to_end(&mut seen).unwrap(), 1, "no progress");
    }
    let other = dir.path().join("other");
    let piped = ["salvage", db.to_str().unwrap(), other.to_str().unwrap(), "--wait", "1.5"];
    assert!(!slotcask(&piped).fails(5).stderr.contains("salvage 0:"));

    store.close().unwrap();
    let mut rest = String::new();
    terminal.read_to_string(&mut rest).unwrap();
    assert!(child.wait().unwrap().success(), "{rest:?}");
    assert!(rest.ends_with("\x1b[2K0 rows in new, on 2 shards\r\n"), "{rest:?}");
}
