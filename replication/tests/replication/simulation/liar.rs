//! A faulty leader that sends well-formed frames in random order and with random numbers.

use super::link::{Link, Time};
use super::net::Rng;
use slotcask_format::history::{Epoch, EpochKind};
use slotcask_replication::barrier::Barriers;
use slotcask_replication::end::SessionEnd;
use slotcask_replication::memory::MemoryStore;
use slotcask_replication::store::{FollowerStore, LeaderStore, Read, Run};
use slotcask_replication::wire::{
    ErrorCode, ErrorFrame, Frame, STREAM_VERSION, ShardInfo, SlotBatch, Verdict,
};

/// Returns a random number that is sometimes the correct one.
fn number(rng: &Rng) -> u64 {
    [0, 1, 2, 3, 5, 9, 10, 11, u64::MAX][rng.below(9)]
}

fn info(rng: &Rng, leader: &MemoryStore) -> Frame {
    let mut identity = LeaderStore::identity(leader);
    identity.shard_count = 1 + rng.below(3) as u8;
    let epochs = (0..rng.below(3)).map(|at| Epoch {
        number: 1 + at as u32 + rng.below(2) as u32 * 3,
        kind: EpochKind::Reopened,
        id: [1; 16],
        time_ms: 0,
        cuts: (0..identity.shard_count).map(|_| number(rng)).collect(),
    });
    let verdicts =
        [Verdict::Stream, Verdict::Image, Verdict::AsideThenImage, Verdict::GoOn, Verdict::GoOn];
    Frame::ShardInfo(Box::new(ShardInfo {
        protocol: [1, STREAM_VERSION][rng.below(2)],
        verdict: verdicts[rng.below(5)],
        shard: rng.below(identity.shard_count.into()) as u8,
        identity,
        oldest: number(rng),
        end: number(rng),
        time_ms: number(rng),
        epochs: epochs.collect(),
    }))
}

fn batch(rng: &Rng, leader: &MemoryStore) -> Frame {
    let read = leader
        .reader(0)
        .expect("memory")
        .read(rng.below(10) as u64, 1 + rng.below(400))
        .expect("memory");
    let run = if let Read::Run(run) = read { run } else { Run::default() };
    let empty = rng.one_in(3);
    let flags = [0, 1, 2, 4, 8][rng.below(5)];
    let live = flags == 2 || empty || flags == 8;
    Frame::SlotBatch(SlotBatch {
        position: Vec::new(),
        first: if live { 0 } else { run.first },
        last: if rng.one_in(3) { number(rng) } else { run.last },
        end: number(rng),
        time_ms: number(rng),
        catalogue: if flags == 8 { number(rng) } else { 0 },
        epoch: if live { 0 } else { run.epoch },
        flags,
        acks: if rng.one_in(10) { number(rng) as u16 } else { 0 },
        place: None,
        upstream: None,
        leaders: Vec::new(),
        records: if empty || flags == 8 { Vec::new() } else { run.records },
    })
}

/// Runs one follower against the faulty leader. The follower must neither panic nor accept invalid records.
pub fn listen(seed: u64) -> usize {
    let rng = Rng::new(seed);
    let leader = MemoryStore::create(slotcask_format::StoreId([1; 16]), [1; 16], 2);
    for key in 0..10_u8 {
        leader.write(0, &[(1, &[key], Some(b"value"))]);
    }
    leader.flush(0);
    let copy = MemoryStore::empty([2; 16], 1);
    let mut barriers = Barriers::new(0, std::iter::empty());
    let (mut now, mut applied) = (0, 0);
    for _ in 0..20 {
        let mut link = Link::new(0, Time { now, rate: 100 }, None);
        loop {
            let frame = match rng.below(20) {
                0 => Frame::Error(ErrorFrame::new(ErrorCode::Gone, "")),
                1..=7 => info(&rng, &leader),
                _ => batch(&rng, &leader),
            };
            let bytes = frame.encode();
            // Skip invalid frames: they would end the session before the state machine sees them.
            if Frame::decode(&bytes).is_ok() {
                link.down.send(&rng, now, &bytes);
            }
            now += 200_000;
            let time = Time { now, rate: 100 };
            let ended = (0..4).find_map(|_| link.poll_follower(&rng, time, &copy, &mut barriers));
            if let Some((_, end)) = ended {
                assert!(!matches!(end, SessionEnd::Store(_)), "{end}");
                barriers.leave(0);
                break;
            }
        }
        applied = applied.max(copy.held(0).applied);
    }
    applied as usize
}
