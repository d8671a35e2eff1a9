//! Metrics of leaders and followers.

use crate::serve::metrics::Restarting;
use crate::serve::role::Role;
use crate::status::{Link, State};
use metrics::gauge;
use std::path::Path;

/// Copies the status of replication to the recorder.
pub fn gather(role: &Role, counters: &Restarting) {
    let Ok(status) = role.status() else { return };
    gauge!("slotcask_replication_followers").set(status.followers.len() as f64);
    let is_leading = matches!(role, Role::Leads { .. });
    gauge!("slotcask_replication_leading").set(f64::from(u8::from(is_leading)));
    if is_leading {
        // Export only the highest lag, for alerts. `slotcask status` shows the lag of each follower.
        let lag = status.followers.iter().map(|follower| follower.lag_records).max().unwrap_or(0);
        gauge!("slotcask_replication_followers_lag_records").set(lag as f64);
        return;
    }
    if let Some(dir) = status.aside.as_ref().and_then(|newest| Path::new(newest).parent()) {
        let kept = slotcask::aside::list(dir).unwrap_or_default();
        gauge!("slotcask_replication_aside").set(kept.len() as f64);
        let bytes: u64 = kept.iter().map(|one| one.bytes).sum();
        gauge!("slotcask_replication_aside_bytes").set(bytes as f64);
    }
    if let Role::Rests { .. } = role {
        return;
    }
    gauge!("slotcask_replication_copying").set(f64::from(u8::from(status.state == State::Copying)));
    gauge!("slotcask_replication_failed").set(f64::from(u8::from(status.state == State::Failed)));
    for shard in &status.shards {
        if let Some(link) = &shard.link {
            of_shard(link, &shard.shard.to_string(), counters);
        }
    }
}

fn of_shard(link: &Link, shard: &str, counters: &Restarting) {
    // Prometheus treats NaN as "no value", so an alarm cannot mistake it for zero.
    let known = |figure: Option<u64>| figure.map_or(f64::NAN, |figure| figure as f64);
    let figures = [
        ("slotcask_replication_connected", f64::from(u8::from(link.connected))),
        ("slotcask_replication_lag_records", known(link.lag_records)),
        ("slotcask_replication_lag_at_least", f64::from(u8::from(link.lag_at_least))),
        ("slotcask_replication_lag_bytes", known(link.lag_bytes)),
        ("slotcask_replication_lag_seconds", link.lag_seconds.unwrap_or(f64::NAN)),
        ("slotcask_replication_copied_bytes", link.copied_bytes as f64),
    ];
    for (name, figure) in figures {
        gauge!(name, "shard" => shard.to_owned()).set(figure);
    }
    counters.count("slotcask_replication_reconnects_total", shard, link.reconnects);
}
