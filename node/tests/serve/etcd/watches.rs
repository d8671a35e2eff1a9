//! Watches are ordered, unique, atomic, reliable, resumable and bookmarkable while leaders are killed, revisions are compacted
//! and watchers stall. For a long run, use `SLOTCASK_TEST_EVENTS=1000000`.
//!
//! Each writer numbers its transactions, and retries each one until it learns its revision. The test therefore knows
//! the events of every revision.

use super::*;
use crate::common::times;
use slotcask_etcd::wire::*;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const WRITERS: usize = 16;
/// Number of events in a transaction.
const EVENTS: usize = 11;
const PAUSE: Duration = Duration::from_millis(20);

/// The writer of a transaction, and its number.
type Id = (usize, usize);

/// Keys that a transaction changes, with their values. The first transaction of a writer has nothing to delete.
fn changes((writer, number): Id) -> Vec<(String, Option<String>)> {
    let keys = (0..8).map(|at| format!("{}/{writer}/{at}", ["a", "b"][at % 2]));
    let keys = keys.chain([format!("last/{writer}"), format!("t/{writer}/{number}")]);
    let delete = number.checked_sub(1).map(|before| (format!("t/{writer}/{before}"), None));
    keys.map(|key| (key, Some(number.to_string()))).chain(delete).collect()
}

fn hash<'a>(changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    (changes.inspect(|change| change.hash(&mut hasher)).count() > 0).then(|| hasher.finish())
}

struct Shared {
    addresses: Vec<String>,
    /// The highest acknowledged revision, the highest requested compaction, and the final revision.
    revision: AtomicI64,
    compacted: AtomicI64,
    last: i64,
}

impl Shared {
    /// Connects to the next member that listens.
    async fn next(&self, at: &mut usize) -> Client {
        loop {
            *at += 1;
            sleep(PAUSE).await;
            if let Ok(client) = Client::connect(&self.addresses[*at % self.addresses.len()]).await {
                return client;
            }
        }
    }
}

/// Returns the revisions of the writer's transactions.
async fn write(shared: Arc<Shared>, writer: usize, count: usize) -> Vec<(i64, Id)> {
    let (mut at, mut written) = (writer, Vec::new());
    let (mut client, last) = (shared.next(&mut at).await, format!("last/{writer}"));
    while written.len() < count {
        let id = (writer, written.len());
        let op = |(key, value): (String, Option<String>)| match value {
            Some(value) => Op::Put(pair(&key, &value, 0)).into(),
            None => {
                Op::Delete(DeleteRangeRequest { key: bytes(&key), ..Default::default() }).into()
            }
        };
        let operand = Some(Operand::Version(id.1 as i64));
        let txn = TxnRequest {
            compare: vec![Compare { key: bytes(&last), operand, ..Default::default() }],
            success: changes(id).into_iter().map(op).collect(),
            failure: vec![Op::Range(key(&last)).into()],
        };
        let Ok(response) = client.call::<_, TxnResponse>(TXN, txn).await else {
            client = shared.next(&mut at).await;
            continue;
        };
        let revision = match &response.responses[0].response {
            Some(OpResult::Range(found)) => {
                assert_eq!(found.kvs[0].version, id.1 as i64 + 1, "a write was lost");
                found.kvs[0].mod_revision
            }
            _ => response.header.unwrap().revision,
        };
        shared.revision.fetch_max(revision, Relaxed);
        written.push((revision, id));
    }
    written
}

/// The observations of a watcher.
#[derive(Debug, Clone, Default)]
struct Seen {
    prefix: &'static str,
    /// Revisions with the hashes of their events, in the order of arrival. Each is from one response.
    revisions: Vec<(i64, u64)>,
    /// Revisions that the watcher missed because of a compaction.
    compacted: Vec<std::ops::Range<i64>>,
    events: usize,
    bookmarks: usize,
    resumptions: usize,
}

