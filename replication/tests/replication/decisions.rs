//! Tests the leader's decision table, with at least one follower position for each row.

use slotcask_format::StoreId;
use slotcask_format::history::{DATED_EPOCH_MIN, Epoch, EpochKind, History};
use slotcask_replication::decision::{CASES, Decision, Facts, decide};
use slotcask_replication::follower::{FollowerEvent, FollowerLimits, FollowerSession, Own};
use slotcask_replication::leader::{LeaderEffect, LeaderEvent, LeaderLimits, LeaderSession};
use slotcask_replication::position::{EpochId, FollowerId, HashSecret, Position, StoreIdentity};
use slotcask_replication::store::{Held, Kept};
use slotcask_replication::wire::{ErrorCode, Frame, ShardInfo, SyncRequest, Verdict};
use std::collections::HashSet;
use std::sync::Arc;

const STORE: StoreId = StoreId(*b"the-leader-store");

fn id(number: u32) -> EpochId {
    EpochId { number, id: [number as u8; 16] }
}

/// A leader whose shard 0 was cut at 100 by a promotion and at 150 by a recovery. Its log has the records 51 to 200.
fn leader() -> Facts {
    let epoch = |number: u32, kind, cut| {
        let cuts = vec![cut, 0];
        Epoch { number, kind, id: [number as u8; 16], time_ms: 0, cuts }
    };
    let epochs = vec![
        epoch(1, EpochKind::Created, 0),
        epoch(3, EpochKind::Promoted, 100),
        epoch(4, EpochKind::Recovered, 150),
    ];
    let identity = StoreIdentity {
        store: STORE,
        node: [1; 16],
        secret: HashSecret([0; 32]),
        shard_count: 2,
        shard_prefix_bits: 0,
        segment_size: 1 << 20,
    };
    let kept = Kept { oldest: 50, end: 200 };
    Facts {
        identity,
        history: Arc::new(History { epochs }),
        kept,
        time_ms: 0,
        leaders: vec![[8; 16], [9; 16]],
        heir: Some(FollowerId { node: [7; 16], nonce: 0 }),
    }
}

fn at(epoch: EpochId, sequence: u64) -> SyncRequest {
    SyncRequest {
        protocol_min: 1,
        protocol_max: 1,
        shard: 0,
        store: Some((STORE, 2)),
        follower: FollowerId { node: [2; 16], nonce: 0 },
        history: epoch,
        position: Position { epoch, sequence },
    }
}

#[test]
fn every_row_decides_something() {
    use Decision::{Refuse, Serve};
    let position = |epoch, sequence| at(id(epoch), sequence);
    let forked = EpochId { number: 3, id: [9; 16] };
    // A finished image that waits for other shards, received from a leader with a diverged history.
    let forked_image =
        SyncRequest { position: Position { epoch: forked, sequence: 120 }, ..position(1, 0) };
    let empty = SyncRequest { store: None, ..at(EpochId::default(), 0) };
    let who = |node| SyncRequest { follower: FollowerId { node, nonce: 0 }, ..position(4, 200) };
    let expected = [
        (who([1; 16]), Refuse(ErrorCode::FollowsItself)),
        (who([7; 16]), Refuse(ErrorCode::HandedOver)),
        (who([8; 16]), Refuse(ErrorCode::FollowEachOther)),
        (who([9; 16]), Refuse(ErrorCode::FollowEachOther)),
        (
            SyncRequest { store: Some((StoreId([3; 16]), 2)), ..position(4, 200) },
            Refuse(ErrorCode::OtherStore),
        ),
        (
            SyncRequest { store: Some((STORE, 3)), ..position(4, 200) },
            Refuse(ErrorCode::OtherShardCount),
        ),
        (SyncRequest { shard: 2, ..position(4, 200) }, Refuse(ErrorCode::UnknownShard)),
        (empty, Serve(Verdict::Image)),
        (position(5, 200), Serve(Verdict::Compare)),
        (at(forked, 100), Serve(Verdict::Compare)),
        (forked_image, Refuse(ErrorCode::ForkedHistory)),
        (position(2, 100), Serve(Verdict::Compare)),
        (position(3, 151), Refuse(ErrorCode::FollowerAhead)),
        (position(1, 101), Serve(Verdict::AsideThenImage)),
        // The promotion had already discarded these records, so the later recovery did not lose them.
        (position(1, 180), Serve(Verdict::AsideThenImage)),
        (position(4, 201), Refuse(ErrorCode::FollowerAhead)),
        (position(4, 49), Serve(Verdict::Image)),
        (position(4, 50), Serve(Verdict::Stream)),
        (position(4, 200), Serve(Verdict::Stream)),
        (position(3, 150), Serve(Verdict::Stream)),
        (position(1, 100), Serve(Verdict::Stream)),
    ];
    let mut seen = HashSet::new();
    for (request, decision) in expected {
        let case = decide(&request, &leader());
        assert_eq!(case.decision, decision, "{}: {request:?}", case.name);
        seen.insert(case.name);
    }
    let never: Vec<_> = CASES.iter().filter(|case| !seen.contains(case.name)).collect();
    assert!(never.is_empty(), "{never:?}");
}

#[test]
fn an_older_follower_gets_no_image_of_a_restored_store() {
    let mut facts = leader();
    let mut history = History::clone(&facts.history);
    let (number, kind) = (DATED_EPOCH_MIN, EpochKind::Restored);
    history.epochs.push(Epoch { number, kind, id: [9; 16], time_ms: 0, cuts: vec![200, 0] });
    facts.history = Arc::new(history);
    let is_refused = |request: SyncRequest| {
        let (mut session, _) = LeaderSession::new(LeaderLimits::default());
        session.handle(LeaderEvent::Frame(Frame::SyncRequest(request)));
        matches!(session.handle(LeaderEvent::Facts(facts.clone().into())), LeaderEffect::End(_))
    };
    let empty = SyncRequest { store: None, ..at(EpochId::default(), 0) };
    assert!(is_refused(SyncRequest { protocol_max: 4, ..empty }));
    assert!(!is_refused(SyncRequest { protocol_max: 5, ..empty }));
    assert!(!is_refused(SyncRequest { protocol_max: 4, ..at(id(4), 200) }));
}

/// Otherwise the copy would count as current, while it still has records that the leader lacks.
#[test]
fn a_copy_that_must_undo_records_is_not_following() {
    let is_following = |applied, verdict| {
        let Facts { identity, history, .. } = leader();
        let (own, later) = history.epochs.split_at(1);
        let (mut session, _) = FollowerSession::new(0, FollowerLimits::default());
        session.handle(FollowerEvent::Own(Own {
            follower: FollowerId { node: [2; 16], nonce: 0 },
            identity: Some(identity),
            history: Arc::new(History { epochs: own.to_vec() }),
            held: Held { applied, durable: applied, catalogue: 0 },
            whole: true,
            image: None,
            is_lasting: true,
        }));
        session.handle(FollowerEvent::Done);
        session.handle(FollowerEvent::Frame(Frame::ShardInfo(Box::new(ShardInfo {
            protocol: 1,
            verdict,
            shard: 0,
            identity,
            oldest: 50,
            end: 200,
            time_ms: 0,
            epochs: later.to_vec(),
        }))));
        session.is_following()
    };
    assert!(is_following(100, Verdict::Stream));
    assert!(is_following(10, Verdict::Image));
    assert!(!is_following(250, Verdict::AsideThenImage));
}
