//! The ports of a member: their common budget of descriptors, and what they say about roles, followers and secrets.

use crate::clusters::Trio;
use crate::common::{Client, Server, slotcask, wait_for, wait_until};
use crate::pages::{get, pages_of};
use crate::relays::Link;
use std::net::TcpStream;
use std::process::Command;

#[test]
fn idle_clients_of_all_ports_leave_room_for_the_store_and_for_newcomers() {
    let trio = Trio::unstarted();
    let (secret, any) = (trio.place.path("secret").display().to_string(), "127.0.0.1:0");
    let mut serve = slotcask(&["serve", &trio.db(0), "--cluster", &trio.members[0]]);
    serve.args(["--cluster-secret-file", &secret, "--secret-file", &secret]);
    serve.args(["--listen", any, "--sentinel", any, "--etcd", any, "--metrics", any]);
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -n 160 && exec \"$0\" \"$@\""]);
    let mut server = Server::of(limited.arg(serve.get_program()).args(serve.get_args()));
    let pages = pages_of(&mut server);
    let sentinel = server.address_after("sentinel on ");
    let etcd = server.address_after("etcd's API on ");
    let mut subscriber = Client::to(sentinel);
    subscriber.ask("SUBSCRIBE +sdown");
    let ports =
        [server.address, sentinel, etcd, pages.parse().unwrap(), trio.members[0].parse().unwrap()];
    let flood = |port| (0..120).map(move |_| TcpStream::connect(port).unwrap());
    let _idle: Vec<_> = ports.into_iter().flat_map(flood).collect();

    let mut newcomer = Client::to(sentinel);
    // The answer is the same for the right secret and a wrong one.
    assert_eq!(
        [newcomer.ask("AUTH a~secret~that~members~share"), newcomer.ask("AUTH no")],
        ["OK"; 2]
    );
    assert_eq!(subscriber.ask("PING"), "['pong' '']");
    assert!(get(&pages, "/readyz").contains("\r\n\r\nready\n"));
    let open = std::fs::read_dir(format!("/proc/{}/fd", server.child.id())).unwrap().count();
    assert!(open <= 160 - 160 / 4, "{open} descriptors leave too few for data files");
    let mut client = server.client();
    assert_eq!(client.ask("AUTH a~secret~that~members~share"), "OK");
    assert_eq!(client.ask("SET key value"), "OK");
}

#[test]
fn followers_say_that_they_are_replicas_and_wait_counts_them() {
    let mut trio = Trio::with(&["--sentinel", "127.0.0.1:0"]);
    let leader = trio.leader(0);
    let [one, other] = [(leader + 1) % 3, (leader + 2) % 3];
    let mut client = trio.client(one);
    assert!(client.ask("HELLO 2").contains("'role' 'replica'"));
    assert!(trio.client(leader).ask("HELLO 2").contains("'role' 'master'"));
    assert!(client.ask("WAIT x 0").starts_with("-ERR value is not an integer"));
    assert_eq!(client.ask("WAIT 1 -1"), "-ERR timeout is negative");
    for at in [leader, one] {
        let mut client = trio.client(at);
        assert_eq!(client.ask("SET key value"), "OK");
        wait_until("two followers", || client.ask("WAIT 2 0") == ":2");
    }

    let address = trio.servers[one].address_after("sentinel on ");
    let (mut sentinel, mut subscriber) = (Client::to(address), Client::to(address));
    let ports = [leader, other].map(|at| trio.servers[at].address.port());
    wait_until("two replicas that name their master", || {
        let replicas = sentinel.ask("SENTINEL REPLICAS slotcask");
        let link = format!("'ok' 'master-host' '127.0.0.1' 'master-port' '{}'", ports[0]);
        replicas.matches(&link).count() == 2
    });
    subscriber.ask("PSUBSCRIBE [-+]sdown");
    trio.servers[other].child.kill().unwrap();
    let down = format!("'+sdown' 'slave 127.0.0.1:{0} 127.0.0.1 {0} @ slotcask ", ports[1]);
    assert!(std::iter::from_fn(|| subscriber.receive()).any(|message| message.contains(&down)));
    assert_eq!(client.ask("SET key later"), "OK");
    assert_eq!(client.ask("WAIT 2 0"), ":1");
}

#[test]
fn a_member_that_cannot_connect_to_its_leader_is_not_ready() {
    let mut trio = Trio::relayed();
    let deaf = (trio.leader(0) + 1) % 3;
    let pages = pages_of(&mut trio.servers[deaf]);
    trio.relays.as_ref().unwrap().set(Link::Cut, |from, _| from == deaf);
    let page = wait_for("a member that is not ready", || {
        std::thread::sleep(std::time::Duration::from_millis(20));
        Some(get(&pages, "/readyz")).filter(|page| page.contains("cannot connect to the leader"))
    });
    assert!(page.starts_with("HTTP/1.1 503"), "{page}");
}
