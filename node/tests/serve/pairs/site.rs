//! An encrypted store with three shards, tables of a program, and users and keys of both APIs.

use crate::common::{Client, PATIENCE, Place, Server, encode, json, run, wait_until};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use std::io::{BufRead, Read, Write};
use std::net::TcpStream;

/// Names of a program's tables, and the options that create them.
pub const TABLES: [(&str, &[&str]); 4] = [
    ("fixed", &["--key-len", "1", "--value-len", "1", "--expiry"]),
    ("cask", &["--kind", "cask"]),
    ("ordered", &["--kind", "cask", "--ordered"]),
    ("large", &["--large"]),
];
pub const ETCD: [&str; 4] = ["--etcd", "127.0.0.1:0", "--etcd-bcrypt-cost", "4"];
/// Name of a user of each API, which no encrypted file may show.
pub const USER: &str = "secret-user";

pub struct Site {
    pub place: Place,
    pub key: String,
}

impl Site {
    /// Creates the store `db`. Each table has the row `a`, and the row `b` with a time to live.
    pub fn new(tables: &[(&str, &[&str])]) -> Self {
        let place = Place::new();
        let (db, key) = (place.db(), place.file("key", &"5e".repeat(32)));
        let site = Self { place, key };
        let small = site.options().shards(3).segment_size(256 << 10).log_size(6 << 20);
        small.open(&db).unwrap().close().unwrap();
        let rows =
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"2\",\"ttl_ms\":3600000}\n";
        let rows = site.place.file("rows.ndjson", rows);
        for (name, options) in tables {
            site.run(&[&["load", &db, name, &rows], *options].concat());
        }
        site
    }

    pub fn options(&self) -> slotcask::Options {
        slotcask::Options::new().encryption(slotcask::EncryptionKeys::new([0x5e; 32]))
    }

    pub fn path(&self, name: &str) -> String {
        self.place.at(name)
    }

    /// Runs a verb with the key, and returns its output.
    #[track_caller]
    pub fn run(&self, arguments: &[&str]) -> String {
        run(&[&["--key-file", &self.key], arguments].concat(), 0)
    }

    pub fn serve(&self, name: &str, options: &[&str]) -> (Server, Etcd) {
        let options = [&["--key-file", &self.key], &ETCD[..], options].concat();
        let mut server = Server::start(&self.path(name), &options);
        let etcd = Etcd::of(&mut server);
        (server, etcd)
    }

    /// Asserts that a table of a closed store has the rows of [`Site::new`].
    #[track_caller]
    pub fn assert_table(&self, dir: &str, table: &str) {
        let rows = json(&["--key-file", &self.key, "scan", dir, table], 0);
        let row =
            |row: &Value| format!("{} {} {}", row["key"], row["value"], row["ttl_ms"].is_u64());
        let mut rows: Vec<String> = rows.as_array().unwrap().iter().map(row).collect();
        rows.sort();
        assert_eq!(rows, [r#""a" "1" false"#, r#""b" "2" true"#], "{table} in {dir}");
    }
}

/// A client of etcd's JSON gateway.
pub struct Etcd {
    address: String,
    header: String,
}

impl Etcd {
    pub fn of(server: &mut Server) -> Self {
        let mut lines = (&mut server.output).lines().map(Result::unwrap);
        let line = lines.find(|line| line.contains("etcd")).unwrap();
        Self { address: line.rsplit([' ', '/']).next().unwrap().to_owned(), header: String::new() }
    }

    pub fn call(&self, route: &str, body: &Value) -> Value {
        let (mut stream, body) = (TcpStream::connect(&self.address).unwrap(), body.to_string());
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let head = format!("POST /v3/{route} HTTP/1.0\r\n{}", self.header);
        write!(stream, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
    }

    #[track_caller]
    pub fn ok(&self, route: &str, body: &Value) -> Value {
        let answer = self.call(route, body);
        assert!(answer["error"].is_null(), "{route}: {answer}");
        answer
    }

    pub fn get(&self, key: &str) -> Value {
        self.call("kv/range", &json!({ "key": BASE64_STANDARD.encode(key) }))
    }

    #[track_caller]
    pub fn log_in(&self, name: &str) -> Self {
        let answer = self.ok("auth/authenticate", &json!({ "name": name, "password": "word" }));
        let header = format!("Authorization: {}\r\n", answer["token"].as_str().unwrap());
        Self { address: self.address.clone(), header }
    }
}

/// Gives each API the key `app` with a time to live, and a user who may use only such keys.
pub fn add_users(server: &Server, etcd: &Etcd) {
    let mut admin = server.client();
    admin.raw(&encode(
        &["ACL", "SETUSER", USER, "on", ">word", "~app*", "+@all"].map(str::as_bytes),
    ));
    assert_eq!([admin.text(), admin.ask("SET app 1 EX 3600")], ["OK", "OK"]);
    let key = BASE64_STANDARD.encode("app");
    for (route, body) in [
        ("lease/grant", json!({ "ID": 7, "TTL": 3600 })),
        ("kv/put", json!({ "key": key, "lease": 7 })),
        ("auth/user/add", json!({ "name": "root", "password": "word" })),
        ("auth/user/grant", json!({ "user": "root", "role": "root" })),
        ("auth/user/add", json!({ "name": USER, "password": "word" })),
        ("auth/role/add", json!({ "name": "app" })),
        ("auth/role/grant", json!({ "name": "app", "perm": { "permType": 2, "key": key } })),
        ("auth/user/grant", json!({ "user": USER, "role": "app" })),
        ("auth/enable", json!({})),
    ] {
        etcd.ok(route, &body);
    }
}

#[track_caller]
pub fn log_in(server: &Server) -> Client {
    let mut client = server.client();
    assert_eq!(client.ask(&format!("AUTH {USER} word")), "OK");
    client
}

/// Asserts that a server has the keys, users and permissions of [`add_users`].
pub fn assert_users(server: &Server, etcd: &Etcd) {
    let mut client = log_in(server);
    assert_eq!(client.ask("GET app"), "'1'");
    assert!((1..=3600).contains(&client.ask("TTL app")[1..].parse::<i64>().unwrap()));
    assert_eq!(client.ask("GET other"), "-NOPERM No permissions to access a key");
    assert_eq!(etcd.get("app")["error"], "etcdserver: user name is empty");
    let user = etcd.log_in(USER);
    assert_eq!(user.get("app")["kvs"][0]["lease"], "7");
    assert_eq!(user.ok("lease/timetolive", &json!({ "ID": 7 }))["grantedTTL"], "3600");
    assert_eq!(user.get("other")["error"], "etcdserver: permission denied");
}

/// Waits for the first base of a server's archive, so that later writes reach the archive as log.
pub fn await_base(server: &Server) {
    let mut client = server.client();
    wait_until("a base", || client.ask("INFO persistence").contains("archive_state:archiving"));
}
