//! The server knows its memory in a container, and under systemd's restrictions.

use super::logged;
use crate::common::{Place, serve};
use std::process::Command;

/// Prepares a command in namespaces of its own, where `/proc` shows only processes, and the control group has `limit`.
fn confined(limit: &str, inner: &Command) -> Command {
    let script = format!(
        "mount -t proc -o subset=pid proc /proc && mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup && \
         mkdir memory && echo {limit} | tee memory.max > memory/memory.limit_in_bytes && exec \"$@\""
    );
    let mut command = Command::new("unshare");
    command.args(["-rmpf", "--kill-child", "sh", "-c", &script, "sh"]);
    command.arg(inner.get_program()).args(inner.get_args());
    command
}

#[test]
fn the_default_cache_follows_the_memory() {
    if !confined("max", &Command::new("true")).status().is_ok_and(|status| status.success()) {
        return crate::skip::skip("mounts", "this user cannot mount /proc in a namespace");
    }
    let start = |limit, options: &[&str]| {
        let place = Place::new();
        let mut command = confined(limit, serve(&place.db(), options).arg("--log-filter=debug"));
        let (server, log) = logged(&place, &mut command);
        server.client().ask("INFO memory") + &log
    };
    let info = std::fs::read_to_string("/proc/meminfo").unwrap();
    let kib: u64 = info.split_whitespace().nth(1).unwrap().parse().unwrap();
    let shown = start("max", &[]);
    assert!(shown.contains(&format!("total_system_memory:{}\r", kib << 10)), "{shown}");
    for options in [&[][..], &["--etcd=127.0.0.1:0"]] {
        let shown = start("800000000", options);
        assert!(shown.contains("value_cache=200000000\n"), "{shown}");
        assert!(shown.contains("value_cache_limit:200000000\r"), "{shown}");
    }
}
