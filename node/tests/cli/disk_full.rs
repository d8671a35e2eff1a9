//! On a full disk, a load ends with exit code 4 and reports the durable rows. Once there is room, it can be completed.

use crate::common::{Place, slotcask, slotcask_after, sorted, tsv};

#[test]
fn a_limit_on_file_sizes_is_no_room() {
    let (place, db) = Place::with_table(8, 16).and_db();
    let text = tsv(200_000);
    let file = place.file("rows.tsv", text.as_bytes());
    // A POSIX shell counts blocks of 512 bytes: the limit is 4 MiB, and the table needs at least 12 MB.
    let run = slotcask_after("ulimit -f 8192", &["--json", "load", &db, "t", &file]).fails(4);
    let report = run.json();
    assert!(report["acknowledged"].as_u64().unwrap() < 200_000);

    slotcask(&["check", &db]).exits(0);
    let again = slotcask(&["load", &db, "t", &file]).exits(0);
    again.prints("the table holds 200,000 rows");
    let export = slotcask(&["export", &db, "t"]).exits(0);
    assert_eq!(sorted(&export.stdout), sorted(&text));
}
