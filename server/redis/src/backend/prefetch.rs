//! Prefetches the keys of a pipeline or of one command, so that their cache misses overlap. A member of a cluster
//! prefetches nothing.

use crate::server::Server;
use crate::words::is;
use slotcask_resp::peek;

/// Number of keys that are prefetched together.
pub const COUNT: usize = 16;

/// Prefetches the first key of each command at the start of `input`.
pub fn commands(server: &Server, db: u8, input: &[u8]) {
    let mut last = &[][..];
    let firsts =
        peek(input).take(COUNT).filter(|[_, key]| std::mem::replace(&mut last, key) != *key);
    keys(server, db, firsts.map(|[name, key]| (key, !is(name, "SET"))));
}

/// Prefetches the index entries of the first keys, and the values of those with a set flag.
pub fn keys<'a>(server: &Server, db: u8, keys: impl Iterator<Item = (&'a [u8], bool)>) {
    let keyspace = &server.keyspace;
    if server.cluster.is_none()
        && let Ok(Some(table)) = keyspace.mapping().and_then(|it| keyspace.find(it.slot(db)))
    {
        table.cask.prefetch_keys(keys);
    }
}
