//! Formats a report for people.

use super::report::{Group, GroupState, Report, Role, Server, Vitals};
use crate::status::seconds;
use crate::text::{count, display_size, name_of, printable};

/// A column of a table. It is left out if no row has a value.
type Column<T> = (&'static str, fn(&T) -> Option<String>);

const GROUP_COLUMNS: [Column<Group>; 6] = [
    ("GROUP", |it| Some(it.id.clone())),
    ("STATE", |it| match it.leaderless {
        true => Some("no leader".to_owned()),
        false => name_of(it.state),
    }),
    ("LEADER", |it| {
        let has_leader = !it.leaderless && it.state != GroupState::Unreachable;
        it.members.first().filter(|_| has_leader)?.clients.clone()
    }),
    ("MEMBERS UP", |it| {
        let up = it.members.iter().filter(|member| member.up).count();
        (it.state != GroupState::Unreachable).then(|| format!("{up} of {}", it.members.len()))
    }),
    ("HASH SLOTS", |it| Some(it.hash_slots.to_string())),
    ("RECEIVING", |it| (it.receiving > 0).then(|| it.receiving.to_string())),
];

const COLUMNS: [Column<Server>; 11] = [
    ("SERVER", |it| Some(it.address.clone())),
    ("ROLE", |it| name_of(it.role)),
    ("LAG", lag),
    ("DISK FREE", |it| it.vitals.as_ref()?.disk_free_bytes.map(display_size)),
    ("MEMORY", |it| it.vitals.as_ref()?.memory_bytes.map(display_size)),
    ("ARCHIVE", |it| it.vitals.as_ref().filter(|it| it.starting.is_none()).map(archive)),
    ("BACKUP", |it| it.vitals.as_ref().filter(|it| it.starting.is_none()).map(backup)),
    ("CLOCK", |it| it.vitals.as_ref().map(clock)),
    ("CERTIFICATE", |it| certificate(it.vitals.as_ref()?)),
    ("CLIENTS AT", |it| it.clients.clone()),
    ("FOLLOWED AT", |it| it.replicate.clone()),
];

/// Returns the verdict, the problems and the table. The texts come from servers, so each line is escaped.
pub fn lines(report: &Report) -> Vec<String> {
    let mut lines = Vec::from_iter(name_of(report.verdict));
    for problem in &report.problems {
        let server = problem.server.as_ref().map_or(String::new(), |it| format!("{it}: "));
        lines.extend([
            String::new(),
            format!("- {server}{}", problem.what),
            format!("  next: {}", problem.next),
        ]);
    }
    let servers = &report.facts.servers;
    if let Some((asked, vitals)) =
        servers.iter().find_map(|it| Some(it).filter(|it| it.asked).zip(it.vitals.as_ref()))
    {
        lines.push(String::new());
        lines.extend(table(servers, &COLUMNS));
        if !report.facts.groups.is_empty() {
            lines.push(String::new());
            lines.extend(table(&report.facts.groups, &GROUP_COLUMNS));
        }
        lines.extend([String::new(), summary(asked, vitals)]);
    }
    lines.iter().map(|line| printable(line)).collect()
}

fn table<T>(items: &[T], columns: &[Column<T>]) -> Vec<String> {
    let mut rows = vec![String::new(); items.len() + 1];
    for (head, cell) in
        columns.iter().copied().filter(|(_, cell)| items.iter().any(|it| cell(it).is_some()))
    {
        let cells = items.iter().map(|it| cell(it).unwrap_or_else(|| "-".to_owned()));
        let cells: Vec<String> = std::iter::once(head.to_owned()).chain(cells).collect();
        let width = cells.iter().map(|cell| cell.chars().count()).max().unwrap_or(0).min(255);
        rows.iter_mut().zip(cells).for_each(|(row, cell)| *row += &format!("{cell:width$}  "));
    }
    rows.iter().map(|row| row.trim_end().to_owned()).collect()
}

fn summary(asked: &Server, vitals: &Vitals) -> String {
    let up = seconds(vitals.uptime_seconds as f64);
    let clients = asked.clients.as_ref().map_or(String::new(), |it| format!(" (clients at {it})"));
    let mut text =
        format!("asked {}{clients}: slotcask {}, up for {up}", asked.address, vitals.version);
    if vitals.starting.is_none() {
        text +=
            &format!(", {}, {}", count(vitals.keys, "Redis key"), count(vitals.clients, "client"));
    }
    text + if vitals.etcd { ", with etcd's API" } else { "" }
}

fn lag(server: &Server) -> Option<String> {
    let lag = server.lag.as_ref()?;
    Some(match lag.records.iter().fold(0, |sum: u64, it| sum.saturating_add(*it)) {
        _ if lag.copying => "copying".to_owned(),
        0 if server.role == Role::Unreachable => return None,
        0 if lag.seconds < 1.0 => "0".to_owned(),
        0 => seconds(lag.seconds),
        records => format!("{records} ({})", seconds(lag.seconds)),
    })
}

fn archive(vitals: &Vitals) -> String {
    let Some(archive) = &vitals.archive else { return "none".to_owned() };
    match archive.age_seconds.filter(|_| archive.state == "archiving") {
        Some(age) => format!("{} ago", seconds(age)),
        None => archive.state.replace('_', " "),
    }
}

fn backup(vitals: &Vitals) -> String {
    match vitals.backup.as_ref().map(|backup| (&backup.error, backup.age_seconds)) {
        Some((Some(_), _)) => "failed".to_owned(),
        Some((_, Some(age))) => format!("{} ago", seconds(age as f64)),
        _ => "none".to_owned(),
    }
}

fn clock(vitals: &Vitals) -> String {
    let sign = if vitals.clock_offset_ms > 0 { '+' } else { '-' };
    match vitals.clock_offset_ms.unsigned_abs() {
        ..1000 => "ok".to_owned(),
        offset_ms => format!("{sign}{}", seconds(offset_ms as f64 / 1000.0)),
    }
}

fn certificate(vitals: &Vitals) -> Option<String> {
    let left = *vitals.certificates.values().min()?;
    Some(if left < 0 { "ended".to_owned() } else { format!("{} left", seconds(left as f64)) })
}
