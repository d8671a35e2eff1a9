//! A Redis or etcd server in the place of a leader is named, and so are the options of these servers.

use crate::common::{Place, Server, assert_fails, run, serve, wait_until};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};

/// Starts a server that answers each request with the result of `answer`, or closes the connection for `None`.
fn imitate(answer: fn(&[u8]) -> Option<&'static [u8]>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 1024];
            let len = stream.read(&mut request).unwrap_or(0);
            // The client may have gone.
            let _ = stream.write_all(answer(&request[..len]).unwrap_or_default());
        }
    });
    address
}

/// Redis answers only complete lines.
fn redis(request: &[u8]) -> Option<&'static [u8]> {
    request.ends_with(b" \r\n").then_some(b"-ERR unknown command 'SCRP'\r\n")
}

fn redis_with_password(request: &[u8]) -> Option<&'static [u8]> {
    redis(request).map(|_| &b"-NOAUTH Authentication required.\r\n"[..])
}

fn etcd(request: &[u8]) -> Option<&'static [u8]> {
    request
        .starts_with(b"GET /version ")
        .then_some(b"HTTP/1.0 200 OK\r\n\r\n{\"etcdserver\":\"3.5.16\"}")
}

#[test]
fn replicaof_names_the_other_product_and_keeps_leading() {
    let (_server, mut client) = Server::with_client(&[]);
    for (other, expected) in [
        (imitate(redis), "is a Redis server"),
        (imitate(redis_with_password), "is a Redis server"),
        (imitate(etcd), "slotcask etcd import"),
    ] {
        client.refuses(&format!("REPLICAOF 127.0.0.1 {}", other.port()), "-ERR", expected);
        assert_eq!(client.ask("SET a 1"), "OK");
    }
}

#[test]
fn the_status_of_a_follower_names_the_other_product() {
    let (server, mut client) = Server::with_client(&["--leader-addr", &imitate(redis).to_string()]);
    wait_until("the explanation", || client.ask("INFO").contains("is a Redis server"));
    assert!(run(&["status", &server.address.to_string()], 0).contains("is a Redis server"));
}

#[test]
fn options_of_other_servers_name_their_equivalent() {
    let place = Place::new();
    let file = |name, text| place.file(name, text);
    let files = [
        file("redis.conf", "# Redis\nport 6379\nmaxclients 5\n"),
        file("etcd.yml", "data-dir: /var/lib/etcd\n"),
        file("serve.toml", "requirepass = \"x\"\n"),
    ];
    for (options, product, equivalent) in [
        (&["--requirepass", "x"][..], "redis-server", "--secret-file"),
        (&["--replicaof", "db1", "6379"], "redis-server", "--leader-addr"),
        (&["--listen-client-urls=http://127.0.0.1:2379"], "etcd", "--etcd ADDRESS"),
        (&["--config", &files[0]], "configuration file of redis-server", "--clients-max"),
        (&["--config", &files[1]], "configuration file of etcd", "slotcask serve DIR"),
        (&["--config", &files[2]], "redis-server", "--secret-file"),
    ] {
        let output = serve(&place.db(), options).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), error.lines().count()), (Some(2), 2), "{error}");
        assert!(error.contains(product) && error.contains(equivalent), "{error}");
    }
}

#[test]
fn a_new_member_refuses_the_directory_of_another_product() {
    let place = Place::new();
    let secret = place.file("secret", "the secret that the members of this test share");
    let address = crate::addresses::free_address().to_string();
    let options = ["--cluster", &address, "--cluster-secret-file", &secret];
    for (file, product) in [("dump.rdb", "Redis"), ("data.mdb", "LMDB")] {
        let dir = place.path(product);
        std::fs::create_dir(&dir).unwrap();
        std::fs::write(dir.join(file), "").unwrap();
        assert_fails(&mut serve(dir.to_str().unwrap(), &options), 2, &["is not a store"]);
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 1);
    }
    // An existing member starts beside such a file.
    drop(Server::start(&place.db(), &options));
    place.file("db/dump.rdb", "");
    drop(Server::start(&place.db(), &options));
}
