//! TSV files may use the line ends of Windows, Unix or old Macs. Empty lines are skipped.

use crate::common::{Place, loaded_rows as rows, slotcask, sorted};

#[test]
fn windows_line_ends_are_line_ends() {
    assert_eq!(rows(&["--key", "2"], "one\tann\r\n"), "ann\tone\n");
    assert_eq!(rows(&[], "ann\tone\r\n"), "ann\tone\n");
    assert_eq!(rows(&["--hex"], "61\t62\r\n"), "a\tb\n");
    assert_eq!(rows(&["--key", "line"], "text\r\n"), "000000000001\ttext\n");
    assert_eq!(rows(&["--keep-cr"], "ann\tone\r\n"), "ann\tone\\r\n");
}

#[test]
fn a_carriage_return_ends_lines_where_nothing_else_does() {
    let text = "k\tv\rann\tone\rbob\ttwo\r";
    assert_eq!(sorted(&rows(&["--header"], text)), ["ann\tone", "bob\ttwo"]);
    assert_eq!(rows(&["--keep-cr"], text).lines().count(), 1);
    assert_eq!(rows(&[], "ann\tone\rtwo\nbob\tthree\n").lines().count(), 2);
    let objects = "{\"key\":\"a\",\"value\":\"1\"}\r{\"key\":\"b\",\"value\":\"2\"}\r";
    assert_eq!(sorted(&rows(&["--format", "ndjson"], objects)), ["a\t1", "b\t2"]);
}

#[test]
fn empty_lines_are_no_rows_unless_lines_are_values() {
    assert_eq!(rows(&[], "a\t1\n\n"), "a\t1\n");
    assert_eq!(rows(&["--header"], "\r\nk\tv\r\n\r\na\t1\r\n\r\n"), "a\t1\n");
    assert_eq!(rows(&["--key", "line"], "x\n\n").lines().count(), 2);
}

#[test]
fn the_option_is_for_tsv_alone() {
    let place = Place::with_table(1, 1);
    let load = ["load", &place.db(), "t", "--format", "csv", "--keep-cr"];
    slotcask(&load).fails(2).says("leave out --keep-cr");
}
