//! Each command's `--help` shows examples, and the top-level `--help` shows the exit codes. A usage error has two
//! lines.

use crate::common::{Run, command, slotcask};

const VERBS: [&str; 25] = [
    "create",
    "put",
    "get",
    "ttl",
    "del",
    "scan",
    "load",
    "copy",
    "clear",
    "drop",
    "export",
    "merge",
    "stat",
    "check",
    "dump",
    "repair",
    "backup",
    "restore",
    "status",
    "promote",
    "watch",
    "serve",
    "bench",
    "demo",
    "completions",
];

#[test]
fn every_verb_shows_examples() {
    for verb in VERBS {
        let help = slotcask(&[verb, "--help"]).exits(0).prints("Examples:");
        assert!(help.stdout.contains(&format!("  slotcask {verb} ")) || verb == "scan", "{verb}");
        assert_eq!(help.stderr, "");
    }
}

#[test]
fn the_binary_shows_its_exit_codes_and_version() {
    let help = slotcask(&["--help"]).exits(0).prints("Exit codes:");
    for verb in VERBS {
        assert!(help.stdout.contains(&format!("\n  {verb} ")), "{verb}");
    }
    let version = slotcask(&["--version"]).exits(0);
    assert_eq!(version.stdout, format!("slotcask {}\n", env!("CARGO_PKG_VERSION")));
}

#[test]
fn wrong_usage_is_2_in_two_lines() {
    slotcask(&["frobnicate"]).fails(2).says("unrecognized subcommand");
    slotcask(&["get", "db"]).fails(2).says("<TABLE> <KEY>");
    slotcask(&["get", "db", "t", "k", "--jso"]).fails(2).says("--json");
    slotcask(&["load", "db", "t", "--key", "0"]).fails(2).says("line-binary");
    slotcask(&["load", "db", "t", "--batch", "0"]).fails(2);
    slotcask(&["bench", "db", "--seconds", "-1"]).fails(2).says("a number of seconds above 0");
    slotcask(&["scan", "db", "t", "--limit", "-1"]).fails(2).says("invalid value '-1'");
    slotcask(&["stat", "db", "--wait", "-1"]).fails(2).says("from 0 to 86400");
    slotcask(&[]).exits(2).says("Usage:");
}

fn at_80_columns(arguments: &[&str]) -> String {
    let output = command(arguments).env("COLUMNS", "80").output().unwrap();
    Run::from_output(output).exits(0).stdout
}

/// Returns the heading above the line that begins with `name`.
fn heading_of<'a>(help: &'a str, name: &str) -> &'a str {
    let (above, _) = help.split_once(&format!("\n{name} ")).expect(name);
    above.lines().rfind(|line| line.starts_with(char::is_alphabetic)).unwrap()
}

#[test]
fn verbs_and_options_stand_in_groups() {
    for asked in ["-h", "--help", "help"] {
        let help = at_80_columns(&[asked]);
        assert_eq!(heading_of(&help, "  status"), "Commands for servers:");
        assert_eq!(heading_of(&help, "  stat"), "Commands for stores and tables:");
        assert_eq!(heading_of(&help, "  slotcask serve"), "Examples:");
    }
    slotcask(&[]).exits(2).says("Commands for servers:");
    for asked in [["serve", "--help"], ["help", "serve"]] {
        let help = at_80_columns(&asked);
        assert_eq!(heading_of(&help, "      --advertise"), "Cluster:");
        assert_eq!(heading_of(&help, "      --archive-key-file"), "Archive and backups:");
    }
}

#[test]
fn the_short_help_of_serve_fits_60_lines() {
    let help = at_80_columns(&["serve", "-h"]);
    assert!(help.lines().count() <= 60 && help.lines().all(|line| line.len() <= 80), "{help}");
    assert!(help.contains("`slotcask serve --help`"), "{help}");
    assert_eq!(heading_of(&help, "      --archive"), "Archive and backups:");
    assert_eq!(at_80_columns(&["serve", "db", "--port", "1", "--json", "-h"]), help);
    // Completions also have the options that it leaves out.
    assert!(!help.contains("--drain-timeout"));
    slotcask(&["completions", "bash"]).exits(0).prints("--drain-timeout");
}
