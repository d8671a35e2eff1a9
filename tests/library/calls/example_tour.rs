//! Runs the tour with this executable as its leader, shows that its comparison can fail, and fuzzes its parser.

#[path = "../../../examples/tour/main.rs"]
#[expect(dead_code, reason = "its main is not run here")]
mod tour;

use crate::alone::child_test;
use crate::common::real_store;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use slotcask::{Options, TableOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use tour::input::parse;

fn directory() -> PathBuf {
    std::env::var_os(tour::leader::DIRECTORY).unwrap().into()
}

#[test]
#[ignore = "started by the tests below"]
fn leader() {
    tour::leader::run(&directory()).unwrap();
}

#[test]
#[ignore = "started by the tests below"]
fn leader_that_loses_a_row() {
    let path = directory().join("leader");
    if path.exists() {
        let store = Options::new().open(path).unwrap();
        assert!(store.open_table("rows").unwrap().delete("lamp").unwrap());
        store.close().unwrap();
    }
    leader();
}

/// Returns the tour's output, and checks that its directory is gone.
fn run(leader: &str, text: Option<&str>) -> tour::Result<String> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.unwrap_or_default().as_bytes()).unwrap();
    let mut program = child_test(module_path!(), leader);
    let mut out = Vec::new();
    let result = tour::run(text.map(|_| file.path()), &mut program, &mut out);
    let (_, directory) = program.get_envs().next().unwrap();
    assert!(!Path::new(directory.unwrap()).exists());
    result.map(|()| String::from_utf8(out).unwrap())
}

#[test]
fn the_tour_runs_on_sample_rows() {
    let out = run("leader", None).unwrap();
    assert!(out.contains(r#"sees "web/1" = "up""#), "{out}");
    assert!(out.contains(r#"sees "web/1" expire"#), "{out}");
    assert!(out.contains("the sum is still 16000"), "{out}");
    assert!(out.ends_with("(rows: 20000)\n") && out.lines().count() <= 24, "{out}");
}

#[test]
fn the_tour_runs_on_a_file() {
    let text = "\u{feff}Key,Value\r\nlamp,995\r\nsofa,1\r\n\"sofa\",\"2,50\"\r\n\r\n";
    let out = run("leader", Some(text)).unwrap();
    assert!(out.contains("header skipped; 1 replaced"), "{out}");
    assert!(out.contains(r#""sofa" = "2,50""#) && out.ends_with("(rows: 2)\n"), "{out}");
}

/// The writes after the restart would bring the row back.
#[test]
fn the_tour_fails_if_the_restart_loses_a_row() {
    let error = run("leader_that_loses_a_row", Some("lamp,995")).unwrap_err();
    assert_eq!(error.to_string(), r#"leader: an acknowledged write of "lamp" is lost"#);
}

#[test]
fn the_comparison_finds_each_kind_of_difference() {
    let (rows, _) = parse(b"a,1\nb,1").unwrap();
    let (_dir, store) = real_store(Options::new().log_size(16 << 20));
    let table = store.create_table("rows", TableOptions::fixed(1, rows.value_len())).unwrap();
    let error = |acknowledged| rows.check(&table, acknowledged, 0).unwrap_err().to_string();
    table.put("a", rows.value(0)).unwrap();
    assert_eq!(rows.check(&table, 1, 1).unwrap(), 1);
    assert_eq!(error(2), r#"an acknowledged write of "b" is lost"#);
    table.put("b", rows.value(1)).unwrap();
    assert_eq!(rows.check(&table, 1, 1).unwrap(), 2);
    assert_eq!(error(3), r#"an acknowledged write of "a" is lost"#);
    table.put("c", rows.value(0)).unwrap();
    assert_eq!(error(2), "the table has 3 rows instead of 2");
    let mut damaged = rows.value(0);
    *damaged.last_mut().unwrap() ^= 1;
    for value in [damaged, rows.value(1), rows.value(2)] {
        table.put("a", value).unwrap();
        assert_eq!(error(2), r#""a" has a value that was never written"#);
    }
}

#[test]
fn the_check_of_the_accounts_finds_lost_money() {
    let (_dir, store) = real_store(Options::new().log_size(16 << 20));
    store.map::<u64, (i64, u64)>("accounts").unwrap().put(&0, &(15_990, 1)).unwrap();
    let error = tour::bank::check(&store).unwrap_err();
    assert_eq!(error.to_string(), "the balances add up to 15990 instead of 16000");
}

#[test]
fn unquoted_files_are_read() {
    for (text, row) in [
        (" a , 1 \n,\n", r#""a" = "1""#),
        ("sep=;\nkey;value\na;1", r#""a" = "1""#),
        ("sep=;\r\na, b;1", r#""a, b" = "1""#),
        ("a;1,5", r#""a" = "1,5""#),
        ("a, b\t1", r#""a, b" = "1""#),
        ("a,1,2", r#""a" = "1,2""#),
        ("a\t", r#""a" = """#),
    ] {
        let (rows, _) = parse(text.as_bytes()).unwrap();
        assert_eq!((rows.count(), rows.describe(0, &rows.value(0))), (1, row.to_owned()));
    }
}

#[test]
fn bad_files_are_refused() {
    for (text, message) in [
        ("", "no rows"),
        ("id,price\n", "no rows"),
        ("a,1\r\n\r\n\x1b[2J\r\n", r#"line 3, "\u{1b}[2J": no value"#),
        ("a,\"1\n2\"", "a quote is not closed"),
        ("a,1,\"x\ny,z\"", "a quote is not closed"),
        (",1", "the key is empty"),
        ("a\0,\0", "UTF-16"),
        (&format!("{},1", "k".repeat(257)), "shorten it to 256"),
        (&format!("k,{}", "v".repeat(4097)), "shorten it to 4096"),
        (&"\n".repeat(2_000_001), "2 million lines"),
    ] {
        let error = parse(text.as_bytes()).err().unwrap().to_string();
        assert!(error.contains(message), "{error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::with_cases(1000)
    })]

    #[test]
    fn quoted_rows_are_read_back(
        pairs in prop::collection::btree_map("[abé,;\t\" ]{1,5}", "[abé,;\t\" ]{0,5}", 1..5),
        separator in "[,;\t]",
        line_end in "\n|\r\n|\r",
    ) {
        let quote = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
        let lines: Vec<_> = pairs.iter().map(|(k, v)| quote(k) + &separator + &quote(v)).collect();
        let (rows, _) = parse(lines.join(&line_end).as_bytes()).unwrap();
        prop_assert_eq!(rows.count(), pairs.len());
        for (n, (key, value)) in pairs.iter().enumerate() {
            prop_assert_eq!(rows.describe(n, &rows.value(n)), format!("{key:?} = {value:?}"));
        }
    }

    #[test]
    fn any_bytes_give_distinct_keys_or_a_printable_error(
        text in prop::collection::vec(prop::sample::select(&b"aaab,,,;\t\"\n\n\r \0\x1b\xff"[..]), 0..20),
    ) {
        match parse(&text) {
            Ok((rows, _)) => {
                let keys: std::collections::HashSet<_> = (0..rows.count()).map(|n| rows.key(n)).collect();
                prop_assert!(!keys.is_empty() && keys.len() == rows.count());
            }
            Err(error) => prop_assert!(!error.to_string().contains(char::is_control)),
        }
    }
}
