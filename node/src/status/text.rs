//! Formats a status for people.

use super::{Backup, Link, Progress, Replica, Role, Shard, State, Status};
use crate::text::{count, display_size, name_of, printable};

/// Advice for a follower on a full disk.
const FULL_FOLLOWER: &str = "make room: beside its rows, each shard needs at least 100 MiB for its log and for merges. If the leader's store has shrunk since, stop this server, remove its directory and start it again";

/// Advice for a follower whose disk fills up while a new copy is made beside the old one.
const FULL_OF_COPIES: &str = "make room for a second copy, or start this server with --replace-copy, which removes the old one first";

/// Returns the lines that describe a store. Names and errors may hold a client's text, so each line is escaped.
pub fn lines(status: &Status) -> Vec<String> {
    let mut lines = vec![headline(status)];
    if status.leader.is_some() {
        lines.push(format!("behind the leader by {}{}", lag(status), last_heard(status)));
    }
    let copies = if status.role == Role::Leader { "sending copies" } else { "copying" };
    lines.extend(status.copy.as_ref().map(|copy| format!("{copies}: {}", progress(copy))));
    lines.extend(status.encrypted.then(|| "the files are encrypted".to_owned()));
    lines.extend(status.last_error.as_ref().map(|error| format!("last error: {error}")));
    if status.disk_full && status.leader.is_some() {
        let is_second = status.state == State::Copying && status.store.is_some();
        lines.push(if is_second { FULL_OF_COPIES } else { FULL_FOLLOWER }.to_owned());
    }
    lines.extend(
        status.aside.as_ref().map(|dir| format!("records that the leader does not have: {dir}")),
    );
    lines.extend(status.shards.iter().map(shard));
    lines.extend(status.followers.iter().map(replica));
    lines.extend(status.backup.as_ref().map(backup));
    lines.extend(status.archive.as_ref().map(archive));
    lines.iter().map(|line| printable(line)).collect()
}

/// Describes how far a follower is behind its leader.
pub fn lag(status: &Status) -> String {
    behind((status.lag_records, status.lag_at_least), status.lag_bytes, status.lag_seconds)
}

/// The age of the leader's last answer, on which the lag is based.
fn last_heard(status: &Status) -> String {
    let heard = status.shards.iter().filter_map(|shard| shard.link.as_ref()?.heard_seconds);
    let heard = heard.max_by(f64::total_cmp);
    heard.map_or_else(String::new, |heard| format!(", as of {} ago", seconds(heard)))
}

fn headline(status: &Status) -> String {
    let epoch = status.epoch;
    match (status.role, status.state) {
        (Role::Follower, State::Closed) => format!("a follower's copy, epoch {epoch}; closed"),
        (Role::Leader, State::Closed) => format!("a leader's store, epoch {epoch}; closed"),
        (Role::Follower, _) if status.leader.is_none() => format!(
            "a copy that follows no leader, epoch {epoch}: give it one (--leader-addr), or promote it with --accept-loss"
        ),
        (Role::Follower, state) => {
            let name = name_of(state).unwrap_or_default();
            let state = if status.disk_full { "the disk is full" } else { &name };
            let leader = status.leader.as_deref().unwrap_or("a leader");
            format!("follower of {leader}: {state}, epoch {epoch}")
        }
        (Role::Leader, _) => {
            let full = if status.disk_full { ": the disk is full, writes are refused" } else { "" };
            match &status.replicate {
                Some(at) => format!("leader{full}, epoch {epoch}; followers connect to {at}"),
                None => {
                    format!("leader{full}, epoch {epoch}; a single server, without --replicate")
                }
            }
        }
    }
}

fn behind(
    (records, is_least): (Option<u64>, bool),
    bytes: Option<u64>,
    lag: Option<f64>,
) -> String {
    let lag = lag.map_or("an unknown time".to_owned(), seconds);
    let Some(records) = records else { return format!("an unknown number of records, {lag}") };
    let bytes = bytes.filter(|bytes| *bytes > 0);
    let bytes = bytes.map_or(String::new(), |bytes| format!(" (about {})", display_size(bytes)));
    let least = if is_least { "at least " } else { "" };
    format!("{least}{}{bytes}, {lag}", count(records, "record"))
}

/// Describes the progress of a copy or backup in one line.
pub fn progress(progress: &Progress) -> String {
    let done = display_size(progress.bytes);
    let of = progress.total_bytes.map_or(String::new(), |total| {
        format!(" of about {}", display_size(total.max(progress.bytes)))
    });
    let left =
        progress.left_seconds.map_or(String::new(), |left| format!(", {} left", seconds(left)));
    format!("{done}{of} in {}{left}", seconds(progress.elapsed_seconds))
}

fn shard(shard: &Shard) -> String {
    let mut line = format!("shard {}: ", shard.shard);
    match &shard.link {
        Some(link) => line += &link_text(shard, link),
        None if shard.durable < shard.sequence => {
            line += &format!("sequence {}, durable {}", shard.sequence, shard.durable);
        }
        None => line += &format!("sequence {}", shard.sequence),
    }
    if let Some(cause) = &shard.poisoned {
        line += &format!("; refuses writes: {cause}");
    }
    if shard.damaged_records > 0 {
        line += &format!("; {} found: see the log", count(shard.damaged_records, "damaged record"));
    }
    line
}

