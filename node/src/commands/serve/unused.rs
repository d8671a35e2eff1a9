//! Options that have an effect only together with another one.

use crate::serve::args::ServeArgs;

/// Returns a warning if the option with this id configures a part of the server that is off.
pub fn warning(id: &str, args: &ServeArgs) -> Option<String> {
    let has_archive = args.archive.archive.is_some();
    let (is_on, needed) = match id.split_once('_').unwrap_or((id, "")) {
        // Backups to a URL use this key too.
        ("archive", "key_file") => (has_archive || args.backups.is_some(), "--archive"),
        ("archive", _) => (has_archive, "--archive"),
        ("cluster" | "advertise", _) => (!args.cluster.is_empty(), "--cluster"),
        ("redis", "cluster_announce") => (args.redis_cluster, "--redis-cluster"),
        ("etcd", _) => (args.etcd.is_on(), "--etcd"),
        ("sentinel", _) => (args.sentinel.is_some(), "--sentinel"),
        ("unixsocketperm", _) => (args.unixsocket.is_some() || args.etcd.is_on(), "--unixsocket"),
        _ => return None,
    };
    (!is_on).then(|| format!("--{} has no effect without {needed}", id.replace('_', "-")))
}
