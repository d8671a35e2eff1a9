//! Sequences of calls get the same responses as from etcd 3.5.
//!
//! With `SLOTCASK_TEST_ETCD=PATH`, a real etcd runs `SLOTCASK_TEST_SEQUENCES` sequences (default 300) alongside the
//! server, starting at number `SLOTCASK_TEST_FIRST`. Otherwise the first sequences are compared with a recorded hash of
//! etcd's responses. A run with a real etcd prints that hash.

use super::sequences::Sequence;
use super::*;
use crate::common::times;

/// Number of sequences, and the hash of their transcripts from etcd 3.5.16.
const RECORDED: (usize, u64) = (12, 0x3c94_d5a6_b741_416a);

pub fn real_etcd(binary: &str, place: &Place, address: &str) -> Process {
    let (url, peer) = (format!("http://{address}"), format!("http://{}", super::address()));
    let mut command = Command::new(binary);
    command.arg("--data-dir").arg(place.path("etcd")).stderr(Stdio::null());
    command.args(["--bcrypt-cost", "4"]);
    // etcd 3.5 can read an outdated user from beyond the end of its buffer of uncommitted writes.
    command.args(["--backend-batch-limit", "1"]);
    command.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
    command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
    Process::of(command.args(["--initial-cluster", &format!("default={peer}")]))
}

async fn compare(members: usize) {
    // A busy machine can pause a process for longer than the default election timeout. The others then replace their
    // leader, and a write in flight ends with `Unavailable`, as in etcd. A single etcd has no such answers.
    let options: &[&str] = if members > 1 { &["--cluster-heartbeat", "500ms"] } else { &[] };
    let (servers, mut clients) = (Servers::start(members, options), Vec::new());
    for at in 0..members {
        clients.push(servers.client(at).await);
    }
    let hash = |lines: &[String]| xxhash_rust::xxh3::xxh3_64(lines.join("\n").as_bytes());
    let mut lines = Vec::new();
    let Ok(binary) = std::env::var("SLOTCASK_TEST_ETCD") else {
        for number in 0..RECORDED.0 {
            lines.extend(Sequence::run(number, &clients).await);
        }
        let failed: Vec<_> = lines.iter().filter(|line| line.contains("-> Unavailable")).collect();
        assert!(failed.is_empty(), "{failed:#?}");
        assert_eq!(hash(&lines), RECORDED.1, "SLOTCASK_TEST_ETCD=PATH shows the difference");
        return;
    };
    let address = address();
    let _etcd = real_etcd(&binary, &servers.place, &address);
    let etcd = [connect(&address).await];
    let (sequences, mut different) = (times("SLOTCASK_TEST_SEQUENCES", 300), 0);
    let first = times("SLOTCASK_TEST_FIRST", 0);
    for number in first..first + sequences {
        let (expected, found) =
            tokio::join!(Sequence::run(number, &etcd), Sequence::run(number, &clients));
        if let Some((expected, found)) = expected.iter().zip(&found).find(|(a, b)| a != b) {
            println!("sequence {number}\netcd:     {expected}\nslotcask: {found}");
        }
        different += usize::from(expected != found);
        assert!(different < 5, "the servers have other keys by now");
        lines.extend(expected);
        if number + 1 == RECORDED.0 {
            println!("hash of the first sequences: {:#x}", hash(&lines));
        }
    }
    assert_eq!(different, 0);
    let errors = lines.iter().filter(|line| line.contains(": etcdserver: ")).count();
    println!(
        "{sequences} sequences, {} lines, {errors} of them errors: no difference",
        lines.len()
    );
}

#[tokio::test]
async fn a_single_server_answers_as_etcd_does() {
    compare(1).await;
}

#[tokio::test]
async fn a_cluster_answers_as_etcd_does() {
    compare(3).await;
}
