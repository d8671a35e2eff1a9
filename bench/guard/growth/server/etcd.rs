//! etcd's calls, through the gateway.

use crate::Outcome;
use crate::meter::Meter;
use crate::scale::{Axis, Scale};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

pub struct Client(BufReader<TcpStream>);

impl Client {
    fn connect(address: SocketAddr) -> Outcome<Self> {
        Ok(Self(BufReader::new(super::connect(address)?)))
    }

    /// Sends JSON in which `<text>` stands for the text in base64. Returns the answer; that of a stream is empty.
    fn post(&mut self, route: &str, body: &str) -> Outcome<String> {
        let pieces = body.split(['<', '>']).enumerate().map(|(at, piece)| match at % 2 {
            0 => piece.replace('\'', "\""),
            _ => format!("\"{}\"", BASE64_STANDARD.encode(piece)),
        });
        let body: String = pieces.collect();
        let head = format!(
            "POST /v3/{route} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}",
            body.len()
        );
        self.0.get_mut().write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
        let lines =
            (&mut self.0).lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
        let lines = lines.collect::<Result<Vec<_>, _>>()?;
        let length = lines.iter().find_map(|line| line.strip_prefix("content-length: "));
        let mut answer = vec![0; length.unwrap_or("0").parse()?];
        self.0.read_exact(&mut answer)?;
        let mut has_chunks = length.is_none() && route != "watch";
        while has_chunks {
            let mut line = String::new();
            self.0.read_line(&mut line)?;
            let mut chunk = vec![0; usize::from_str_radix(line.trim(), 16)? + 2];
            self.0.read_exact(&mut chunk)?;
            answer.extend(&chunk[..chunk.len() - 2]);
            has_chunks = chunk.len() > 2;
        }
        let answer = String::from_utf8(answer)?;
        match lines.first() {
            Some(status) if status.contains(" 200") => Ok(answer),
            _ => Err(format!("{route}: {answer}").into()),
        }
    }

    fn put_many(&mut self, prefix: &str, count: u64, value: &str) -> Outcome<()> {
        let puts = (0..count)
            .map(|it| format!("{{'request_put':{{'key':<{prefix}/{it:06}>,'value':<{value}>}}}}"));
        let puts: Vec<String> = puts.collect();
        puts.chunks(100).try_for_each(|some| {
            self.post("kv/txn", &format!("{{'success':[{}]}}", some.join(","))).map(drop)
        })
    }

    /// Puts a key, and compacts all revisions before that.
    fn compact(&mut self) -> Outcome<()> {
        let answer = self.post("kv/put", "{'key':<new>,'value':<value>}")?;
        let revision =
            answer.split_once("\"revision\":\"").and_then(|(_, rest)| rest.split_once('"'));
        let revision = revision.ok_or("an answer has no revision")?.0;
        self.post("kv/compaction", &format!("{{'revision':{revision},'physical':true}}")).map(drop)
    }
}

pub fn fill(address: SocketAddr, scale: &Scale) -> Outcome<()> {
    let mut client = Client::connect(address)?;
    client.put_many("other", scale.of(Axis::OtherRows), "value")?;
    client.put_many("own", scale.of(Axis::Rows), "value")?;
    client.put_many("dead", scale.of(Axis::Dead), "value")?;
    client.post("kv/deleterange", "{'key':<dead/>,'range_end':<dead0>}")?;
    // Records within one block take a read each, and those across two blocks share one. These ten never fit into one
    // block, so their place in the file does not decide the count.
    client.put_many("ten", 10, &"v".repeat(500))
}

/// Returns connections that watch other keys.
pub fn watchers(address: SocketAddr, scale: &Scale) -> Outcome<Vec<Client>> {
    let watcher = |number| {
        let mut client = Client::connect(address)?;
        client.post(
            "watch",
            &format!("{{'create_request':{{'key':<w{number}/>,'range_end':<w{number}0>}}}}"),
        )?;
        Ok(client)
    };
    (0..scale.of(Axis::Waiters)).map(watcher).collect()
}

pub fn measure(meter: &mut Meter<'_>, address: SocketAddr) -> Outcome<()> {
    const SHORT: [(&str, &[(&str, &str)]); 5] = [
        ("put", &[("kv/put", "{'key':<own/000#>,'value':<value>}")]),
        ("get", &[("kv/range", "{'key':<own/000#>}")]),
        (
            "transaction",
            &[(
                "kv/txn",
                "{'compare':[{'key':<new>,'target':'VERSION','version':0}],'success':[{'request_put':{'key':<new>}}],'failure':[{'request_delete_range':{'key':<new>}}]}",
            )],
        ),
        ("range of 10", &[("kv/range", "{'key':<ten/>,'range_end':<ten0>}")]),
        (
            "lease",
            &[
                ("lease/grant", "{'ID':#,'TTL':999}"),
                ("kv/put", "{'key':<leased>,'lease':#}"),
                ("lease/revoke", "{'ID':#}"),
            ],
        ),
    ];
    let mut client = Client::connect(address)?;
    for (name, calls) in SHORT {
        meter.calls(&format!("etcd: {name}"), &mut |number| {
            let number = (100 + number * 23).to_string();
            calls.iter().try_for_each(|(route, body)| {
                client.post(route, &body.replace('#', &number)).map(drop)
            })
        })?;
    }
    meter.once("etcd: whole range", &mut || {
        client.post("kv/range", "{'key':<own/>,'range_end':<own0>}").map(drop)
    })?;
    meter.once("etcd: range with a limit", &mut || {
        client.post("kv/range", "{'key':<own/>,'range_end':<own0>,'limit':1}").map(drop)
    })?;
    meter.rounds("etcd: compaction", &mut |_| client.compact())
}
