//! A group's leader compares its set-up with those of the other groups, and learns of their problems. It reads the vitals
//! that their members already give each other, so an earlier release answers too.

use super::{Monitor, SAMPLE_EVERY, members};
use crate::health::judge;
use crate::health::report::{Setup, Vitals};
use slotcask_groups::{Group, Standing};
use std::sync::Weak;
use std::time::Duration;

/// Number of groups that are asked each second. Further groups take turns.
const ASKED_MAX: usize = 8;

const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// Groups refuse to move hash slots beyond this difference of their clocks.
const CLOCK_OFF_MS: i64 = 2000;

/// Runs until the monitor is dropped.
pub async fn watch(monitor: Weak<Monitor>) {
    for turn in 0.. {
        tokio::time::sleep(SAMPLE_EVERY).await;
        let Some(monitor) = monitor.upgrade() else { return };
        compare(&monitor, turn).await;
    }
}

async fn compare(monitor: &Monitor, turn: usize) -> Option<()> {
    let cluster = monitor.member.as_ref()?.cluster()?;
    if cluster.leads_in().is_none() {
        monitor.unlike_groups.lock().clear();
        *monitor.group_trouble.lock() = None;
        return None;
    }
    let (state, _) = monitor.scene().running?.0.group()?;
    let turns = state.known.groups.chunks(ASKED_MAX);
    let groups = turns.clone().nth(turn.checked_rem(turns.len())?)?;
    let own = monitor.vitals();
    // Other groups already report an unreachable member, as `group_member`.
    let problems = judge(members::facts(&cluster.status(), own.clone())).problems;
    *monitor.group_trouble.lock() =
        problems.iter().find(|it| it.code != "unreachable").map(|it| it.verdict);
    let now_ms = || crate::archive::now().ms().cast_signed() - own.clock_offset_ms;
    let began_ms = now_ms();
    let ask = |group: &Group| {
        let leader = group.nodes.first().filter(|_| group.standing != Standing::Silent)?;
        Some((group.id, cluster.report_at(group.cluster, &leader.address, ANSWER_WITHIN)))
    };
    for (id, answer) in Vec::from_iter(groups.iter().filter_map(ask)) {
        // A group that does not answer keeps its last set-up.
        let Ok((report, wall_ms)) = answer.await else { continue };
        let Ok(vitals @ Vitals { starting: None, .. }) = serde_json::from_str(&report) else {
            continue;
        };
        // The other clock was read at some time during the request.
        let time_ms = wall_ms.cast_signed().saturating_sub(vitals.clock_offset_ms);
        let offset_ms = time_ms.saturating_sub(time_ms.max(began_ms).min(now_ms()));
        let clock_offset_ms = if offset_ms.saturating_abs() > CLOCK_OFF_MS { offset_ms } else { 0 };
        let setup = Setup { clock_offset_ms, trouble: vitals.group_trouble, ..vitals.setup() };
        let mut unlike = monitor.unlike_groups.lock();
        match setup == own.setup() {
            true => unlike.remove(&id.to_string()),
            false => unlike.insert(id.to_string(), setup),
        };
    }
    Some(())
}
