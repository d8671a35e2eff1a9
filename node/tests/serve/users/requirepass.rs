//! `CONFIG SET requirepass` changes the user `default`.

use super::{Port, log_in};
use crate::clusters::Trio;
use crate::common::{Place, Server};

#[test]
fn it_replaces_the_password_on_a_server_and_on_all_members() {
    let place = Place::new();
    let (server, trio) = (Server::start(&place.db(), &[]), Trio::steady());
    let leader = trio.leader(0);
    for (near, far) in
        [(&server, &server), (&trio.servers[(leader + 1) % 3], &trio.servers[leader])]
    {
        let mut admin = near.client();
        admin.ok("CONFIG SET requirepass first");
        admin.ok("CONFIG SET requirepass word");
        admin.gets("CONFIG SET timeout 0 requirepass first", "-ERR CONFIG SET failed");
        admin.ok("ACL SETUSER tuner on >word +config");
        log_in(near.address, "tuner").gets("CONFIG SET requirepass first", "-NOPERM ");
        far.client().gets("AUTH first", "-WRONGPASS ");
        far.client().gets("GET a", "-NOAUTH ");
        assert_eq!(log_in(far.address, "default").ask("CONFIG SET requirepass ''"), "OK");
        far.client().gets("GET a", "nil");
    }
}

#[test]
fn it_does_not_pretend_to_replace_a_secret() {
    let (place, secret) = (Place::new(), "0123456789abcdef0123456789abcdef");
    let (_server, mut client) = place.serve(&["--secret-file", &place.file("secret", secret)]);
    client.ok(&format!("AUTH {secret}"));
    assert!(client.say("CONFIG SET requirepass word").contains("--secret-file"));
}
