//! Random commands get the same answers from this server and from Redis, if one is installed.

use crate::common::{Client, Place, Server, times};
use crate::replies::Redis;

/// Placeholders in the templates: K is a key, V a value, N a number, and P a position in a value.
const TEMPLATES: &[&str] = &[
    "GET K",
    "SET K V",
    "SET K V NX",
    "SET K V XX GET",
    "SET K V KEEPTTL",
    "SET K V EX 1000",
    "SETNX K V",
    "GETSET K V",
    "GETDEL K",
    "GETEX K PERSIST",
    "GETEX K EX 2000",
    "APPEND K V",
    "STRLEN K",
    "DEL K K",
    "UNLINK K",
    "EXISTS K K K",
    "TYPE K",
    "TOUCH K K",
    "MGET K K K",
    "MSET K V K V",
    "MSETNX K V K V",
    "INCR K",
    "DECR K",
    "INCRBY K N",
    "DECRBY K N",
    "INCRBYFLOAT K N",
    "SETRANGE K P V",
    "GETRANGE K N N",
    "SUBSTR K N N",
    "EXPIRE K 1000",
    "EXPIRE K -1 NX",
    "PERSIST K",
    "SETBIT K P 1",
    "SETBIT K P 0",
    "GETBIT K P",
    "BITCOUNT K",
    "BITCOUNT K N N",
    "BITCOUNT K N N BIT",
    "BITPOS K 1",
    "BITPOS K 0",
    "BITPOS K 0 N",
    "BITPOS K 1 N N",
    "BITPOS K 0 N N BIT",
    "BITPOS K 1 N N BIT",
    "BITOP AND K K K",
    "BITOP OR K K K K",
    "BITOP XOR K K K",
    "BITOP NOT K K",
    "BITFIELD K GET u8 P INCRBY i5 P N",
    "BITFIELD K OVERFLOW SAT SET u7 P N INCRBY u3 P N GET i64 P",
    "BITFIELD K OVERFLOW FAIL INCRBY i4 P N SET i9 #P N",
    "BITFIELD_RO K GET u63 P",
    "LCS K K",
    "LCS K K LEN",
    "LCS K K IDX WITHMATCHLEN",
    "RENAME K K",
    "RENAMENX K K",
    "COPY K K",
    "COPY K K REPLACE",
    "OBJECT REFCOUNT none",
    "LPUSH K V V",
    "RPUSH K V V V",
    "LPUSHX K V",
    "RPUSHX K V",
    "LPOP K",
    "RPOP K N",
    "BLPOP K K 0.001",
    "BRPOP K K 0.001",
    "LLEN K",
    "LINDEX K N",
    "LRANGE K N N",
    "LTRIM K N N",
    "LSET K N V",
    "LREM K N V",
    "DBSIZE",
    "MULTI",
    "EXEC",
    "EXEC",
    "DISCARD",
    "WATCH K",
    "UNWATCH",
    "GET",
    "INCR K K",
    "nonsense",
];

const VALUES: [&str; 12] = [
    "1",
    "-7",
    "10",
    "3.5",
    "abc",
    "ohmytext",
    "mynewtext",
    "''",
    "9223372036854775807",
    "\u{7f}x",
    "0",
    "aaaaaaaaaaaaaaaaaaaaaaaaaa",
];

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn command(&mut self) -> String {
        let template = TEMPLATES[self.below(TEMPLATES.len())];
        let words = template.split(' ').map(|word| match word {
            "K" => format!("k{}", self.below(5)),
            "V" => VALUES[self.below(VALUES.len())].to_owned(),
            "N" => (self.below(40) as i64 - 20).to_string(),
            "P" => self.below(90).to_string(),
            "#P" => format!("#{}", self.below(9)),
            word => word.to_owned(),
        });
        words.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn random_commands_have_the_answers_of_redis() {
    let place = Place::new();
    let Some(redis) = Redis::start(&place) else { return };
    let server = Server::start(&place.db(), &[]);
    let (mut ours, mut theirs) = (server.client(), Client::to(redis.address));
    let mut random = Random(7);
    let mut last = Vec::new();
    for number in 0..times("SLOTCASK_COMMANDS", 4000) {
        if number % 1000 == 0 {
            for client in [&mut ours, &mut theirs] {
                client.ask("DISCARD");
            }
            let version = format!("HELLO {}", 2 + number / 1000 % 2);
            assert_eq!(
                ours.ask(&version).contains("proto"),
                theirs.ask(&version).contains("proto")
            );
        }
        let command = random.command();
        let (ours, theirs) = (ours.ask(&command), theirs.ask(&command));
        last.push(format!("{command} => {theirs}"));
        let shown = &last[last.len().saturating_sub(30)..];
        assert_eq!(ours, theirs, "command {number}:\n{}", shown.join("\n"));
    }
}
