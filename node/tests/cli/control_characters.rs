//! Control characters in table names, keys and values are escaped on a terminal, and preserved in JSON.

use crate::common::{Place, Run, slotcask};

#[track_caller]
fn is_quiet(run: &Run) {
    let loud =
        |text: &str| text.chars().any(|character| character.is_control() && character != '\n');
    assert!(!loud(&run.stdout.replace('\t', "")) && !loud(&run.stderr), "{run:#?}");
}

#[test]
fn a_name_stays_on_its_line() {
    let (_place, db) = Place::new().and_db();
    let name = "x\u{1b}[31mred\u{9b}0m\nshard 9: damaged";
    let shown = "x\\x1b[31mred\\xc2\\x9b0m\\nshard 9: damaged";
    let created = slotcask(&["create", &db, "--table", name, "--kind", "cask"]).exits(0);
    is_quiet(&created);
    created.prints(shown);
    slotcask(&["put", &db, name, "k", "v"]).exits(0);
    let verbs: [&[&str]; 6] = [
        &["stat", &db],
        &["check", &db],
        &["dump", "manifest", &db],
        &["drop", &db, name],
        &["clear", &db, name],
        &["copy", &db, name, "\u{9b}copy"],
    ];
    for verb in verbs {
        is_quiet(&slotcask(verb));
    }
    slotcask(&["stat", &db]).exits(0).prints(shown);
    for verb in [&["get", &db, "\u{1b}none", "k"][..], &["load", &db, "t", "\u{1b}none"]] {
        let run = slotcask(verb).fails(2);
        is_quiet(&run);
    }
    let stat = slotcask(&["--json", "stat", &db]).exits(0);
    is_quiet(&stat);
    assert_eq!(stat.json()["tables"][0]["name"], name);
}

#[test]
fn values_are_escaped_on_terminals_and_themselves_in_json() {
    let (_place, db) = Place::new().and_db();
    slotcask(&["create", &db, "--table", "t", "--kind", "cask"]).exits(0);
    let value = "two\nlines\\ \u{9b}31m\u{7f}";
    slotcask(&["put", &db, "t", "k", value]).exits(0);
    let got = slotcask(&["get", &db, "t", "k"]).exits(0);
    assert_eq!(got.stdout, "two\\nlines\\\\ \\xc2\\x9b31m\\x7f\n");
    for verb in ["get", "scan", "export"] {
        let key = if verb == "get" { &["k"][..] } else { &[] };
        let run = slotcask(&[&["--json", verb, &db, "t"], key].concat()).exits(0);
        is_quiet(&run);
        let object = if verb == "get" { run.json() } else { run.json()[0].clone() };
        assert_eq!(object["value"], value, "{verb}");
    }
    slotcask(&["--hex", "put", &db, "t", "ff", "61ff"]).exits(0);
    let binary = slotcask(&["--json", "scan", &db, "t", "--limit", "9"]).exits(0).json();
    let row = binary.as_array().unwrap().iter().find(|row| row["key_hex"] == "ff").unwrap();
    assert_eq!((&row["value"], &row["value_hex"]), (&serde_json::Value::Null, &"61ff".into()));
}
