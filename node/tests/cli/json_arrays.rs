//! A JSON array of objects can be loaded like lines of objects. Errors name the line and the element.

use crate::common::{Place, slotcask, slotcask_with_input, sorted};

#[test]
fn an_array_is_read_whatever_its_layout() {
    let rows = ["{\"key\": \"a\", \"value\": \"1,]\"}", "{\"key\":\"b\",\"value\":\"2\"}"];
    for text in [
        format!("[{}]", rows.join(",")),
        format!("\u{feff}[\r\n\t{}\r\n]\r\n", rows.join(",\r\n\t")),
        format!(
            "[\n  {}\n]\n",
            rows.join(",\n  ").replace(',', ",\n    ").replace("1,\n    ", "1,")
        ),
    ] {
        for options in [&[][..], &["--format", "ndjson"]] {
            let (place, db) = Place::with_cask().and_db();
            let load = [&["load", &db, "t", "-"], options].concat();
            slotcask_with_input(&load, text.as_bytes()).exits(0);
            let found = slotcask(&["scan", &place.db(), "t"]).exits(0).stdout;
            assert_eq!(sorted(&found), ["a\t1,]", "b\t2"], "{text}");
        }
    }
    let place = Place::with_cask();
    let file = place.file("people.json", b"[{\"id\": 7, \"name\": \"Ann\"}]");
    let fields = ["--key-field", "id", "--value-field", "name"];
    let db = place.db();
    slotcask(&[&["load", &db, "t", &file], &fields[..]].concat()).exits(0);
    assert_eq!(slotcask(&["scan", &db, "t"]).exits(0).stdout, "7\tAnn\n");
    slotcask_with_input(&["load", &db, "t"], b"[]").exits(0);
}

#[test]
fn what_is_wrong_is_named_and_rows_before_it_stay() {
    let first = "[{\"key\":\"a\",\"value\":\"1\"},\n";
    for (rest, why) in [
        ("{\"key\":\"b\"}]", "line 2, element 2: it has no field value"),
        ("{\"key\":\"b\",\n\"value_hex\":2}]", "line 2, element 2: invalid type: integer `2`"),
        ("{\"key\":\"b\",\"value\":\"2\"", "the file ends before the array does"),
        ("]", "line 2, element 1: an element is missing"),
        ("7]", "a row is a JSON object"),
    ] {
        let place = Place::with_cask();
        let text = format!("{first}{rest}");
        let run = slotcask_with_input(&["load", &place.db(), "t"], text.as_bytes());
        run.fails(2).says(why);
        assert_eq!(slotcask(&["scan", &place.db(), "t"]).exits(0).stdout, "a\t1\n", "{text}");
    }
}
