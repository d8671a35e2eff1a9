//! Prefetches the keys of the next commands in a pipeline, so that their cache misses overlap.

use crate::commands::options::is;
use crate::server::Server;
use slotcask_resp::peek;

/// Number of commands whose keys are prefetched together.
pub const COMMANDS: usize = 16;

/// Prefetches the keys of the commands at the start of `input`.
pub fn keys(server: &Server, db: u8, input: &[u8]) {
    let keyspace = &server.keyspace;
    if server.cluster.is_none()
        && let Ok(Some(table)) = keyspace.mapping().and_then(|it| keyspace.find(it.slot(db)))
    {
        let mut last = &[][..];
        let keys =
            peek(input).take(COMMANDS).filter(|[_, key]| std::mem::replace(&mut last, key) != *key);
        table.cask.prefetch_keys(keys.map(|[name, key]| (key, !is(name, "SET"))));
    }
}
