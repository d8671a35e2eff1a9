//! Deadlines end calls, a script delays no renewal, and a burst of small messages ends no connection.

use super::*;
use crate::common::{Client as Redis, wait_until};
use slotcask_etcd::Code;
use slotcask_etcd::wire::{CampaignRequest, HeaderResponse, LeaseId, LockResponse};
use std::io::{BufReader, Read, Write};

#[tokio::test]
async fn the_server_ends_a_call_at_its_deadline() {
    let servers = Servers::start(1, &[]);
    let client = servers.client(0).await;
    let late = client.call_within::<_, PutResponse>(PUT, pair("key", "", 0), Duration::ZERO).await;
    assert_eq!(late.unwrap_err().code(), Code::DeadlineExceeded);
    let lock = |within| {
        let request = CampaignRequest { name: bytes("job"), ..Default::default() };
        tokio::time::timeout(PATIENCE, client.call_within::<_, LockResponse>(LOCK, request, within))
    };
    let held = lock(PATIENCE).await.unwrap().unwrap();
    let refused = lock(Duration::from_millis(300)).await.expect("the server keeps the time");
    assert_eq!(refused.unwrap_err().code(), Code::DeadlineExceeded);
    assert_eq!(range(&client, everything()).await.kvs[0].key, held.key);
    assert_eq!(get(&client, "key").await, None);
}

#[tokio::test]
async fn a_cluster_renews_leases_while_a_script_holds_up_its_writes() {
    let servers = Servers::start(3, &["--script-time", "600s"]);
    let leader = servers.client(servers.leader().await).await;
    let (lease, revoked) = (grant(&leader, 100).await, grant(&leader, 100).await);
    put(&leader, "held", "", lease).await;
    leader.call::<_, HeaderResponse>(REVOKE, LeaseId { id: revoked }).await.unwrap();
    let renew = async |client: &Client, id| {
        let (_requests, mut answers) =
            client.stream::<_, LeaseResponse>(KEEP_ALIVE, LeaseId { id }).await.unwrap();
        answers.message().await.unwrap().unwrap().ttl
    };
    let redis = || Redis::to(servers.redis[0].parse().unwrap());
    let mut script = redis();
    script.send("EVAL redis.call('set','key','new')~while~true~do~end 0");
    let clients = [servers.client(0).await, servers.client(1).await, servers.client(2).await];
    let waits = async |client: &Client| {
        let within = Duration::from_millis(200);
        client.call_within::<_, PutResponse>(PUT, pair("late", "", 0), within).await.err()
    };
    until("a write that waits", async || waits(&leader).await).await;
    // These writes occupy all messages from the followers to the leader.
    for _ in 0..5 {
        tokio::join!(waits(&clients[0]), waits(&clients[1]), waits(&clients[2]));
    }
    for client in &clients {
        let renewed = async { (renew(client, revoked).await, renew(client, lease).await) };
        let ttls = tokio::time::timeout(PATIENCE, renewed).await;
        assert_eq!(ttls.expect("renewals do not wait for the script"), (0, 100));
    }
    wait_until("a running script", || redis().ask("SCRIPT KILL") == "OK");
    assert!(script.text().contains("Script killed"));
    assert!(get(&leader, "held").await.is_some());
}

/// A frame of HTTP/2.
fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
}

/// Go's client sends each renewal in a frame of its own. Our client would join them.
#[tokio::test]
async fn a_burst_of_renewals_is_answered() {
    const RENEWALS: usize = 25_000;
    let [data, headers, settings, goaway, window] = [0, 1, 4, 7, 8];
    let servers = Servers::start(1, &[]);
    servers.client(0).await;
    let mut stream = std::net::TcpStream::connect(&servers.addresses[0]).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut frames = BufReader::new(stream.try_clone().unwrap());
    let mut receive = || {
        let mut head = [0; 9];
        frames.read_exact(&mut head).unwrap();
        let mut payload = vec![0; head[..3].iter().fold(0, |len, it| len << 8 | usize::from(*it))];
        frames.read_exact(&mut payload).unwrap();
        assert_ne!(head[3], goaway, "{}", payload.escape_ascii());
        (head[3], payload)
    };
    // Both sides open their windows before the burst.
    let windows =
        [frame(settings, 0, 0, &[0, 4, 64, 0, 0, 0]), frame(window, 0, 0, &[64, 0, 0, 0])];
    stream
        .write_all(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &windows.concat()[..]].concat())
        .unwrap();
    while receive().0 != window {}
    // POST and http, then literal fields.
    let mut fields = vec![0x83, 0x86];
    for field in
        [[":path", KEEP_ALIVE], [":authority", "test"], ["content-type", "application/grpc"]]
    {
        fields.push(0);
        field
            .iter()
            .for_each(|text| fields.extend([&[text.len() as u8], text.as_bytes()].concat()));
    }
    let renewals = frame(data, 0, 1, &[0, 0, 0, 0, 2, 8, 1]).repeat(RENEWALS);
    let burst = [frame(settings, 1, 0, &[]), frame(headers, 4, 1, &fields), renewals].concat();
    // After GOAWAY the write may fail; the read then has the reason.
    drop(stream.write_all(&burst));
    let mut answers = Vec::<u8>::new();
    // All answers are equal, and shorter than 256 bytes.
    while answers.get(4).is_none_or(|len| answers.len() < RENEWALS * (5 + usize::from(*len))) {
        let (kind, payload) = receive();
        answers.extend(if kind == data { &payload[..] } else { &[] });
    }
}
