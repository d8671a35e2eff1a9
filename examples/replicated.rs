//! A leader and a follower in one process: `cargo run --release --example replicated`.

use slotcask::{Follower, FollowerOptions, Leader, LeaderOptions, Store};
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let patience = Duration::from_secs(60);

    let store = Store::open(dir.path().join("leader"))?;
    let pages = store.cask("pages")?;
    pages.put("/", "hello")?;
    let leader = Leader::start(&store, LeaderOptions::new("127.0.0.1:0".parse()?))?;

    let options = FollowerOptions::new();
    let follower = Follower::start(dir.path().join("copy"), leader.address().to_string(), options)?;
    if !follower.wait_until_current(patience) {
        return Err(format!("the follower did not catch up: {:?}", follower.status()).into());
    }
    pages.put("/news", "replicated")?;
    leader.wait_replicas(1, patience)?;

    let copy = follower.store().ok_or("the follower has no copy")?;
    for page in copy.open_cask("pages")?.iter() {
        let (path, text) = page?;
        println!("{} {}", String::from_utf8_lossy(&path), String::from_utf8_lossy(&text));
    }
    println!("{}", copy.cask("pages")?.put("/", "not here").unwrap_err());

    // Stop the leader, and promote the follower.
    drop(leader);
    store.close()?;
    let store = follower.promote()?;
    store.cask("pages")?.put("/", "here now")?;
    store.close()?;
    Ok(())
}
