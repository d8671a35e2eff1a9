//! The families of Redis's commands.

use crate::Outcome;
use crate::meter::Meter;
use crate::scale::{Axis, Scale};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

/// Each family, and the commands of one call. `#` stands for the number of an element. A call undoes its changes.
const SHORT: [(&str, &str); 22] = [
    (
        "strings",
        "SET new v; GET new; MSET new v newer v; MGET new newer; APPEND new v; GETDEL new; DEL newer",
    ),
    ("counters", "INCR count; DECRBY count 1; INCRBYFLOAT float 1; DEL count float"),
    ("expiry", "SET new v EX 999; TTL new; DEL new; EXPIRE hash 999; TTL hash; PERSIST hash"),
    ("keys", "EXISTS hash missing; TYPE list; OBJECT ENCODING zset; TOUCH set; DBSIZE"),
    ("rename", "RENAME zset renamed; RENAME renamed zset"),
    ("transaction", "WATCH hash; MULTI; HSET hash f# v; SET new v; DEL new; EXEC"),
    ("script", "EVAL return(redis.call('hget',KEYS[1],'f#')) 1 hash"),
    ("publish", "PUBLISH channel message"),
    ("info", "INFO keyspace"),
    (
        "reads of a big string",
        "GETBIT big #; GETRANGE big # 999; STRLEN big; EXISTS big; TYPE big; TTL big",
    ),
    (
        "changes of a big string",
        "SETBIT changed # 1; SETRANGE changed # v; BITFIELD changed INCRBY u8 # 1; APPEND changed v",
    ),
    ("hyperloglog", "PFADD log #; PFCOUNT log; DEL log"),
    (
        "hash",
        "HGET hash f#; HMGET hash f# f1; HLEN hash; HSET hash new v; HINCRBY hash count 1; HDEL hash new count",
    ),
    ("set", "SISMEMBER set m#; SCARD set; SADD set new; SMOVE set brief new; DEL brief"),
    (
        "list",
        "LPUSH list v; RPUSH list v; LINDEX list #; LSET list # v; LRANGE list 0 9; LPOP list; LTRIM list 0 -2",
    ),
    (
        "sorted set",
        "ZADD zset -1 new; ZRANK zset m#; ZCOUNT zset # +inf; ZRANGE zset # +inf BYSCORE LIMIT 0 10; ZPOPMIN zset",
    ),
    (
        "geo",
        "GEOADD geo 90 1 new; GEOPOS geo new; GEOSEARCH geo FROMLONLAT 90 1 BYRADIUS 1 km; ZREM geo new",
    ),
    (
        "stream",
        "XADD stream * f v; XLEN stream; XRANGE stream # + COUNT 10; XREVRANGE stream + - COUNT 1; XREAD COUNT 1 STREAMS stream #",
    ),
    (
        "consumer group",
        "XREADGROUP GROUP group one COUNT 1 STREAMS stream >; XCLAIM stream group two 0 #-1; XPENDING stream group - + 1; XACK stream group 1-1",
    ),
    ("blocking pop", "RPUSH jobs v; BLPOP jobs 1"),
    ("step of a collection's scan", "HSCAN hash 0; SSCAN set 0; ZSCAN zset 0"),
    ("random members", "HRANDFIELD hash; SRANDMEMBER set; ZRANDMEMBER zset"),
];

/// The same for the families that pass over their data.
const LONG: [(&str, &str); 6] = [
    ("whole big string", "GET big; BITCOUNT changed"),
    ("whole collections", "HVALS hash; LRANGE list 0 -1; ZRANGE zset 0 -1; XRANGE stream - +"),
    ("search in a list", "LPOS list missing"),
    ("combination of sets", "SINTERCARD 2 set set"),
    ("keys by pattern", "KEYS none*"),
    ("copy and delete", "COPY list copy; DEL copy"),
];

pub struct Client(BufReader<TcpStream>);

impl Client {
    pub fn connect(address: SocketAddr) -> Outcome<Self> {
        Ok(Self(BufReader::new(super::connect(address)?)))
    }

    /// Runs commands that are separated by `; `, one after another. Returns the first text of the last answer.
    pub fn run(&mut self, commands: &str) -> Outcome<String> {
        commands.split("; ").try_fold(String::new(), |_, command| {
            self.send(command)?;
            self.answer().map_err(|error| format!("{command:.40}: {error}").into())
        })
    }

    fn send(&mut self, command: &str) -> Outcome<()> {
        let words: Vec<String> =
            command.split(' ').map(|it| format!("${}\r\n{it}\r\n", it.len())).collect();
        Ok(self
            .0
            .get_mut()
            .write_all(format!("*{}\r\n{}", words.len(), words.concat()).as_bytes())?)
    }

