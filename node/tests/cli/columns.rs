//! Columns in an unusual order or number. They are found by name, or the line is refused; values never get into the
//! wrong column.

use crate::common::{Place, Run, slotcask_with_input, sorted};

#[track_caller]
fn loads(more: &[&str], text: &str, rows: &[&str]) -> Run {
    let place = Place::with_cask();
    let run = place.load(more, text).exits(0);
    let scanned = place.scan();
    assert_eq!(sorted(&scanned), rows, "{run:#?}");
    run
}

#[track_caller]
fn refuses(more: &[&str], text: &str, why: &[&str]) {
    let place = Place::with_cask();
    let run = place.load(more, text).fails(2);
    for why in why {
        assert!(run.stderr.contains(why), "{why:?} is not in {run:#?}");
    }
}

const CSV: [&str; 2] = ["--format", "csv"];
const CSV_HEADER: [&str; 3] = ["--format", "csv", "--header"];

#[test]
fn the_column_called_key_is_the_key() {
    loads(&CSV_HEADER, "value,key\none,ann\n", &["ann\tone"]);
    loads(&["--header"], "Value\tKey\none\tann\n", &["ann\tone"]);
    loads(&[&CSV_HEADER[..], &["--key", "1"]].concat(), "value,key\none,ann\n", &["one\tann"]);
    for (more, text) in [(&CSV[..], "value,key\none,ann\n"), (&[], "value\tkey\none\tann\n")] {
        refuses(more, text, &["the value before the key", "--header", "--key 1"]);
    }
    loads(&["--key", "1"], "value\tkey\n", &["value\tkey"]);
}

#[test]
fn the_report_names_the_key() {
    let run = loads(&CSV_HEADER, "id,name,city\n7,ann,Oslo\n", &["7\tann,Oslo"]);
    run.prints("key: id, value: name, city");
    let (_place, db) = Place::with_cask().and_db();
    let json = [&["--json", "load", &db, "t"], &CSV_HEADER[..]].concat();
    let report = slotcask_with_input(&json, b"id,name\n7,ann\n").exits(0).json();
    assert_eq!(report["key_column"], "id");
    assert_eq!(report["value_columns"], serde_json::json!(["name"]));
}

#[test]
fn a_field_too_many_or_too_few_is_refused() {
    refuses(&CSV, "k,v\na,Li, Wei\n", &["line 2: it has 3 columns", "line 1) has 2", "in quotes"]);
    let rest_of_line = ["--format", "tsv", "--delimiter", ","];
    refuses(&CSV, "a,b\nc,d,e\n", &["--format tsv --delimiter ','"]);
    loads(&rest_of_line, "a,b\nc,d,e\n", &["a\tb", "c\td,e"]).says("line 2 has 3 columns");
    refuses(&CSV_HEADER, "id,name,city\n1,Oslo\n", &["line 2: it has 2 columns", "has 3"]);
    let named = ["--format", "csv", "--value-field", "city"];
    refuses(&named, "id,name,city\n1,Li, Wei,Oslo\n", &["line 2: it has 4 columns"]);
    refuses(&["--header"], "k\tv\na\tb\tc\n", &["line 2: it has 3 columns"]);
    // In TSV without a header, the value is the whole rest of the line, tabs included.
    loads(&[], "k\tv\na\tb\tc\n", &["a\tb\\tc", "k\tv"]).says("line 2 has 3 columns");
}

#[test]
fn columns_without_a_name() {
    loads(&CSV_HEADER, "id,name,\n1,ann,\n,,\n2,bob,\n", &["1\tann", "2\tbob"]);
    loads(&CSV_HEADER, ",name\n0,ann\n", &["0\tann"]);
    let title = "Report,,\n,,\nid,name,city\n1,ann,Oslo\n";
    refuses(&CSV_HEADER, title, &["line 3", "column 2 has text", "delete those before it"]);
}

#[test]
fn what_may_be_meant_otherwise_is_said() {
    let said = |more: &[&str], text: &str, what: &str| {
        Place::with_cask().load(more, text).exits(0).says(what);
    };
    said(&CSV, "id,age\nann,41\nbob,37\n", "line 1 reads like a header");
    said(&CSV, "k,v,\na,b,\n", "all lines end with a comma");
    said(&CSV, "a, b\nc, d\n", "values begin with a blank");
    said(&CSV_HEADER, "city,name\nOslo,ann\nOslo,bob\n", "1 row");
    said(&CSV_HEADER, "key,value,note\na,1,x\n", "all of the columns value, note");
    said(&CSV_HEADER, "id,city,sum\n7,Oslo,5\nTotal,,5\n", "line 3 reads like a total");
    refuses(&CSV_HEADER, "```csv\nid,city\n7,Oslo\n```\n", &["line 1", "Markdown"]);
    said(&CSV_HEADER, "city,id\nOslo,7\n", "the key is column city, and not id");
}

#[test]
fn lines_that_are_no_objects_say_what_they_are() {
    let ndjson = ["--format", "ndjson"];
    refuses(
        &ndjson,
        "{\n\"key\":\"a\",\"value\":\"b\"}\n",
        &["line 1", "an object takes one line"],
    );
    refuses(&ndjson, "```json\n", &["line 1", "a row is a JSON object"]);
    let (_place, db) = Place::with_cask().and_db();
    let latin = ["load", &db, "t", "--format", "ndjson"];
    let latin = slotcask_with_input(&latin, b"{\"key\":\"a\",\"value\":\"gr\xfcn\"}\n");
    latin.fails(2).says("--encoding windows-1252").says("--key-field");
}
