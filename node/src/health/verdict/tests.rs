//! Changes one fact of a healthy group at a time.

use super::*;
use serde_json::{Value, json};

/// Three members. The first one leads.
fn cluster() -> Value {
    let member = |address: &str, role: &str, state: &str| {
        let archive = json!({ "url": "a", "state": state, "backlog_bytes": 0, "uploaded_bytes": 0, "gaps": 0 });
        json!({ "address": address, "role": role, "votes": true, "vitals": { "archive": archive } })
    };
    json!({
        "cluster": {},
        "servers": [member("a:1", "leader", "archiving"), member("b:1", "follower", "standby"), member("c:1", "follower", "standby")],
    })
}

fn merge(into: &mut Value, change: &Value) {
    match change.as_object() {
        Some(fields) => fields.iter().for_each(|(name, value)| merge(&mut into[name], value)),
        None => *into = change.clone(),
    }
}

fn judged(mut facts: Value, asked: usize) -> (Verdict, String) {
    facts["servers"][asked]["asked"] = json!(true);
    let report = judge(serde_json::from_value(facts).unwrap());
    assert!(report.problems.iter().all(|it| !it.what.is_empty() && !it.next.is_empty()));
    (report.verdict, Vec::from_iter(report.problems.into_iter().map(|it| it.code)).join(" "))
}

#[test]
fn vitals_give_the_verdict_of_their_member_and_of_the_others() {
    const DAY: i64 = 86_400;
    let certificate = |left: i64, life: i64| json!({ "certificates": { "etcd": left }, "certificate_lives": { "etcd": life } });
    let stalled = |time: u64| json!({ "archive": { "state": "stalled", "error": "a; b" }, "archive_stalled_seconds": time });
    // The member, its vitals, the code, its own verdict, and that of the third member.
    for (at, vitals, code, own, other) in [
        (0, json!({}), "", Healthy, Healthy),
        (0, json!({ "stuck_seconds": 10 }), "stuck", Failing, Failing),
        (1, json!({ "stuck_seconds": 10 }), "stuck", Failing, Degraded),
        (1, json!({ "stuck_seconds": 2 }), "", Healthy, Healthy),
        (1, json!({ "starting": "it opens", "archive": null }), "starting", Failing, Degraded),
        (1, json!({ "clock_offset_ms": -3000 }), "clock", Degraded, Degraded),
        (
            1,
            json!({ "memory_bytes": 9500, "memory_limit_bytes": 10_000 }),
            "memory",
            Degraded,
            Degraded,
        ),
        (1, json!({ "memory_bytes": 8500, "memory_limit_bytes": 10_000 }), "", Healthy, Healthy),
        (0, certificate(13 * DAY, 90 * DAY), "certificate", Degraded, Degraded),
        (0, certificate(15 * DAY, 900 * DAY), "", Healthy, Healthy),
        (0, certificate(DAY / 3, DAY), "", Healthy, Healthy),
        (0, certificate(-1, DAY), "certificate", Failing, Degraded),
        (1, json!({ "backup": { "error": "no room" } }), "backup", Degraded, Degraded),
        (1, json!({ "archive": null }), "archive_missing", Degraded, Degraded),
        (
            0,
            json!({ "archive": { "state": "refused", "error": "a; b" } }),
            "archive_refused",
            Degraded,
            Degraded,
        ),
        (
            1,
            json!({ "archive": { "error": "another key" }, "archive_stalled_seconds": 6 }),
            "archive_refused",
            Degraded,
            Degraded,
        ),
        (0, json!({ "archive": { "error": "a; b" } }), "archive_retention", Degraded, Degraded),
        (1, json!({ "archive": { "error": "one timeout" } }), "", Healthy, Healthy),
        (0, json!({ "log_full_seconds": 10 }), "log_full", Failing, Failing),
        (0, json!({ "at_clients_max": true }), "clients_max", Failing, Degraded),
        (1, json!({ "etcd_alarm": "CORRUPT" }), "etcd_alarm", Failing, Failing),
        (0, stalled(1), "", Healthy, Healthy),
        (0, stalled(6), "archive_stalled", Degraded, Degraded),
        (0, json!({ "archive": { "age_seconds": 400 } }), "archive_behind", Degraded, Degraded),
        (
            0,
            json!({ "archive": { "age_seconds": 400 }, "archive_interval_seconds": 3600 }),
            "",
            Healthy,
            Healthy,
        ),
    ] {
        let mut facts = cluster();
        merge(&mut facts["servers"][at]["vitals"], &vitals);
        assert_eq!(judged(facts.clone(), at), (own, code.to_owned()), "{vitals}");
        assert_eq!(judged(facts, 2), (other, code.to_owned()), "{vitals}");
    }
}

#[test]
fn a_cluster_needs_a_leader_and_most_voters() {
    for (roles, verdict, codes) in [
        (["leader", "follower", "unreachable"], Degraded, "unreachable"),
        (["leader", "unreachable", "unreachable"], Failing, "no_majority unreachable unreachable"),
        (["leader", "learner", "unreachable"], Failing, "no_majority unreachable"),
        (["follower", "follower", "unreachable"], Failing, "no_leader unreachable"),
        (["waiting", "waiting", "waiting"], Failing, "no_leader"),
    ] {
        let mut facts = cluster();
        for (at, role) in roles.into_iter().enumerate() {
            merge(
                &mut facts["servers"][at],
                &json!({ "role": role, "votes": role != "learner", "vitals": null }),
            );
        }
        assert_eq!(judged(facts, 0), (verdict, codes.to_owned()), "{roles:?}");
    }
}

#[test]
fn a_leader_judges_its_followers() {
    for (follower, sync_replicas, verdict, codes) in [
        (json!({ "lag": { "seconds": 29 } }), 0, Healthy, ""),
        (json!({ "lag": { "seconds": 9 } }), 1, Healthy, ""),
        (json!({ "lag": { "seconds": 31 } }), 0, Degraded, "lag"),
        (json!({ "lag": { "seconds": 11 } }), 1, Failing, "too_few_followers"),
        (json!({ "lag": { "copying": true } }), 1, Failing, "too_few_followers copying"),
        (json!({ "role": "unreachable" }), 0, Degraded, "unreachable"),
    ] {
        let servers = json!([{ "role": "leader" }, { "role": "follower", "follows": "a:1" }]);
        let mut facts = json!({ "sync_replicas": sync_replicas, "replica_timeout_seconds": 10, "servers": servers });
        merge(&mut facts["servers"][1], &follower);
        assert_eq!(judged(facts, 0), (verdict, codes.to_owned()), "{follower}");
    }
}
