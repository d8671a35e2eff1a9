//! Sequences of calls with users and permissions get the same responses as from etcd 3.5, by gRPC and by JSON.
//!
//! The variables are those of [`crate::etcd::versus`], with 200 sequences by default. `SLOTCASK_TEST_STRICT=1` adds the
//! calls that only etcd 3.5.33 and later check as slotcask does. `SLOTCASK_TEST_SHOW=N` prints one sequence.

use super::sequences::UserSequence;
use super::*;
use crate::common::times;
use crate::etcd::versus::real_etcd;

/// Number of sequences, and the hashes of their transcripts from etcd 3.5.16, by gRPC and by JSON.
const RECORDED: (usize, [u64; 2]) = (6, [0x87fb_c5cd_0986_b533, 0x5433_ffed_bef2_5086]);

async fn compare(count: usize, is_json: bool) {
    let (servers, mut members) = (Servers::start(count, quick(count)), Vec::new());
    for address in &servers.addresses {
        let client = connect(address).await;
        // A member refuses the first user until it has heard from the others.
        let refusal = async || client.call::<_, Empty>(ADD_USER, new_user("")).await.unwrap_err();
        until("all members", async || (refusal().await.message() == ANONYMOUS).then_some(())).await;
        members.push((address.clone(), client));
    }
    let is_strict = times("SLOTCASK_TEST_STRICT", 0) > 0;
    let (mut ours, mut lines) = (UserSequence::new(&members, is_json, is_strict), Vec::new());
    let hash = |lines: &[String]| xxhash_rust::xxh3::xxh3_64(lines.join("\n").as_bytes());
    let Ok(binary) = std::env::var("SLOTCASK_TEST_ETCD") else {
        for number in 0..RECORDED.0 {
            ours.run(number).await;
            lines.append(&mut ours.transcript);
        }
        let expected = RECORDED.1[usize::from(is_json)];
        assert_eq!(hash(&lines), expected, "SLOTCASK_TEST_ETCD=PATH shows the difference");
        return;
    };
    let address = address();
    let _etcd = real_etcd(&binary, &servers.place, &address);
    let etcd = [(address.clone(), connect(&address).await)];
    let mut theirs = UserSequence::new(&etcd, is_json, is_strict);
    let (first, sequences) =
        (times("SLOTCASK_TEST_FIRST", 0), times("SLOTCASK_TEST_SEQUENCES", 200));
    for number in first..first + sequences {
        tokio::join!(theirs.run(number), ours.run(number));
        for (at, (expected, found)) in theirs.transcript.iter().zip(&ours.transcript).enumerate() {
            let before = || theirs.transcript[..at].join("\n");
            assert!(
                expected == found,
                "sequence {number}\n{}\netcd:     {expected}\nslotcask: {found}",
                before()
            );
        }
        assert_eq!(theirs.transcript.len(), ours.transcript.len());
        if times("SLOTCASK_TEST_SHOW", usize::MAX) == number {
            println!("{}", theirs.transcript.join("\n"));
        }
        lines.append(&mut theirs.transcript);
        if number + 1 == RECORDED.0 {
            println!("hash of the first sequences (JSON: {is_json}): {:#x}", hash(&lines));
        }
    }
    let count = |text: &str| lines.iter().filter(|line| line.contains(text)).count();
    let (denied, errors) = (count("permission denied"), count("\"message\""));
    println!(
        "{sequences} sequences, {} calls, {errors} errors, {denied} denials: no difference",
        lines.len()
    );
}

#[tokio::test]
async fn a_single_server_answers_as_etcd_does() {
    compare(1, false).await;
}

#[tokio::test]
async fn a_single_server_answers_json_as_etcd_does() {
    compare(1, true).await;
}

#[tokio::test]
async fn a_cluster_answers_as_etcd_does() {
    compare(3, false).await;
}

#[tokio::test]
async fn a_cluster_answers_json_as_etcd_does() {
    compare(3, true).await;
}
