//! `redis copy` brings chosen keys of a restored store back to a running server or cluster.

use crate::archives::{options, uploaded};
use crate::clusters::Trio;
use crate::common::{Place, Server, encode, json, refusal, run, slotcask};
use crate::migration::{DESCRIBE, FILL, PATIENT, eval};
use slotcask_import::{Connection, Copied, CopyOptions, Error, Progress, Side, Stage, Wire};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

#[test]
fn chosen_keys_return_to_a_server() {
    let place = Place::new();
    let (url, restored) = (place.at("archive"), place.at("restored"));
    let server = Server::start(&place.db(), &[&options(&url)[..], &PATIENT].concat());
    let (to, mut client) = (server.address.to_string(), server.client());
    eval(server.address, FILL);
    assert_eq!(client.ask("SWAPDB 15 3"), "OK");
    uploaded(&server);
    let expected = eval(server.address, DESCRIBE);
    run(&["restore", &url, &restored], 0);
    assert_eq!([client.ask("FLUSHALL"), client.ask("SET list2500 newer")], ["OK"; 2]);
    let copy =
        |more: &[&str], code| json(&[&["redis", "copy", &restored, &to], more].concat(), code);
    let counts = |more: &[&str]| {
        let copied = copy(more, 0);
        ["keys", "replaced", "kept"].map(|name| copied[name].as_u64().unwrap())
    };

    assert_eq!(counts(&["--match", "*", "--dry-run"]), [17, 0, 1]);
    assert_eq!(copy(&["--match", "list*", "--dry-run"], 0)["sample"][0]["key"], "list3");
    assert_eq!(client.ask("DBSIZE"), ":1");
    assert_eq!(counts(&["string", "--database", "3"]), [1, 0, 0]);
    assert_eq!(client.ask("DBSIZE"), ":1");
    assert_eq!(copy(&["hash2500", "typo"], 1)["missing"], serde_json::json!(["typo"]));
    assert_eq!(copy(&["--match", "typo*"], 1)["keys"], 0);
    assert_eq!(counts(&["number", "--match", "list*"]), [2, 0, 1]);
    assert_eq!(client.ask("GET list2500"), "'newer'");
    assert_eq!(counts(&["list2500", "--replace"]), [1, 1, 0]);
    assert_eq!(counts(&["--match", "*", "--database", "0,3"]), [13, 0, 5]);
    assert_eq!(eval(server.address, DESCRIBE), expected);

    for (arguments, words) in [
        (&[&*restored, &to][..], "no keys are chosen"),
        (&[&restored, &to, "--database", "0", "--replace"], "no keys are chosen"),
        (&[&to, &restored, "k"], "name the directory first"),
        (&[&restored, &format!("redis://{to}"), "k"], "is not an address"),
        (&[&restored, &server.address.port().to_string(), "k"], "is not an address"),
        (&[&url, &to, "k"], "slotcask restore"),
    ] {
        assert!(refusal(slotcask(&["redis", "copy"]).args(arguments), 2).contains(words));
    }
}

/// Makes a list that needs two pieces.
const LONG: &str = "for i = 1, 1001 do redis.call('rpush', 'long', i) end";

#[test]
fn keys_return_through_any_member() {
    let place = Place::new();
    let mut server = Server::start(&place.db(), &PATIENT);
    eval(server.address, LONG);
    assert_eq!(server.client().ask("SET short old"), "OK");
    server.stop();
    // An election ends a copy, and a busy machine misses the default heartbeats.
    let trio = Trio::steady();
    let follower = &trio.servers[(trio.leader(0) + 1) % 3];
    run(&["redis", "copy", &place.db(), &follower.address.to_string(), "--match", "*"], 0);
    let answers =
        ["LLEN long", "PTTL long", "GET short", "DBSIZE"].map(|it| follower.client().ask(it));
    assert_eq!(answers, [":1001", ":-1", "'old'", ":2"]);
}

#[test]
fn a_refusal_names_a_rule_that_suffices() {
    let place = Place::new();
    let mut old = Server::start(&place.db(), &PATIENT);
    eval(old.address, LONG);
    for command in ["COPY long long2 DB 3", "EXPIRE long 100000", "SETNX little old"] {
        assert_eq!(old.client().ask(command), ":1");
    }
    old.stop();
    let server = Server::start(&place.at("new"), &PATIENT);
    let (to, mut client) = (server.address.to_string(), server.client());
    // `Client::ask` turns each tilde into a space.
    let set_user = |rule: &str| {
        let (mut stream, mut answer) = (TcpStream::connect(server.address).unwrap(), [0; 3]);
        stream.write_all(format!("{rule}\r\n").as_bytes()).unwrap();
        stream.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, b"+OK");
    };
    for (user, rights) in [("shop", "+@all -@dangerous"), ("bare", "-@all")] {
        let create =
            format!("ACL SETUSER {user} on >a-long-password-for-tests ~lo* ~little {rights}");
        set_user(&create);
        assert_eq!(client.ask("FLUSHALL"), "OK");
        let mut copy = slotcask(&["redis", "copy", &place.db(), &to, "--match=*", "--user", user]);
        let message = refusal(copy.env("SLOTCASK_SECRET", "a-long-password-for-tests"), 2);
        let rule = message.split('`').find(|it| it.starts_with("ACL")).expect(&message);
        assert!(run(&["redis", "copy", "--help"], 0).contains("+slotcask.extend"));
        set_user(&rule.replace("NAME", user));
        refusal(&mut copy, 0);
        refusal(copy.arg("--replace"), 0);
        assert_eq!(["LLEN long", "DBSIZE"].map(|it| client.ask(it)), [":1001", ":2"]);
    }
}