/// Watches until the final revision. A slow watcher stops reading until `stall` more revisions exist. If `leaves` is
/// set, it then resumes on another stream.
async fn watch(
    shared: Arc<Shared>,
    mut at: usize,
    (prefix, stall, leaves): (&'static str, i64, bool),
) -> Seen {
    let (mut seen, mut next) = (Seen { prefix, ..Seen::default() }, 2);
    let range_end = if prefix.is_empty() {
        bytes("\0")
    } else {
        bytes(&format!("{}0", prefix.trim_end_matches('/')))
    };
    let mut stalls_at = 0;
    while next <= shared.last {
        let (key, range_end) = (bytes(prefix), range_end.clone());
        let prev_kv = at.is_multiple_of(2);
        let create = WatchCreateRequest {
            key,
            range_end,
            start_revision: next,
            prev_kv,
            ..Default::default()
        };
        let Ok(mut watch) = Watch::open(&shared.next(&mut at).await, create).await else {
            continue;
        };
        seen.resumptions += 1;
        for round in 0..2000 {
            if stall > 0 && next >= stalls_at {
                let end = (shared.revision.load(Relaxed) + stall).min(shared.last);
                while shared.revision.load(Relaxed) < end {
                    sleep(PAUSE).await;
                }
                stalls_at = end + stall / 2;
                if leaves {
                    break;
                }
            }
            let response = timeout(PAUSE, watch.responses.message()).await;
            if response.is_err() || round % 16 == 0 {
                watch.send(WatchAction::Progress(Empty {}));
            }
            let Ok(response) = response else { continue };
            let Ok(Some(response)) = response else { break };
            let (events, upto) = (events(&response), response.header.unwrap().revision);
            if response.canceled {
                assert!(
                    (next + 1..=shared.compacted.load(Relaxed))
                        .contains(&response.compact_revision)
                );
                seen.compacted.push(next..response.compact_revision);
                next = response.compact_revision;
                break;
            }
            let revision = |event: &Event| event.kv.as_ref().unwrap().mod_revision;
            for group in events.chunk_by(|a, b| revision(a) == revision(b)) {
                assert!(revision(&group[0]) >= next, "an event is late or repeated: {group:?}");
                let changes = group.iter().map(|event| {
                    let kv = event.kv.as_ref().unwrap();
                    (&kv.key[..], (event.kind == Event::PUT).then_some(&kv.value[..]))
                });
                seen.revisions.push((revision(&group[0]), hash(changes).unwrap()));
            }
            seen.events += events.len();
            if !response.created {
                assert!(upto + 1 >= next, "progress went back from {next} to {upto}");
                seen.bookmarks += usize::from(events.is_empty());
                next = upto + 1;
            }
            if next > shared.last {
                break;
            }
        }
    }
    seen
}

fn is_complete(seen: &Seen, written: &BTreeMap<i64, Id>) -> bool {
    let is_kept = |revision: &i64| !seen.compacted.iter().any(|gap| gap.contains(revision));
    let expected =
        written.iter().filter(|(revision, _)| is_kept(revision)).filter_map(|(revision, id)| {
            let changes = changes(*id);
            let watched = changes.iter().filter(|(key, _)| key.starts_with(seen.prefix));
            let watched =
                watched.map(|(key, value)| (key.as_bytes(), value.as_ref().map(String::as_bytes)));
            Some((*revision, hash(watched)?))
        });
    expected.eq(seen.revisions.iter().copied())
}

/// Repeatedly compacts all but the last `keep` revisions.
async fn compact(shared: Arc<Shared>, keep: i64) {
    let mut at = 0;
    loop {
        let (client, revision) = (shared.next(&mut at).await, shared.revision.load(Relaxed) - keep);
        if revision > shared.compacted.load(Relaxed) + keep / 4 {
            shared.compacted.store(revision, Relaxed);
            let request = CompactionRequest { revision, physical: false };
            // The member may have been killed.
            drop(client.call::<_, HeaderResponse>(COMPACT, request).await);
        }
    }
}

#[tokio::test]
async fn watchers_see_each_event_once_through_failovers_and_compactions() {
    let count = times("SLOTCASK_TEST_EVENTS", 10_000).div_ceil(WRITERS * EVENTS) + 1;
    let (mut servers, last) = (Servers::start(3, &[]), (1 + count * WRITERS) as i64);
    let (addresses, [revision, compacted]) =
        (servers.addresses.clone(), [0, 0].map(AtomicI64::new));
    let shared = Arc::new(Shared { addresses, revision, compacted, last });
    let (mut writers, mut watchers) = (JoinSet::new(), JoinSet::new());
    let kinds =
        [("", 0), ("a/", 0), ("t/3/", 0), ("", last / 8), ("b/", last / 20), ("", last / 2)];
    let kinds = kinds.into_iter().map(|(prefix, stall)| (prefix, stall, false));
    for (at, kind) in kinds.chain([("", last / 2, true)]).enumerate() {
        watchers.spawn(watch(Arc::clone(&shared), at, kind));
    }
    for writer in 0..WRITERS {
        writers.spawn(write(Arc::clone(&shared), writer, count));
    }
    let compactor = tokio::spawn(compact(Arc::clone(&shared), last / 4));
    let kills = 1 + last / 10_000;
    for kill in 1..=kills + 1 {
        let is_due = || shared.revision.load(Relaxed) >= last * kill / (kills + 1);
        until("writes", async || is_due().then_some(())).await;
        if kill <= kills {
            servers.restart(servers.leader().await);
        }
    }
    let written: BTreeMap<i64, Id> = writers.join_all().await.into_iter().flatten().collect();
    assert!(written.keys().copied().eq(2..=last), "each transaction has a revision of its own");
    let all =
        timeout(PATIENCE, watchers.join_all()).await.expect("watchers reach the last revision");
    compactor.abort();
    for mut seen in all {
        let Seen { prefix, events, bookmarks, resumptions, .. } = seen;
        let compactions = seen.compacted.len();
        println!(
            "{prefix:5}{events} events, {bookmarks} bookmarks, {resumptions} streams, compacted {compactions} times"
        );
        assert!(is_complete(&seen, &written), "the watcher of {prefix:?} has other events");
        // The checker must detect a lost revision.
        assert!(seen.revisions.pop().is_none() || !is_complete(&seen, &written));
    }
    println!("{} events were written, {kills} leaders killed", written.len() * EVENTS - WRITERS);
}
