//! A web service with users, a unique index, a job queue and a migration. The same code runs on a store and on a cluster.
//!
//! ```sh
//! cargo run -p slotcask-raft --features cluster --example web -- DIRECTORY            # a store
//! cargo run -p slotcask-raft --features cluster --example web -- DIRECTORY --cluster  # a cluster of one member
//! curl -X POST localhost:8080/users/ann@example.org -d Ann
//! curl localhost:8080/users/ann@example.org
//! ```
//!
//! For more members, start each with the addresses of all after `--cluster`, its own `PORT`, and the same `SECRET`.
#![allow(clippy::duplicate_mod, reason = "one file is the service for both")]

use slotcask_raft::as_store::{ClusterOptions, Secret};
use std::time::Duration;
use tokio::net::TcpListener;

/// The service on a store.
#[path = "."]
pub mod on_store {
    use slotcask as db;
    pub mod service;
}

/// The service on a cluster. Only this import differs.
#[path = "."]
pub mod on_cluster {
    use slotcask_raft::as_store as db;
    pub mod service;
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Opens the store or the member that the arguments name, and serves until an error.
pub async fn run(arguments: Vec<String>, listener: TcpListener) -> Result<(), Failure> {
    match &arguments[..] {
        [directory] => on_store::service::serve(slotcask::Store::open(directory)?, listener).await,
        [directory, flag, addresses @ ..] if flag == "--cluster" => {
            let (addresses, secret) = match addresses {
                [] => (vec!["127.0.0.1:0".to_owned()], "a member that is alone".to_owned()),
                all => (
                    all.to_vec(),
                    std::env::var("SECRET").map_err(|_| "set SECRET to 16 characters or more")?,
                ),
            };
            let options = ClusterOptions::new(addresses, Secret::new(secret.as_bytes())?);
            let cluster = slotcask_raft::Cluster::open(directory, &options)?;
            cluster.run_async(|cluster| cluster.wait_ready(Duration::from_secs(60))).await?;
            on_cluster::service::serve(cluster, listener).await
        }
        _ => Err("usage: web DIRECTORY [--cluster [ADDRESS..]]".into()),
    }
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let port = std::env::var("PORT").map_or(Ok(8080), |port| port.parse())?;
    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    println!("listening on http://{}", listener.local_addr()?);
    run(std::env::args().skip(1).collect(), listener).await
}
