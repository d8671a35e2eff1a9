//! Streams, HyperLogLogs, places and `SORT`. `waiters` has the tests of blocking reads.

use crate::clusters::Trio;
use crate::common::{Client, Place, Server};

const TABLE: &str = include_str!("streams.tsv");

/// Sends the commands of a table, and compares their answers.
pub fn check_table(table: &str, client: &mut Client) {
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        let (command, expected) = line.split_once('\t').expect("a command, a tab, an answer");
        client.raw(format!("{command}\r\n").as_bytes());
        assert_eq!(client.receive().unwrap(), expected, "{command}");
    }
}

#[test]
fn a_server_answers_as_redis_does() {
    let place = Place::new();
    check_table(TABLE, &mut Server::start(&place.db(), &[]).client());
}

#[test]
fn a_member_of_a_cluster_answers_as_redis_does() {
    let trio = Trio::steady();
    let leader = trio.leader(0);
    assert_eq!(trio.client(leader).ask("CONFIG SET stream-node-max-entries 2"), "OK");
    check_table(TABLE, &mut trio.client((leader + 1) % 3));
}

#[test]
fn a_stream_with_parts_keeps_its_groups_after_a_kill_and_in_a_copy() {
    let place = Place::new();
    let (mut server, mut client) = place.serve(&["--script-time", "10m"]);
    client.ask("EVAL for~i=1,1000~do~redis.call('xadd','s',i,'job',i)~end 0");
    client.ask("XGROUP CREATE s g 0");
    client.ask("XREADGROUP GROUP g a COUNT 600 STREAMS s >");
    client.ask("XAUTOCLAIM s g b 0 101 COUNT 50");
    assert_eq!([client.ask("XACK s g 1 120"), client.ask("XTRIM s MINID 10")], [":2", ":9"]);
    let before = client.ask("XINFO STREAM s FULL COUNT 0");
    server.kill();

    let (_server, mut client) = place.serve(&[]);
    assert_eq!(client.ask("COPY s copy"), ":1");
    assert_eq!(client.ask("XPENDING s g"), "[:598 '2-0' '600-0' [['a' '549'] ['b' '49']]]");
    let next = client.ask("XREADGROUP GROUP g a COUNT 1 STREAMS s >");
    assert_eq!(next, "[['s' [['601-0' ['job' '601']]]]]");
    assert_eq!(client.ask("XINFO STREAM copy FULL COUNT 0"), before);
}
