//! Stored bytes keep their type: no verb or command turns a string into a list, or a list into a string.

use crate::common::{Client, Place, Server, assert_has, encode, run, slotcask, stderr_of};

const MARK: &[u8] = b"\xff\x00\x9c\x4e\xb1\x27\xd8\x63\x05\xea\x7b\xc2\x36\x91\x58\xaf";

/// The stored bytes of a list with the item `a`.
fn list() -> Vec<u8> {
    [MARK, b"\x02\x01\0\0\0a"].concat()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn ask(client: &mut Client, words: &[&[u8]]) -> String {
    client.raw(&encode(words));
    client.text()
}

fn with_server(db: &str, options: &[&str], f: impl FnOnce(&mut Client)) {
    let mut server = Server::start(db, options);
    f(&mut server.client());
    server.terminate();
}

#[test]
fn strings_that_look_like_lists_stay_strings_and_lists_survive_an_export() {
    let (place, list) = (Place::new(), list());
    let db = place.db();
    with_server(&db, &[], |client| {
        client.raw(&encode(&[b"RPUSH", b"list", b"a", b""]));
        assert_eq!(client.text(), ":2");
        assert_eq!(ask(client, &[b"APPEND", b"append", &list[..9]]), ":9");
        assert_eq!(ask(client, &[b"APPEND", b"append", &list[9..]]), ":22");
        assert_eq!(ask(client, &[b"SETRANGE", b"range", b"1", &list[1..]]), ":22");
        assert_eq!(ask(client, &[b"BITFIELD", b"range", b"SET", b"u8", b"0", b"255"]), "[:0]");
        let restore = "EVAL return~redis.call('restore','restore',0,redis.call('dump','range')) 0";
        assert_eq!(client.ask(restore), "OK");
    });
    run(&["--hex", "put", &db, "keys", &hex(b"put"), &hex(&list)], 0);
    let file = place.file("rows.tsv", &format!("{}\t{}\n", hex(b"load"), hex(&list)));
    assert_has(&stderr_of(&mut slotcask(&["--hex", "load", &db, "keys", &file])), &["--stored"]);
    assert_eq!(run(&["--hex", "get", &db, "keys", &hex(b"put")], 0).trim(), hex(&list));
    let scanned = run(&["--hex", "scan", &db, "keys", "--prefix", &hex(b"load")], 0);
    assert_eq!(scanned, format!("{}\t{}\n", hex(b"load"), hex(&list)));

    for format in ["tsv", "csv", "ndjson"] {
        let file = place.at(&format!("export.{format}"));
        run(&["export", &db, "keys", "--unpad", "--output", &file], 0);
        run(&["load", &db, format, &file, "--kind", "cask"], 0);
        with_server(&db, &["--table", format], |client| {
            assert_eq!(client.ask("LRANGE list 0 -1"), "['a' '']", "{format}");
            for key in ["append", "range", "restore", "put", "load"] {
                let is_same = b"return redis.call('get', KEYS[1]) == ARGV[1]";
                assert_eq!(
                    ask(client, &[b"EVAL", is_same, b"1", key.as_bytes(), &list]),
                    ":1",
                    "{key}"
                );
            }
        });
    }
}

#[test]
fn unknown_tags_and_incomplete_lists_are_refused_and_kept() {
    let place = Place::new();
    let (db, list) = (place.db(), list());
    let rows =
        [(b"new", [MARK, b"\x7fdata"].concat()), (b"cut", list[..21].to_vec()), (b"old", list)];
    let text: String =
        rows.iter().map(|(key, value)| format!("{}\t{}\n", hex(*key), hex(value))).collect();
    let file = place.file("rows.tsv", &text);
    run(&["--hex", "load", &db, "keys", &file, "--kind", "cask", "--stored"], 0);
    with_server(&db, &[], |client| {
        assert_eq!(client.ask("LRANGE old 0 -1"), "['a']");
        for (key, reason) in [("new", "unknown type tag 0x7f"), ("cut", "incomplete")] {
            for command in ["GET #", "APPEND # x", "SETBIT # 1 1", "DUMP #", "RPUSH # x", "LLEN #"]
            {
                client.refuses(&command.replace('#', key), "-WRONGTYPE ", reason);
            }
            assert_eq!(client.ask(&format!("TYPE {key}")), "unknown");
            assert_eq!(client.ask(&format!("EXPIRE {key} 1000")), ":1");
        }
        assert_eq!(client.ask("RENAME new moved"), "OK");
        assert_eq!([client.ask("SET cut 1"), client.ask("GET cut")], ["OK", "'1'"]);
    });
    assert_eq!(run(&["--hex", "get", &db, "keys", &hex(b"moved")], 0).trim(), hex(&rows[0].1));
}

/// Earlier releases exported the stored bytes of a string, with its escape.
#[test]
fn an_escaped_string_of_an_earlier_export_gets_the_warning_too() {
    let place = Place::new();
    let row = format!("{}\t{}\n", hex(b"key"), hex(&[MARK, b"\0", MARK].concat()));
    let (db, file) = (place.db(), place.file("rows.tsv", &row));
    let load = ["--hex", "load", &db, "keys", &file, "--kind", "cask"];
    assert_has(&stderr_of(&mut slotcask(&load)), &["--stored"]);
    run(&[&load[..], &["--stored"]].concat(), 0);
    assert_eq!(run(&["--hex", "get", &db, "keys", &hex(b"key")], 0).trim(), hex(MARK));
}
