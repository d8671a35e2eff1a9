//! The program of the README. `cargo run -p slotcask --example quickstart`

use slotcask::{Leader, LeaderOptions, Options};
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let store = Options::new().shards(4).open(dir.path().join("leader"))?;
    let prices = store.map::<u32, u64>("prices")?; // small rows of one size get fixed slots
    prices.put(&7, &995)?; // durable when this returns

    let leader = Leader::start(&store, LeaderOptions::new("127.0.0.1:0".parse()?))?;
    let follower = Options::new().leader_addr(leader.address()).open(dir.path().join("copy"))?;
    follower.wait_for(&store.position()?, Duration::from_secs(60))?;

    let price = follower.map::<u32, u64>("prices")?.get(&7)?.ok_or("no price")?;
    println!("the follower reads {price}");
    Ok(())
}
