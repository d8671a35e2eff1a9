//! Slow input. Rows are written as they arrive, and Ctrl-C ends the wait for more.

use crate::common::{Place, files_ending, finish, slotcask, spawn};
use slotcask_testing::wait::until;
use std::io::Write;
use std::path::Path;
use std::process::Command;

const VALUE: &str = "a value that stands nowhere else";

/// True if a file of the store contains the value, which means that its row is logged.
fn is_logged(db: &str) -> bool {
    let holds = |path: &std::path::PathBuf| {
        // A segment may be renamed between the listing and the read.
        let bytes = std::fs::read(path).unwrap_or_default();
        bytes.windows(VALUE.len()).any(|window| window == VALUE.as_bytes())
    };
    Path::new(db).exists() && files_ending(Path::new(db), ".segment").iter().any(holds)
}

#[test]
fn rows_are_written_while_more_is_awaited() {
    for signal in ["-INT", "-TERM", "-KILL"] {
        let (_place, db) = Place::with_table(4, VALUE.len()).and_db();
        let mut child = spawn(&["--json", "load", &db, "t", "--durability", "sync"]);
        let mut stdin = child.stdin.take().unwrap();
        // The second row is incomplete.
        write!(stdin, "key1\t{VALUE}\nkey2\tand").unwrap();
        until("the row is in the log", || is_logged(&db));

        let pid = child.id().to_string();
        assert!(Command::new("kill").args([signal, &pid]).status().unwrap().success());
        // The pipe is still open, so only the signal can end the load.
        let run = finish(child);
        drop(stdin);
        if signal == "-KILL" {
            assert_eq!(run.code, None);
        } else {
            let run = run.fails(130);
            assert_eq!(run.json()["durable"], 1);
            run.says("interrupted after line 1");
        }
        assert_eq!(slotcask(&["scan", &db, "t"]).exits(0).stdout, format!("key1\t{VALUE}\n"));
    }
}
