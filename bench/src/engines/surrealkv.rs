//! SurrealKV 1.2: each put is one write-only transaction. Its commits run on a tokio runtime.

use crate::engine::{Durability, Engine, Outcome, Setup};
use std::path::Path;
use surrealkv::{Error, Mode, Options, Tree, TreeBuilder};
use tokio::runtime::Runtime;

/// Number of attempts at a commit that conflicts with another writer of its key.
const ATTEMPTS: u32 = 1000;

/// One tree with its runtime.
pub struct SurrealKv {
    tree: Tree,
    durability: surrealkv::Durability,
    runtime: Runtime,
}

impl SurrealKv {
    /// The runtime of the commits.
    #[must_use]
    pub fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// As [`Engine::put`], for tasks.
    pub async fn put_async(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        for _ in 0..ATTEMPTS {
            let mut transaction = self.tree.begin_with_mode(Mode::WriteOnly)?;
            transaction.set_durability(self.durability);
            transaction.set(key, value)?;
            match transaction.commit().await {
                Err(Error::TransactionWriteConflict | Error::TransactionRetry) => {
                    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                }
                committed => return Ok(committed?),
            }
        }
        Err(format!("a commit of SurrealKV conflicted {ATTEMPTS} times").into())
    }
}

impl Engine for SurrealKv {
    const NAME: &'static str = "surrealkv";
    type Reader<'a> = surrealkv::Transaction;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let runtime = Runtime::new()?;
        // Zeros ahead of the log's end make its syncs faster, as in slotcask.
        let options = Options::new().with_path(dir.to_owned()).with_wal_preallocation(true);
        let tree = runtime.block_on(TreeBuilder::with_options(options).build_async())?;
        let durability = match setup.durability {
            Durability::Buffered => surrealkv::Durability::Eventual,
            Durability::Sync => surrealkv::Durability::Immediate,
        };
        Ok(Self { tree, durability, runtime })
    }

    fn reader(&self) -> Outcome<Self::Reader<'_>> {
        Ok(self.tree.begin_with_mode(Mode::ReadOnly)?)
    }

    fn get<T>(
        reader: &Self::Reader<'_>,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Outcome<Option<T>> {
        Ok(reader.get(key)?.map(|found| f(&found)))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        self.runtime.block_on(self.put_async(key, value))
    }

    fn settle(&self) -> Outcome<()> {
        Ok(self.tree.flush_wal(true)?)
    }

    fn close(self) -> Outcome<()> {
        Ok(self.runtime.block_on(self.tree.close())?)
    }
}
