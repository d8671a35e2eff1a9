//! Changes one fact of a healthy group at a time.

use super::*;
use serde_json::{Value, json};

/// Three members. The first one leads.
fn cluster() -> Value {
    let member = |address: &str, role: &str, state: &str| {
        let archive = json!({ "url": "a", "state": state, "backlog_bytes": 0, "uploaded_bytes": 0, "gaps": 0 });
        json!({ "address": address, "role": role, "votes": true, "vitals": { "archive": archive, "encrypted": true } })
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
        (0, json!({ "certificates": { "redis-ca": -1 } }), "certificate", Failing, Degraded),
        (0, json!({ "paused": true }), "paused", Failing, Failing),
        (1, json!({ "paused": true }), "paused", Failing, Degraded),
        (1, json!({ "encrypted": false }), "key_missing", Degraded, Degraded),
        (1, json!({ "unfinished_import": true }), "import", Degraded, Degraded),
        (1, json!({ "encrypted": null }), "", Healthy, Healthy),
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
        (1, json!({ "archive": { "new": true } }), "archive_new", Degraded, Degraded),
        (
            0,
            json!({ "archive": { "state": "first_base", "age_seconds": 1 } }),
            "",
            Healthy,
            Healthy,
        ),
        (
            0,
            json!({ "archive": { "state": "first_base", "age_seconds": 6 } }),
            "archive_behind",
            Degraded,
            Degraded,
        ),
        (
            0,
            json!({ "archive": { "state": "first_base", "error": "a; b" } }),
            "archive_retention",
            Degraded,
            Degraded,
        ),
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
fn a_cluster_must_survive_the_failures_that_it_was_built_for() {
    // The voters, the learners, and the plan of the last member. An earlier release reports the plan 0.
    for (voters, learners, planned, is_healthy) in [
        (1, 0, 1, true),
        (1, 0, 0, true),
        (1, 1, 1, true),
        (1, 0, 2, false),
        (1, 0, 3, false),
        (1, 2, 3, false),
        (2, 0, 0, false),
        (2, 0, 2, false),
        (2, 1, 3, false),
        (3, 0, 0, true),
        (3, 0, 1, true),
        (3, 0, 4, true),
        (3, 0, 5, false),
        (4, 0, 3, true),
        (4, 0, 5, false),
        (5, 0, 5, true),
    ] {
        let roles = [vec!["leader"], vec!["follower"; voters - 1], vec!["learner"; learners]];
        let member = |role| json!({ "role": role, "votes": role != "learner", "vitals": {} });
        let mut servers = Vec::from_iter(roles.concat().into_iter().map(member));
        servers[voters + learners - 1]["vitals"]["voters_planned"] = json!(planned);
        let (verdict, codes) = judged(json!({ "cluster": {}, "servers": servers }), 0);
        let expected = if is_healthy { (Healthy, "") } else { (Degraded, "too_few_voters") };
        assert_eq!((verdict, &*codes), expected, "{voters} {learners} {planned}");
    }
}

#[test]
fn groups_must_protect_their_keys_alike() {
    let (plain, safe) = (json!({ "archive": null, "encrypted": false }), json!({}));
    // The vitals of this group's members, the set-up of the other group, and each code with its group.
    for (own, other, expected) in [
        (&safe, json!(null), ""),
        (&plain, json!(null), ""),
        (&safe, json!({ "archived": true }), ""),
        (&plain, json!({ "archived": false }), ""),
        (&safe, json!({ "archived": false, "encrypted": true }), "group_archive other"),
        (&safe, json!({ "archived": true, "encrypted": false }), "group_key other"),
        (&plain, json!({ "archived": true, "encrypted": true }), "group_archive own group_key own"),
        (&safe, json!({ "archived": true, "clock_offset_ms": -3000 }), "group_clock other"),
    ] {
        let mut facts = cluster();
        (0..3).for_each(|at| merge(&mut facts["servers"][at]["vitals"], own));
        if !other.is_null() {
            facts["servers"][0]["vitals"]["unlike_groups"] = json!({ "other": other });
        }
        facts["servers"][2]["asked"] = json!(true);
        facts["groups"] = json!([{ "id": "own", "asked": true, "same_users": true }, { "id": "other", "same_users": true }]);
        let problems = judge(serde_json::from_value(facts).unwrap()).problems;
        assert!(problems.iter().all(|it| it.verdict == Degraded));
        let found = problems.into_iter().flat_map(|it| [it.code, it.group.unwrap()]);
        assert_eq!(Vec::from_iter(found).join(" "), expected, "{own} {other}");
    }
}

#[test]
fn another_group_fails_this_one_only_if_it_has_hash_slots() {
    for (trouble, hash_slots, state, verdict, codes) in [
        (None, 1, "serving", Healthy, ""),
        (Some(Degraded), 1, "serving", Degraded, "group_health"),
        (Some(Failing), 1, "serving", Failing, "group_health"),
        (Some(Failing), 0, "serving", Degraded, "group_health"),
        (Some(Failing), 0, "unreachable", Degraded, "group_unreachable"),
    ] {
        let mut facts = cluster();
        facts["servers"][0]["vitals"]["unlike_groups"] = json!({ "2": { "trouble": trouble } });
        facts["groups"] =
            json!([{ "id": "2", "same_users": true, "hash_slots": hash_slots, "state": state }]);
        assert_eq!(judged(facts, 2), (verdict, codes.to_owned()));
    }
}

#[test]
fn the_missing_members_of_another_group_are_named() {
    let members = json!([{ "address": "d:1", "up": true }, { "address": "e:1" }]);
    let facts = json!({ "groups": [{ "id": "2", "same_users": true, "members": members }] });
    let report = judge(serde_json::from_value(facts).unwrap());
    assert_eq!(report.problems[0].what, "the group 2 lacks 1 member: e:1");
}

#[test]
fn a_leader_judges_its_followers() {
    for (follower, sync_replicas, verdict, codes) in [
        (json!({ "lag": { "seconds": 29 } }), 0, Healthy, ""),
        // A pair was built to lose no write with its leader, and not to go on without its follower.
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
