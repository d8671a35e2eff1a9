//! Renders the parts of `docs/internals/PROTOCOL.md` that are generated from the code.

use slotcask_replication::decision::{CASES, Decision};
use slotcask_replication::follower::FollowerLimits;
use slotcask_replication::leader::LeaderLimits;
use slotcask_replication::reconnect::{RECONNECT_MAX, RECONNECT_MIN};
use slotcask_replication::wire::{ErrorCode, FrameKind, Verdict, tables};
use slotcask_testing::golden::{Goldens, dump};
use std::fmt::Write;

/// Returns the samples, and the generated parts of the page.
pub fn goldens() -> Goldens {
    let samples = super::all();
    let mut parts = vec![
        ("decisions".to_owned(), decisions()),
        ("errors".to_owned(), errors()),
        ("limits".to_owned(), limits()),
        ("times".to_owned(), times()),
    ];
    for layout in tables() {
        parts.push((format!("layout:{}", layout.name), layout.markdown()));
    }
    parts.push(("goldens".to_owned(), dump::links(&samples, "replication/golden")));
    let (root, page) = (env!("CARGO_MANIFEST_DIR"), "../docs/internals/PROTOCOL.md");
    Goldens { root, page, example: "protocol", samples, parts }
}

fn table(head: &str, rows: impl Iterator<Item = String>) -> String {
    rows.fold(head.to_owned(), |mut out, row| {
        writeln!(out, "| {row} |").expect("writing to a string");
        out
    })
}

fn decisions() -> String {
    let row = |case: &slotcask_replication::decision::Case| {
        let decision = match case.decision {
            Decision::Serve(Verdict::Image) => "image".to_owned(),
            Decision::Serve(Verdict::AsideThenImage) => {
                "the follower keeps its shard aside, then image".to_owned()
            }
            Decision::Serve(Verdict::Compare) => {
                "the follower compares the histories: where a promotion parted them it keeps its store aside, then image; else it is refused"
                    .to_owned()
            }
            Decision::Serve(_) => "stream".to_owned(),
            Decision::Refuse(code) => format!("refused: `{code:?}`"),
        };
        format!("{} | {decision}", case.name)
    };
    table("| position of the follower | decision |\n| --- | --- |\n", CASES.iter().map(row))
}

fn errors() -> String {
    let row = |(code, about): &(ErrorCode, &str)| {
        let retry = if code.passes() { "yes" } else { "no" };
        format!("{} | {code:?} | {retry} |{about}", *code as u16)
    };
    let head = "| code | name | `retry` | meaning |\n| ---: | --- | --- | --- |\n";
    table(head, ErrorCode::ALL.iter().map(row))
}

fn limits() -> String {
    let kinds = (1..=u8::MAX).map_while(FrameKind::from_u8);
    let row = |kind: FrameKind| format!("{} | {kind:?} | {}", kind as u8, kind.payload_len_max());
    table("| kind | frame | payload, bytes at most |\n| ---: | --- | ---: |\n", kinds.map(row))
}

fn times() -> String {
    let (leader, follower) = (LeaderLimits::default(), FollowerLimits::default());
    let rows = [
        ("wait of the leader for records: the heartbeat", follower.heartbeat),
        ("silence of the leader after which the link counts as down", follower.missed()),
        ("silence of the leader that ends a session", follower.silence()),
        ("time of a new connection for its first frame", leader.greeting),
        ("time for which a follower may owe an Ack", leader.patience),
        ("stall of a frame that has begun, on either side", leader.stall),
        ("first wait before the follower connects again, cut by up to a half", RECONNECT_MIN),
        (
            "longest such wait, where the leader refuses or the follower's store fails",
            RECONNECT_MAX,
        ),
    ];
    let rows = rows.into_iter().map(|(what, time)| format!("{what} | {} s", time.as_secs()));
    table("| time | default |\n| --- | ---: |\n", rows)
}
