//! Field delimiters. An option or the file itself determines them. If a file seems to use another delimiter, the load
//! is refused.

use crate::common::{Place, loaded_rows as rows, sorted};

#[track_caller]
fn refused(more: &[&str], text: &str, why: &str, help: &str) {
    let place = Place::with_cask();
    place.load(more, text).fails(2).says(why).says(help);
    assert_eq!(place.scan(), "");
}

#[test]
fn an_option_names_it() {
    let csv = ["--format", "csv", "--delimiter"];
    assert_eq!(rows(&[&csv[..], &[";"]].concat(), "sku-1;3,50\r\n"), "sku-1\t3,50\n");
    assert_eq!(rows(&[&csv[..], &["tab"]].concat(), "a\t\"x\ty\"\n"), "a\tx\\ty\n");
    assert_eq!(rows(&["--delimiter", "|"], "a|\"b|c\"\n"), "a\tb|c\n");
    assert_eq!(rows(&["--format", "tsv", "--delimiter", "|"], "a|\"b\n"), "a\t\"b\n");
    let place = Place::with_cask();
    place.load(&["--delimiter", "x"], "").fails(2).says("one character");
    place.load(&["--format", "ndjson", "--delimiter", ";"], "").fails(2).says("leave out");
}

/// Spreadsheets write semicolons in countries with a decimal comma, and tabs for copied cells.
#[test]
fn csv_may_be_divided_by_semicolons_or_tabs() {
    let csv = ["--format", "csv"];
    let prices = rows(&csv, "sku;price\n1;3,50\n2;4\n");
    assert_eq!(sorted(&prices), ["1\t3,50", "2\t4", "sku\tprice"]);
    assert_eq!(sorted(&rows(&csv, "1\t\"a\tb\"\r\n2\tc\r\n")), ["1\ta\\tb", "2\tc"]);
    assert_eq!(rows(&["--format", "csv", "--header"], "key|value\na|\"b|c\"\n"), "a\tb|c\n");
    // A later line that does not fit is refused with its line number.
    let place = Place::with_cask();
    let text = format!("{}k;a;b\n", "k;v\n".repeat(100));
    place.load(&csv, &text).fails(2).says("line 101").says("with a semicolon in it");
}

#[test]
fn semicolons_are_not_read_as_a_part_of_the_key() {
    let csv = ["--format", "csv"];
    refused(&csv, "sku-1;3,50\r\n", "a semicolon seems to divide", "--delimiter ';'");
    refused(&csv, "a;b|c\nd;e|f\n", "a semicolon seems to divide", "--delimiter ','");
    refused(&[], "ann,one\nbob,two\n", "a comma seems to divide", "--format csv");
    // Both characters could be the delimiter. The load uses the comma, and says so.
    let place = Place::with_cask();
    place.load(&csv, "ann;hello, world\n").exits(0).says("its keys hold a semicolon");
    assert_eq!(rows(&["--format", "csv", "--delimiter", ","], "1;3,50\n"), "1;3\t50\n");
    let quiet = Place::with_cask().load(&csv, "k1,one; two\n\"a;b\",c\n").exits(0);
    assert_eq!(quiet.stderr, "");
}

#[test]
fn the_line_of_a_spreadsheet_names_it() {
    let csv = ["--format", "csv"];
    assert_eq!(rows(&csv, "sep=,\r\nann,one\r\n"), "ann\tone\n");
    assert_eq!(rows(&csv, "\u{feff}sep=;\r\nann;3,50\r\n"), "ann\t3,50\n");
    assert_eq!(rows(&["--format", "csv", "--header"], "sep=;\nk;v\nann;one\n"), "ann\tone\n");
    assert_eq!(rows(&[], "sep=\t\nann\tone\n"), "ann\tone\n");
    assert_eq!(rows(&["--key", "line"], "sep=;\n"), "000000000001\tsep=;\n");
    let place = Place::with_cask();
    place.load(&csv, "sep=;\na;b\nonly\n").fails(2).says("line 3: it has no semicolon");
}

#[test]
fn a_quote_that_the_next_one_closes_is_named_with_its_line() {
    let place = Place::with_cask();
    let text = "zoe,1\nann,\"one\nbob,two\ncat,\"three\"\n";
    let run = place.load(&["--format", "csv"], text).fails(2);
    run.says("line 2: text follows a closing quote in line 4");
    assert_eq!(place.scan(), "zoe\t1\n");
    let blank = Place::with_cask().load(&["--format", "csv"], "ann, \"one, two\"\n").fails(2);
    blank.says("a blank stands before an opening quote in line 1");
}
