//! The commands and options that came after Redis 7.2.

use crate::clusters::Trio;
use crate::common::{Place, Server, wait_until};
use crate::streams::check_table;

const TABLE: &str = include_str!("newer_commands.tsv");

#[test]
fn a_server_answers_as_redis_and_valkey_do() {
    let place = Place::new();
    check_table(TABLE, &mut Server::start(&place.db(), &[]).client());
}

#[test]
fn a_member_of_a_cluster_answers_as_redis_and_valkey_do() {
    let trio = Trio::steady();
    check_table(TABLE, &mut trio.client((trio.leader(0) + 1) % 3));
}

#[test]
fn a_read_of_the_last_entry_waits_for_one() {
    let (_server, [mut reader, mut writer]) = Server::with_clients(&[]);
    writer.ask("XADD old 1 a b");
    reader.send("XREAD BLOCK 0 STREAMS old new $ +");
    wait_until("the reader", || writer.ask("INFO clients").contains("blocked_clients:1"));
    writer.ask("EVAL for~i=1,3~do~redis.call('xadd','new',i,'a',i)~end 0");
    assert_eq!(reader.text(), "[['new' [['3-0' ['a' '3']]]]]");
}