    fn answer(&mut self) -> Outcome<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        match line.trim_end().split_at_checked(1).ok_or("the connection is closed")? {
            ("-", error) => Err(error.into()),
            ("$", length) if length != "-1" => {
                let mut text = vec![0; length.parse::<usize>()? + 2];
                self.0.read_exact(&mut text)?;
                Ok(String::from_utf8_lossy(&text).trim_end().to_owned())
            }
            ("*", length) => {
                let items = (0..length.parse::<i64>()?).map(|_| self.answer());
                Ok(items.collect::<Outcome<Vec<_>>>()?.into_iter().next().unwrap_or_default())
            }
            (_, text) => Ok(text.to_owned()),
        }
    }

    /// Sends `start` and 100 copies of `item` at a time, with `#` replaced by the numbers from 1 to `count`.
    fn fill(&mut self, start: &str, item: &str, count: u64) -> Outcome<()> {
        let items: Vec<String> = (1..=count).map(|it| item.replace('#', &it.to_string())).collect();
        items
            .chunks(100)
            .try_for_each(|some| self.run(&format!("{start} {}", some.join(" "))).map(drop))
    }

    /// Sends a command for each number from 1 to `count`, in pipelines.
    fn each(&mut self, command: &str, count: u64) -> Outcome<()> {
        for first in (1..=count).step_by(100) {
            let mut numbers = first..=count.min(first + 99);
            numbers.clone().try_for_each(|it| self.send(&command.replace('#', &it.to_string())))?;
            numbers.try_for_each(|_| self.answer().map(drop))?;
        }
        Ok(())
    }
}

pub fn fill(address: SocketAddr, scale: &Scale) -> Outcome<()> {
    let mut client = Client::connect(address)?;
    let (rows, others, dead) =
        (2 * scale.of(Axis::Rows), 2 * scale.of(Axis::OtherRows), scale.of(Axis::Dead));
    client.fill("MSET", "key# value", others)?;
    client.each(&format!("HSET other# field {}", "v".repeat(2500)), others / 20)?;
    client.fill("MSET", "dead# value", dead)?;
    client.fill("DEL", "dead#", dead)?;
    client.each("SET expired# value PX 1", dead)?;
    client.fill("HSET hash", "f# value", rows)?;
    // A command that reads over 1,024 parts starts again on a thread, where a read costs more. Intersections of both
    // sizes must run there.
    client.fill("SADD set", "m#", 2 * rows)?;
    client.fill("RPUSH list", "element#", rows)?;
    client.fill("ZADD zset", "# m#", rows)?;
    client.fill("GEOADD geo", "1.# 2.# m#", rows)?;
    client.each("XADD stream #-1 field value", rows)?;
    client.run(&format!(
        "XGROUP CREATE stream group 0; XREADGROUP GROUP group one COUNT {} STREAMS stream >",
        rows - 20
    ))?;
    let big = "v".repeat(5 * scale.of(Axis::Value) as usize);
    client.run(&format!("SET big {big}; SET changed {big}; APPEND changed v")).map(drop)
}

/// Fills the cache. A long value enters it only after several reads.
pub fn warm(address: SocketAddr, scale: &Scale) -> Outcome<()> {
    let (mut client, others) = (Client::connect(address)?, 2 * scale.of(Axis::OtherRows));
    client.fill("MGET", "key#", others)?;
    client.each("HLEN other#", others / 20)?;
    let collections =
        "HVALS hash; SMEMBERS set; LRANGE list 0 -1; ZRANGE zset 0 -1; ZSCAN zset 0 COUNT 99999";
    let commands = format!("{}{collections}; XRANGE stream - +", "GET big; ".repeat(4));
    client.run(&commands).map(drop)
}

/// Returns connections that wait for other keys, watch them, and have subscribed to other channels.
pub fn waiters(address: SocketAddr, scale: &Scale) -> Outcome<Vec<Client>> {
    let mut clients = Vec::new();
    for number in 0..scale.of(Axis::Waiters) {
        let (mut waiter, mut subscriber) = (Client::connect(address)?, Client::connect(address)?);
        waiter.run(&format!("WATCH watched{number}"))?;
        waiter.send(&format!("BLPOP empty{number} 0"))?;
        subscriber.run(&format!("SUBSCRIBE channel{number}"))?;
        clients.extend([waiter, subscriber]);
    }
    Ok(clients)
}

pub fn measure(meter: &mut Meter<'_>, address: SocketAddr) -> Outcome<()> {
    let mut client = Client::connect(address)?;
    for (family, commands) in SHORT {
        meter.calls(&format!("redis: {family}"), &mut |number| {
            client.run(&commands.replace('#', &(100 + number * 61).to_string())).map(drop)
        })?;
    }
    meter.rounds("redis: scan", &mut |_| {
        let mut cursor = "0".to_owned();
        loop {
            cursor = client.run(&format!("SCAN {cursor} MATCH none* COUNT 1000"))?;
            if cursor == "0" {
                return Ok(());
            }
        }
    })?;
    for (family, commands) in LONG {
        meter.rounds(&format!("redis: {family}"), &mut |_| client.run(commands).map(drop))?;
    }
    Ok(())
}
