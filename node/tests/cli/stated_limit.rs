//! `stat` shows the maximum lengths that a table accepts. A small log lowers them.

use crate::common::{Place, slotcask, slotcask_with_input};

#[test]
fn what_stat_says_is_taken_and_a_byte_more_is_not() {
    let (_place, db) = Place::new().and_db();
    let store = ["create", &db, "--shards", "2", "--log-size", "1M"];
    slotcask(&[&store[..], &["--table", "t", "--kind", "cask"]].concat()).exits(0);
    let table = slotcask(&["--json", "stat", &db]).exits(0).json()["tables"][0].clone();
    assert_eq!(table["value_len"], 16 << 20);
    let most = usize::try_from(table["value_len_max"].as_u64().unwrap()).unwrap();
    slotcask(&["stat", &db]).exits(0).prints(&format!("values of up to {most} bytes"));
    let load = |len: usize| {
        let line = format!("\t{}\n", "v".repeat(len));
        slotcask_with_input(&["load", &db, "t"], line.as_bytes())
    };
    load(most).exits(0);
    load(most + 1).fails(2).says(&format!("at most {most} bytes"));
}
