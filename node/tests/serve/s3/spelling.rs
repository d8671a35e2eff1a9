//! A URL with a slip in it never becomes a local directory. One that exists keeps working.

use super::*;
use crate::common::Server;

const SLIPS: [&str; 17] = [
    "\"s3://bucket/db\"",
    "'s3://bucket/db'",
    " s3://bucket/db",
    "\u{feff}s3://bucket/db",
    "s3:bucket/db",
    "s3:/bucket/db",
    "S3:/bucket/db",
    "S3://bucket/db",
    "s3//bucket/db",
    "gs:/bucket/db",
    "ann@nas:db",
    "${URL}",
    "$(URL)",
    "$URL",
    "~/db",
    "disk/${HOST}/db",
    "disk\r",
];

#[test]
fn a_misspelt_url_creates_no_directory() {
    let (service, place, here) =
        (Service::answering(|head, _| usual(head)), Place::new(), Place::new());
    let db = place.db();
    let command = |arguments: &[&str]| {
        let mut command = service.command(arguments);
        command.current_dir(here.path(""));
        command
    };
    let run = |arguments: &[&str], code| {
        let output = command(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let small = slotcask::Options::new().shards(1).segment_size(1 << 20).log_size(8 << 20);
    small.open(&db).unwrap().close().unwrap();
    let serve = ["serve", &db, "--listen", "127.0.0.1:0"];
    for url in SLIPS {
        for arguments in [
            &["backup", &db, url][..],
            &["restore", url, "new"],
            &[&serve[..], &["--archive", url]].concat(),
        ] {
            assert!(run(arguments, 2).contains("s3://bucket/prefix"), "{arguments:?}");
        }
    }
    run(&["create", SLIPS[0]], 2);
    for (backups, names) in [(".", &SLIPS[..]), (SLIPS[0], &["monday"])] {
        let server = Server::of(command(&serve).args(["--backups", backups]));
        for name in names {
            let output = command(&["backup", &server.address.to_string(), name]).output().unwrap();
            assert!(!output.status.success(), "{name}");
        }
    }
    assert_eq!(std::fs::read_dir(here.path("")).unwrap().count(), 0);

    for name in ["db-12:30", "db@12:30", "my db", "s3"] {
        assert!(!run(&["backup", &db, name], 0).contains("local directory"), "{name}");
    }
    std::fs::create_dir_all(here.path(SLIPS[0])).unwrap();
    let server = Server::of(command(&serve).args(["--archive", SLIPS[0]]));
    run(&["backup", &server.address.to_string(), SLIPS[0]], 0);
    assert!(run(&["restore", SLIPS[0], "new"], 0).contains("it is a local directory"));
}
