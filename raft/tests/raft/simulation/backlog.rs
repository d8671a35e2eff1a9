//! A node applies a large backlog with little memory, both at its start and after a commit.

use super::network::{Network, Port};
use crate::alone::alone;
use crate::notes::Notes;
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::consensus::{Members, Node, NodeConfig};
use slotcask_raft::machine::{Handler, SnapshotPolicy};
use slotcask_raft::store::Payload;
use slotcask_raft::{Entry, GroupId, LogId, RaftLog, RaftLogConfig, Result};
use slotcask_testing::files::status_kib;
use std::sync::Arc;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(30);
/// Number and length of the commands of the backlog.
const COMMANDS: u8 = 64;
const COMMAND_LEN: usize = 400 << 10;
/// Half of the backlog.
const HELD_MAX: u64 = 12 << 20;

/// Returns the free heap to the system, so that no growth hides in it, and resets the peak. Returns the resident bytes.
#[allow(clippy::disallowed_methods, reason = "the file belongs to the kernel, not to a node")]
fn reset_peak() -> u64 {
    slotcask_io::give_back(u64::MAX / 2);
    std::fs::write("/proc/self/clear_refs", "5").unwrap();
    status_kib("VmRSS:") << 10
}

/// Starts a sole voter on a log with a backlog. Returns the most bytes that it has held until all was applied.
async fn apply_backlog(is_committed: bool) -> Result<u64> {
    let env = env_of(1, &SimDisk::new(SimOptions::default()));
    let config = RaftLogConfig::default().segment_size(1 << 20).cache(2, 4096).background(false);
    let log = RaftLog::open_in(env.clone(), "/log", config)?;
    let (group, flushed) = (log.group(GroupId(1)), log.clone());
    tokio::spawn(async move {
        while flushed.poll().is_ok() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    let start = async || {
        let handler = Handler::new(&env, Notes::default(), "/copies", SnapshotPolicy::default())?;
        let port = Arc::new(Port::<Notes> { from: 1, network: Network::new(1) });
        Node::start(1, group.clone(), Arc::new(handler), port, &NodeConfig::default()).await
    };
    let node = start().await?;
    node.initialize(&Members::from([(1, "one".to_owned())])).await?;
    let founded = node.wait_until(PATIENCE, |state| state.applied.is_some()).await?;
    node.stop().await?;

    let (mut last, mut expected) = (group.state().last.unwrap(), Vec::new());
    for number in 0..COMMANDS {
        // An empty command looks like one that is still in the log.
        let command = vec![number; if number % 31 == 0 { 0 } else { COMMAND_LEN }];
        expected.push((command.first().copied(), command.len()));
        last = LogId::new(founded.term, last.index + 1);
        group.append(&[Entry::new(last, Payload::Command(command.into()).encode())])?;
        log.sync()?;
    }
    if is_committed {
        group.commit(last)?;
    }
    let before = reset_peak();
    let node = start().await?;
    node.wait_until(PATIENCE, |state| state.applied >= Some(last)).await?;
    assert_eq!(*node.handler().machine().1.lock().unwrap(), expected);
    Ok((status_kib("VmHWM:") << 10).saturating_sub(before))
}

#[test]
pub fn a_backlog_is_applied_in_bounded_memory() {
    if !cfg!(target_os = "linux") {
        return;
    }
    alone(|| {
        for is_committed in [false, true] {
            let held = super::simulate(1, apply_backlog(is_committed)).unwrap();
            assert!(held < HELD_MAX, "{held} bytes were held; committed before: {is_committed}");
            println!("{held} bytes");
        }
    });
}
