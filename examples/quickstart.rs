//! The program of the README. `cargo run -p slotcask --example quickstart`

use slotcask::{Follower, FollowerOptions, Leader, LeaderOptions, Options};
use std::time::Duration;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let store = Options::new().shards(4).open(dir.path().join("leader"))?;
    let prices = store.fixed_map::<u32, u64>("prices")?; // one slot per row
    prices.put(&7, &995)?; // durable when this returns

    let leader = Leader::start(&store, LeaderOptions::new("127.0.0.1:0".parse()?))?;
    let leader_addr = leader.address().to_string();
    let follower = Follower::start(dir.path().join("copy"), leader_addr, FollowerOptions::new())?;
    assert!(follower.wait_until_current(Duration::from_secs(60)));

    let copy = follower.store().ok_or("no copy")?;
    let price = copy.fixed_map::<u32, u64>("prices")?.get(&7)?.ok_or("no price")?;
    println!("the follower reads {price}");
    Ok(())
}