fn link_text(shard: &Shard, link: &Link) -> String {
    let connected = if link.connected { "connected" } else { "not connected" };
    let leader = match link.leader_sequence {
        None | Some(0) => String::new(),
        Some(sequence) => format!(" of {sequence}"),
    };
    let mut text = format!(
        "{connected}, sequence {}{leader}, behind by {}; {}",
        shard.sequence,
        behind((link.lag_records, link.lag_at_least), link.lag_bytes, link.lag_seconds),
        count(link.reconnects, "reconnect")
    );
    if let Some(error) = link.last_error.as_ref().filter(|_| !link.connected) {
        text += &format!("; {error}");
    }
    text
}

fn replica(replica: &Replica) -> String {
    // Show only the IP address of the connection: its port is ephemeral.
    let from = replica.clients.map(|address| address.to_string());
    let from = from.or_else(|| Some(replica.address?.ip().to_string()));
    let from = from.map_or(String::new(), |address| format!(" at {address}"));
    let behind = match replica.copying {
        true => "copies the store".to_owned(),
        false => format!("behind by {}", count(replica.lag_records, "record")),
    };
    format!("follower{from}: {behind}, heard {} ago", seconds(replica.heard_seconds))
}

fn archive(archive: &super::Archive) -> String {
    let mut line = format!("archive {}: {}", archive.url, archive.state.replace('_', " "));
    if let (Some(time), Some(age)) = (&archive.restorable, archive.age_seconds) {
        line += &format!(", restorable up to {time} ({} ago)", seconds(age));
    }
    if archive.backlog_bytes > 0 {
        line += &format!(", backlog {}", display_size(archive.backlog_bytes));
    }
    if archive.gaps > 0 {
        line += &format!(", {}", crate::text::count(archive.gaps, "gap"));
    }
    archive.error.iter().fold(line, |line, error| format!("{line}: {error}"))
}

fn backup(backup: &Backup) -> String {
    let progress = progress(&backup.progress);
    match &backup.error {
        Some(error) => format!("backup to {} failed: {error}", backup.to),
        None if backup.running => format!("backup to {}: {progress}", backup.to),
        None => format!("backup in {}: {progress}", backup.to),
    }
}

/// Formats a time for people, with a suitable precision.
pub fn seconds(seconds: f64) -> String {
    let whole = seconds.round() as u64;
    match whole {
        0..10 => format!("{seconds:.1} s"),
        10..120 => format!("{whole} s"),
        120..7200 => format!("{} min", whole / 60),
        7200..172_800 => format!("{} h", whole / 3600),
        _ => format!("{} days", whole / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_as_exact_as_it_matters() {
        let texts = [0.04, 9.4, 11.2, 119.0, 300.0, 7300.0, 200_000.0].map(seconds);
        assert_eq!(texts, ["0.0 s", "9.4 s", "11 s", "119 s", "5 min", "2 h", "2 days"]);
    }

    /// A follower with a full disk keeps reconnecting, but that is only a symptom.
    #[test]
    fn a_full_disk_is_named_first() {
        let text = r#"{"role": "follower", "state": "connecting", "epoch": 1, "disk_full": true,
            "leader": "db1:7070", "shards": [], "followers": [], "epochs": []}"#;
        let lines = lines(&serde_json::from_str(text).unwrap());
        assert_eq!(lines[0], "follower of db1:7070: the disk is full, epoch 1");
        assert!(lines[2].contains("MiB") && lines[2].contains("remove its directory"), "{lines:?}");
        let second = text.replace(r#""connecting""#, r#""copying", "store": "1""#);
        assert!(
            super::lines(&serde_json::from_str(&second).unwrap())[2].contains("--replace-copy")
        );
    }

    /// An older server accepts any name for a backup.
    #[test]
    fn texts_of_a_server_add_no_lines() {
        let text = r#"{"role": "follower", "state": "failed", "epoch": 1, "leader": "a\nb:1",
            "last_error": "c\u2028d", "shards": [], "followers": [], "epochs": [], "backup": {"to": "e\nf",
            "running": false, "progress": {"bytes": 0, "elapsed_seconds": 0}, "sequences": []}}"#;
        let all = lines(&serde_json::from_str(text).unwrap()).concat();
        assert!([r"a\nb", r"c\xe2\x80\xa8d", r"e\nf"].iter().all(|it| all.contains(it)), "{all}");
    }

    #[test]
    fn a_steady_pace_says_what_is_left() {
        let text = progress(&Progress::new(1 << 20, Some(4 << 20), 20.0));
        assert_eq!(text, "1 MiB of about 4 MiB in 20 s, 60 s left");
        assert_eq!(progress(&Progress::new(0, None, 1.0)), "0 B in 1.0 s");
    }
}
