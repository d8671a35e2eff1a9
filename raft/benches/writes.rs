//! Measures the writes of three nodes in one process:
//! `cargo bench -p slotcask-raft --features openraft --bench writes -- [clients]`.

#![allow(clippy::disallowed_methods, reason = "the program measures in real time")]

#[allow(dead_code, reason = "only the example's cluster is used")]
#[path = "../examples/cluster.rs"]
mod example;

use example::{Cluster, Outcome};
use slotcask_raft::{Entry, GroupId, LogId, RaftLog, RaftLogConfig};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Measures writes per second of `clients`, each with one write in flight, and for comparison the synced writes of a
/// single log.
async fn load(root: &Path, clients: u64, time: Duration) -> Outcome<()> {
    let alone = RaftLog::open(root.join("alone"), RaftLogConfig::default())?;
    let (group, start, mut index) = (alone.group(GroupId(0)), Instant::now(), 0);
    while start.elapsed() < time {
        index += 1;
        group.append(&[Entry::new(LogId::new(1, index), vec![7; 100])])?;
        alone.sync()?;
    }
    let alone_rate = index as f64 / start.elapsed().as_secs_f64();
    alone.close()?;
    let cluster = Cluster::of_three(root).await?;
    cluster.leader().await?;
    let (cluster, start) = (Arc::new(cluster), Instant::now());
    let write = |client: u64| {
        let cluster = cluster.clone();
        async move {
            let mut count = 0;
            while start.elapsed() < time {
                let key = format!("key-{client}-{}", count % 100);
                // The error type cannot be sent to another thread.
                cluster.write(&key, &"x".repeat(80)).await.map_err(|error| error.to_string())?;
                count += 1;
            }
            Ok::<u64, String>(count)
        }
    };
    let mut written = 0;
    for count in futures_util::future::join_all((0..clients).map(write)).await {
        written += count?;
    }
    let rate = written as f64 / start.elapsed().as_secs_f64();
    println!(
        "{clients} clients write {rate:.0} times a second, one log alone {alone_rate:.0}: {:.1} times",
        rate / alone_rate
    );
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let is_measured = std::env::args().any(|argument| argument == "--bench");
    let time = Duration::from_millis(if is_measured { 5000 } else { 50 });
    let clients = std::env::args().skip(1).find(|it| !it.starts_with("--"));
    let dir = tempfile::tempdir()?;
    load(dir.path(), clients.map_or(Ok(256), |it| it.parse())?, time).await
}