/// A connection that breaks after a number of bytes, like that of a killed process. It may edit its commands.
struct Breaking(TcpStream, usize, fn(&[u8]) -> Edit);

enum Edit {
    None,
    BreakAt(usize),
    Replace(Vec<u8>),
}

impl Read for Breaking {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.0.read(bytes)
    }
}

impl Write for Breaking {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.2(bytes) {
            Edit::None => {}
            Edit::BreakAt(at) => self.1 = at,
            Edit::Replace(other) => return self.0.write_all(&other).map(|()| bytes.len()),
        }
        if self.1 == 0 {
            // The server runs all complete commands before it closes its side.
            self.0.shutdown(std::net::Shutdown::Write)?;
            io::copy(&mut self.0, &mut io::sink())?;
        }
        self.0.write(&bytes[..bytes.len().min(self.1)]).inspect(|len| self.1 -= len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Wire for Breaking {
    fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.0.set_read_timeout(Some(timeout))
    }
}

/// A client that sends its command after the copy has looked for existing keys.
struct Rival<'a>(&'a Server, &'a str);

impl Progress for Rival<'_> {
    fn begin(&mut self, stage: Stage, _: Option<u64>) {
        if stage == Stage::Load {
            assert_eq!(self.0.client().ask(self.1), "OK");
        }
    }

    fn advance(&mut self, _: u64) {}

    fn notice(&mut self, _: &str) {}

    fn is_interrupted(&self) -> bool {
        false
    }
}

#[test]
fn neither_a_late_writer_nor_a_broken_copy_loses_a_value() {
    let place = Place::new();
    let (server, dump) = (Server::start(&place.db(), &PATIENT), place.at("dump.rdb"));
    let mut client = server.client();
    eval(server.address, "for i = 1, 5000 do redis.call('rpush', 'long', 'item' .. i) end");
    assert_eq!(client.ask("SET short old"), "OK");
    run(&["redis", "export", &server.address.to_string(), &dump], 0);
    let file = std::fs::File::open(dump).unwrap();
    let copy = |replaces, limit| -> Result<Copied, Error> {
        let wire = Breaking(TcpStream::connect(server.address).unwrap(), limit, |_| Edit::None);
        let mut options = CopyOptions::default();
        options.replaces = replaces;
        let target = Connection::new(Side::Target, Box::new(wire))?;
        slotcask_import::copy(
            &file,
            target,
            options,
            &mut Rival(&server, "MSET long new short new"),
        )
    };

    assert_eq!(client.ask("FLUSHALL"), "OK");
    let copied = copy(false, usize::MAX).unwrap();
    assert_eq!((copied.keys, copied.kept), (0, 2));
    assert_eq!(
        ["GET long", "GET short", "DBSIZE"].map(|it| client.ask(it)),
        ["'new'", "'new'", ":2"]
    );

    let half = file.metadata().unwrap().len() as usize / 2;
    assert!(copy(true, half).unwrap_err().to_string().contains("connection"));
    assert_eq!(["GET long", "DBSIZE"].map(|it| client.ask(it)), ["'new'", ":3"]);
    assert_eq!(copy(true, usize::MAX).unwrap().replaced, 2);
    assert_eq!(["LLEN long", "PTTL long"].map(|it| client.ask(it)), [":5000", ":-1"]);
}

/// Exports the keys of a server, and copies them back over a new value of `short`.
fn copy_back(place: &Place, server: &Server, edit: fn(&[u8]) -> Edit) -> Result<Copied, Error> {
    let (dump, mut options) = (place.at("dump.rdb"), CopyOptions::default());
    run(&["redis", "export", &server.address.to_string(), &dump], 0);
    options.replaces = true;
    let wire = Breaking(TcpStream::connect(server.address).unwrap(), usize::MAX, edit);
    let (file, target) =
        (std::fs::File::open(dump)?, Connection::new(Side::Target, Box::new(wire))?);
    slotcask_import::copy(&file, target, options, &mut Rival(server, "SET short new"))
}

#[test]
fn a_copy_that_breaks_before_its_rename_leaves_no_permanent_key() {
    let place = Place::new();
    let server = Server::start(&place.db(), &PATIENT);
    eval(server.address, LONG);
    let edit = |bytes: &[u8]| {
        bytes.windows(6).position(|it| it == b"RENAME").map_or(Edit::None, Edit::BreakAt)
    };
    copy_back(&place, &server, edit).unwrap_err();
    let expires = "return redis.call('pttl', redis.call('keys', 'slotcask-import:*')[1]) > 0";
    assert_eq!(eval(server.address, expires), ":1");
}

#[test]
fn a_key_that_has_expired_at_the_server_replaces_nothing() {
    let place = Place::new();
    let server = Server::start(&place.db(), &PATIENT);
    assert_eq!(server.client().ask("SET short old EXAT 4000000000"), "OK");
    let edit = |bytes: &[u8]| match bytes == encode(&[b"TIME"]) {
        true => Edit::Replace(encode(&[b"EVAL", b"return {'4000000001', '0'}", b"0"])),
        false => Edit::None,
    };
    let copied = copy_back(&place, &server, edit).unwrap();
    assert_eq!(server.client().ask("GET short"), "'new'");
    assert_eq!((copied.keys, copied.replaced, copied.expired), (0, 0, 1));
}
