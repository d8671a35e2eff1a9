//! Stores on file systems with fewer features than ext4. Each test mounts one, which needs root and the tools of the
//! file system. Without them, it is skipped.

use crate::common::Place;
use std::process::Command;

/// Runs a shell script in an empty directory and a private mount namespace, and returns its output. The script calls
/// the binary as `$S`, and mounts with `mounted`. If that mount fails, the test is skipped.
fn script(text: &str) -> Option<String> {
    let place = Place::new();
    let dir = place.path("");
    let begin =
        "set -u; cd \"$1\"; mkdir m; mounted() { mount \"$@\" || { echo skipped; exit; }; }\n";
    let output = Command::new("unshare")
        .args(["-m", "bash", "-c", &format!("{begin}{text}"), "bash", &dir])
        .env("S", env!("CARGO_BIN_EXE_slotcask"))
        .env_remove("RUST_LOG")
        .output();
    let (stdout, stderr) = match output {
        Ok(output) => (
            String::from_utf8_lossy(&output.stdout).into_owned(),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        ),
        Err(error) => (String::new(), error.to_string()),
    };
    if stdout.is_empty() || stdout.contains("skipped") {
        let name = if text.contains("mkfs.xfs") { "xfs" } else { "mounts" };
        crate::skip::skip(name, &format!("the file system cannot be mounted: {stderr}"));
        return None;
    }
    Some(format!("{stdout}{stderr}"))
}

#[track_caller]
fn prints(output: Option<String>, expected: &[&str]) {
    if let Some(output) = output {
        for line in expected {
            assert!(output.contains(line), "{line:?} is not in:\n{output}");
        }
    }
}

/// overlayfs accepts O_DIRECT when a file is opened. If the underlying file system lacks it, each read and write fails.
#[test]
fn direct_io_that_is_refused_late_is_done_without() {
    let output = script(
        "mounted -t ramfs r m; mkdir m/l m/u m/w m/m
         mounted -t overlay o -o lowerdir=m/l,upperdir=m/u,workdir=m/w m/m
         $S create m/m/db --shards 1 --log-size 1M --table t --kind cask; echo created $?
         $S put m/m/db t a 1; echo put $?; $S get m/m/db t a; $S check m/m/db; echo checked $?",
    );
    let expected =
        ["created 0", "put 0", "\n1\n", "checked 0", "through the page cache instead of O_DIRECT"];
    prints(output, &expected);
}

/// xfs cannot create a file with less than about 150 KiB free, and opening a store for writing creates one.
#[test]
fn deletes_go_on_where_xfs_is_full() {
    let output = script(
        "truncate -s 320M x; mkfs.xfs -q x; mounted -o loop x m
         $S create m/db --shards 1 --log-size 8M --table t --kind cask
         head -c 1000000 /dev/zero | tr '\\0' v > v
         for i in $(seq 1000); do printf '%s\\t' $i; cat v; echo; done | $S load m/db t >/dev/null 2>&1
         for i in $(seq 6); do $S del m/db t $i; echo deleted $?; done | sort | uniq -c | tr -s ' '",
    );
    prints(output, &["6 deleted 0"]);
}

/// A copied store on a read-only file system.
#[test]
fn a_copy_on_read_only_media_is_read() {
    let output = script(
        "$S create db --shards 2 --log-size 16M --table t --kind cask; $S put db t a 1
         cp -a db m/copy; mounted --bind m m; mounted -o remount,ro,bind m
         for c in 'check m/copy' 'get m/copy t a' 'export m/copy t' 'stat m/copy'; do $S $c; echo $c: $?; done
         $S put m/copy t a 2; echo put $?",
    );
    prints(
        output,
        &["check m/copy: 0", "get m/copy t a: 0", "export m/copy t: 0", "stat m/copy: 0", "a\t1"],
    );
}

