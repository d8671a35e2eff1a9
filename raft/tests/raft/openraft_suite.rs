//! openraft's test suite for storage, on a real and a simulated disk. Each case has its own log and state machine.

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use slotcask::Options;
use slotcask_io::sim::env_of;
use slotcask_io::{Env, OsOptions, SimDisk, SimOptions};
use slotcask_raft::consensus::adapter::{LogStore, Machine, TypeConfig};
use slotcask_raft::machine::{Handler, SnapshotPolicy};
use slotcask_raft::store::StoreMachine;
use slotcask_raft::{GroupId, RaftLog, RaftLogConfig};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

struct Real;
struct Simulated;

type Parts = (LogStore, Machine<StoreMachine>);

/// Creates a log with small segments and a tiny cache, so that most entries are read from disk.
fn parts(env: &Env, root: &Path) -> Parts {
    let config = RaftLogConfig::default().segment_size(64 << 10).size_max(1 << 20).cache(2, 4096);
    let log = RaftLog::open_in(env.clone(), root.join("log"), config).unwrap();
    let options = Options::new().log_size(1 << 20);
    let machine = StoreMachine::open(env, root.join("machine"), options).unwrap();
    let handler =
        Handler::new(env, machine, root.join("snapshots"), SnapshotPolicy::default()).unwrap();
    (LogStore::new(log.group(GroupId(3))), Machine::new(Arc::new(handler)))
}

impl StoreBuilder<TypeConfig, LogStore, Machine<StoreMachine>, TempDir> for Real {
    async fn build(
        &self,
    ) -> Result<(TempDir, LogStore, Machine<StoreMachine>), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let (log, machine) = parts(&Env::system(OsOptions::default()), dir.path());
        Ok((dir, log, machine))
    }
}

impl StoreBuilder<TypeConfig, LogStore, Machine<StoreMachine>, ()> for Simulated {
    async fn build(
        &self,
    ) -> Result<((), LogStore, Machine<StoreMachine>), StorageError<TypeConfig>> {
        let disk = SimDisk::new(SimOptions::default());
        let (log, machine) = parts(&env_of(3, &disk), Path::new("/"));
        Ok(((), log, machine))
    }
}

#[test]
fn the_suite_of_openraft_on_a_real_disk() {
    TypeConfig::run(async { Suite::test_all(Real).await.unwrap() });
}

#[test]
fn the_suite_of_openraft_on_a_simulated_disk() {
    TypeConfig::run(async { Suite::test_all(Simulated).await.unwrap() });
}
