//! Keeps Redis clients away from the tables of etcd's API and of Raft, which share the store with their keys.

use crate::errors::Failure;
use crate::serve::args::ServeArgs;
use crate::text::shown;
use slotcask::Store;
use slotcask_redis::offline::Family;

/// The tables that hold the keys of etcd's API.
pub const ETCD: [&str; 3] = ["etcd.revisions", "etcd.latest", "etcd.meta"];

/// The tables that a member of a cluster writes for itself.
const RAFT: [&str; 2] = ["raft-state", "raft-rows"];

/// Returns the owner of the tables with a name like this, unless they are the user's.
pub fn owner(table: &str) -> Option<&'static str> {
    let prefixes = [("etcd.", "etcd's API"), ("raft-", "the cluster"), ("\0", "the store")];
    prefixes.into_iter().find(|(prefix, _)| table.starts_with(prefix)).map(|(_, owner)| owner)
}

fn refusal(table: &str) -> Failure {
    Failure::usage(
        format!("the table {table} belongs to {}", owner(table).unwrap_or_default()),
        "give --table a name that does not begin with \"etcd.\" or \"raft-\"",
    )
}

/// Checks `--table` against the other options.
///
/// # Errors
/// If another part of this server would use the table too.
pub fn check_options(args: &ServeArgs) -> Result<(), Failure> {
    let table = args.table.as_str();
    let is_taken = args.etcd.is_on() && table.starts_with("etcd.")
        || !args.cluster.is_empty() && RAFT.contains(&table);
    if is_taken { Err(refusal(table)) } else { Ok(()) }
}

/// Refuses a store that cannot hold etcd's keys, if the server offers that API.
///
/// # Errors
/// A usage error.
pub fn check_etcd(args: &ServeArgs, store: &Store) -> Result<(), Failure> {
    if args.etcd.is_on() && store.batch_len_max() <= slotcask_etcd::STATE_ROOM {
        return Err(Failure::usage(
            "the segments of this store's log are too small for etcd's API",
            "create a store with a --log-size of at least 16M for each shard",
        ));
    }
    match ETCD.iter().find(|name| args.etcd.is_on() && store.open_large(name).is_ok()) {
        Some(name) => Err(Failure::large(name)),
        None => Ok(()),
    }
}

/// Checks `--table` against the store, which another command line may have served with `--etcd`.
///
/// # Errors
/// If the table holds the keys of etcd's API, or belongs to the keys of another `--table`.
pub fn check_store(table: &str, store: &Store) -> Result<(), Failure> {
    // The store of a follower may have closed meanwhile.
    if let Ok(Some(Family { first, .. })) = Family::of(store, table)
        && first != table
    {
        let what =
            format!("the table {} belongs to the keys of table {}", shown(table), shown(&first));
        return Err(Failure::usage(what, "serve that table, and choose a database with SELECT"));
    }
    let is_taken = ETCD.contains(&table) && ETCD.iter().all(|name| store.open_cask(name).is_ok());
    if is_taken { Err(refusal(table)) } else { Ok(()) }
}