/// The disk is full, and the store shares its blocks with a copy, so overwriting them needs new space.
#[test]
fn a_full_disk_with_shared_blocks_stops_no_shard() {
    let output = script(
        "truncate -s 320M x; mkfs.xfs -q x; mounted -o loop x m
         $S create m/db --shards 1 --log-size 8M --table t --key-len 8 --value-len 1000
         seq 3000 | awk '{printf \"%08d\\tvalue %d\\n\",$1,$1}' | $S load m/db t --pad >/dev/null 2>&1
         cp -a --reflink=always m/db m/backup || { echo skipped; exit; }
         for b in 1M 4k; do dd if=/dev/zero of=m/fill.$b bs=$b 2>/dev/null; sync; done
         seq 3000 | awk '{printf \"%08d\\tnew %d\\n\",$1,$1}' | $S load m/db t --pad; echo loaded $?
         rm m/fill.*; $S check m/db; echo checked $?
         seq 3000 | awk '{printf \"%08d\\tnew %d\\n\",$1,$1}' | $S load m/db t --pad; echo loaded again $?",
    );
    if let Some(output) = &output {
        assert!(!output.contains("accepts no writes"), "{output}");
    }
    prints(output, &["loaded 4", "checked 0", "loaded again 0"]);
}

/// The new member refuses the leader's copy and keeps running, so only its reason can end the addition.
#[test]
fn cluster_add_ends_if_the_new_member_has_no_room_for_its_copy() {
    let output = script(
        "mounted -t tmpfs -o size=230m t m
         at=127.42.$((RANDOM % 256)).1; echo the secret of this test > secret; head -c 100000 /dev/zero | tr '\\0' v > v
         for i in $(seq 1100); do printf '%s\\t%s\\n' $i \"$(< v)\"; done | $S load old keys --kind cask > /dev/null
         $S cluster reset old db $at:7001 > /dev/null
         member() { exec $S serve $1 --listen $at:600$2 --advertise $at:700$2 --cluster $at:7001 --cluster-secret-file secret 2> log$2; }
         member db 1 & member m/db 2 &
         for i in $(seq 600); do grep -qs 'add this one' log2 && break; sleep .1; done
         timeout 120 $S cluster add $at:6001 $at:7002; echo added $?
         echo running $(jobs -pr | wc -l); kill -9 $(jobs -p); wait",
    );
    prints(output, &["added 6\n", "running 2", "has not caught up: the leader's copy needs"]);
}

/// A flush of a cluster also writes a row, which voids the receipts of blocking pops.
#[test]
fn a_cluster_with_a_nearly_full_disk_flushes_its_collections() {
    let output = script(
        "mounted -t tmpfs -o size=700m t m
         host=127.43.$((RANDOM % 256)).1; echo the secret of this test > secret
         $S serve m/db --listen $host:6001 --advertise $host:7001 --cluster $host:7001 --cluster-secret-file secret 2> log &
         ask() { exec 3<> /dev/tcp/$host/6001 && echo \"$*\" >&3 && read -rt 60 answer <&3 && echo \"$answer\"; }
         until_answer() { for i in $(seq 600); do (ask \"$1\") 2> /dev/null | grep \"$2\" && break; sleep .1; done; }
         until_answer \"HSET hash field $(printf %03000d 0)\" '^:'
         fallocate -l $(($(df -k --output=avail m | tail -1) - 90000))K m/filler
         until_answer 'SET key value' 'nearly full'
         echo flushed $(ask FLUSHDB); echo left $(ask DBSIZE); kill -9 $(jobs -p); wait",
    );
    prints(output, &["nearly full", "flushed +OK", "left :0"]);
}

/// The leader cannot refuse writes for a follower's disk, so that follower stops.
#[test]
fn a_member_that_a_full_disk_stops_names_its_directory() {
    let output = script(
        r#"mounted -t tmpfs -o size=400m t m
         at=127.44.$((RANDOM % 256)).1; echo the secret of this test > secret
         member() { exec timeout 200 $S serve $1 --listen $at:600$2 --advertise $at:700$2 --cluster $at:7001,$at:7002 --cluster-secret-file secret 2> log$2; }
         member db 1 & member m/db 2 & full=$!
         for i in $(seq 600); do grep -qs 'server starts' log1 && grep -qs 'server starts' log2 && break; sleep .1; done
         fallocate -l $(df -k --output=avail m | tail -1 | tr -d ' ')K m/filler
         exec 3<> /dev/tcp/$at/6001
         for i in $(seq 600); do
           printf '*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000000\r\n%01000000d\r\n' 0 >&3; read -rt 60 <&3
           grep -qs 'has stopped' log2 && break; sleep .05
         done
         wait $full; echo ended $?; tail -2 log2; kill $(jobs -p); wait"#,
    );
    prints(output, &["ended 4", "m/db is full: free some space", "help: make room"]);
}
