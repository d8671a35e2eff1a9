//! Selects key and value by name: columns of a header, or fields of objects.

use crate::common::{Place, loaded_rows, sorted};

const CSV: &str = "id,name,city\n7,\"Ann, of X\",Oslo\n8,Bob,Quito\n";

#[track_caller]
fn rows(more: &[&str], text: &str) -> Vec<String> {
    sorted(&loaded_rows(more, text)).into_iter().map(str::to_owned).collect()
}

#[test]
fn columns_of_a_header() {
    let csv = |more: &[&str]| rows(&[&["--format", "csv"], more].concat(), CSV);
    assert_eq!(csv(&["--key-field", "name"]), ["Ann, of X\t7,Oslo", "Bob\t8,Quito"]);
    assert_eq!(csv(&["--key-field", " NAME"]), csv(&["--key-field", "name"]));
    let both = ["--key-field", "city", "--value-field", "name"];
    assert_eq!(csv(&both), ["Oslo\tAnn, of X", "Quito\tBob"]);
    assert_eq!(csv(&["--value-field", "city", "--header"]), ["7\tOslo", "8\tQuito"]);
    let numbered = ["--value-field", "city", "--key", "line"];
    assert_eq!(csv(&numbered), ["000000000001\tOslo", "000000000002\tQuito"]);
    let tsv = CSV.replace("\"Ann, of X\"", "Ann").replace(',', "\t");
    assert_eq!(rows(&both, &tsv), ["Oslo\tAnn", "Quito\tBob"]);
}

#[test]
fn names_that_are_not_there_are_refused() {
    let place = Place::with_cask();
    let csv = ["--format", "csv", "--key-field"];
    let run = place.load(&[&csv[..], &["nmae"]].concat(), CSV).fails(2);
    run.says("no column nmae").says("id, name, city");
    let twice = place.load(&[&csv[..], &["a"]].concat(), "a,b,a\n1,2,3\n").fails(2);
    twice.says("the header has 2 columns a");
    place.load(&["--key-field", "a", "--key", "1"], "").fails(2).says("--key");
    assert_eq!(place.scan(), "");
}

#[test]
fn fields_of_objects() {
    let lines = "{\"id\": 12345678901234567890123, \"name\": \"Ann\\n\", \"tags\": [1, 2.0]}\n";
    let ndjson = |more: &[&str]| rows(&[&["--format", "ndjson"], more].concat(), lines);
    let key = "12345678901234567890123";
    let id = ["--key-field", "id", "--value-field"];
    assert_eq!(ndjson(&[&id[..], &["name"]].concat()), [format!("{key}\tAnn\\n")]);
    assert_eq!(ndjson(&[&id[..], &["tags"]].concat()), [format!("{key}\t[1, 2.0]")]);
    let whole = format!("{key}\t{}", lines.trim_end().replace('\\', "\\\\"));
    assert_eq!(ndjson(&["--key-field", "id"]), [whole]);
    let place = Place::with_cask();
    let refused = |field: &str, text: &str, why: &str| {
        place.load(&["--format", "ndjson", "--key-field", field], text).fails(2).says(why);
    };
    refused("idd", lines, "no field idd; its fields are id, name, tags");
    refused("a", "{\"a\":null}\n", "its field a is null");
    refused("a", "{\"a\":1,\"a\":2}\n", "duplicate field `a`");
    refused("a", "[1]\n", "expected an object");
}

#[test]
fn the_fields_key_and_value_need_not_be_strings() {
    let text = r#"{"key":"cy","value":12.50}
{"key":7,"value":{"a": [true]}}"#;
    assert_eq!(rows(&["--format", "ndjson"], text), ["7\t{\"a\": [true]}", "cy\t12.50"]);
}
