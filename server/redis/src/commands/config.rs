//! `CONFIG`: the settings of the server under their names in Redis.

use crate::backend::lease::LEASE_MS;
use crate::commands::options::{is, text};
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{CommandError, Context, Done, acl, encodings, refusal, refuse};
use crate::glob::Pattern;
use crate::keyspace::maxmemory::parse_redis_size;
use crate::pubsub::notifications::Notifications;
use crate::stats::slow_log::{self, SlowLog};
use slotcask_resp::Arguments;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Subcommands of `CONFIG`.
pub const SUBCOMMANDS: &[Subcommand] = subcommands! {
    "GET" -3 "GET <pattern>", "Settings whose names match the pattern, and their values.";
    "SET" -4 "SET <directive> <value>", "Changes maxmemory, maxmemory-policy, notify-keyspace-events, requirepass, timeout, tracking-table-max-keys and the settings of ACL, SLOWLOG, LATENCY and encodings. Other settings accept only their current value.";
    "RESETSTAT" 2 "RESETSTAT", "Resets the counters of INFO.";
    "REWRITE" 2 "REWRITE", "Refused: settings are options of the command line.";
};

// The settings that can change while the server runs.
const NOTIFY: &str = "notify-keyspace-events";
const MAXMEMORY: &str = "maxmemory";
const TIMEOUT: &str = "timeout";
const PASSWORD: &str = "requirepass";
const TRACKED: &str = "tracking-table-max-keys";
const ACL_LOG: &str = "acllog-max-len";
const ACL_CHANNELS: &str = "acl-pubsub-default";
const POLICY: &str = "maxmemory-policy";
const THRESHOLD: &str = "latency-monitor-threshold";
const PERCENTILES: &str = "latency-tracking-info-percentiles";

/// Maximum number of percentiles. Each adds to the line of every command in `INFO latencystats`.
const PERCENTILES_MAX: usize = 100;

/// `CONFIG GET pattern ... | SET name value ... | RESETSTAT | REWRITE | HELP`.
pub fn config(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    match subcommands::find(context.replies, "CONFIG", SUBCOMMANDS, arguments)? {
        Some("GET") => get(context, arguments),
        Some("SET") if sets_password(arguments) => acl::set_password(context, arguments.get(3)),
        Some("SET") => set(context, arguments),
        Some("RESETSTAT") => {
            context.server.reset_counts();
            context.replies.ok();
            Ok(())
        }
        Some(_) => refuse("The server is running without a config file"),
        None => Ok(()),
    }
}

fn settings(context: &Context<'_>) -> Vec<(&'static str, String)> {
    let (server, clients) = (context.server, &context.server.clients);
    let mut settings = server.settings.as_redis_names(clients.max());
    let dir = server.keyspace.store().path();
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    settings.extend([
        ("cluster-enabled", if server.keyspace.has_hash_slots() { "yes" } else { "no" }.to_owned()),
        ("cluster-node-timeout", LEASE_MS.to_string()),
        ("dir", dir.display().to_string()),
        (TIMEOUT, clients.patience().idle.as_millis().div_ceil(1000).to_string()),
        (MAXMEMORY, clients.maxmemory.size().to_string()),
        (POLICY, clients.maxmemory.policy().to_string()),
        (NOTIFY, clients.notifications.to_string()),
        (THRESHOLD, server.counters.spikes.threshold_ms.load(Ordering::Relaxed).to_string()),
        (
            PERCENTILES,
            server.counters.percentiles().iter().map(f64::to_string).collect::<Vec<_>>().join(" "),
        ),
        (TRACKED, clients.tracked_keys_max.load(Ordering::Relaxed).to_string()),
    ]);
    let (users, has_all_channels) = (&clients.users, clients.users.parsing().has_all_channels);
    settings.extend([
        (ACL_LOG, users.log.len_max.load(Ordering::Relaxed).to_string()),
        (ACL_CHANNELS, if has_all_channels { "allchannels" } else { "resetchannels" }.to_owned()),
        ("aclfile", users.options.file.iter().map(|path| path.display().to_string()).collect()),
    ]);
    settings.extend(clients.encodings.all());
    let slow_log = slow_log::SETTINGS.into_iter().zip(clients.slow_log.settings());
    settings.extend(slow_log.map(|(name, value)| (name, value.to_string())));
    settings
}

/// Validates the new value of a setting whose current value is `now`. Applies it only if `applies` is set.
fn change(
    context: &Context<'_>,
    (name, now): (&str, &str),
    value: &[u8],
    applies: bool,
) -> Result<(), String> {
    let (clients, keyspace) = (&context.server.clients, &context.server.keyspace);
    if let Some(checked) = clients.encodings.set(name, value, applies) {
        return checked;
    }
    match name {
        THRESHOLD => {
            let threshold_ms = encodings::number(value, &(0..=i64::MAX))?.cast_unsigned();
            if applies {
                clients.counters.spikes.threshold_ms.store(threshold_ms, Ordering::Relaxed);
            }
        }
        PERCENTILES => {
            let percentiles = parse_percentiles(value)?;
            if applies {
                *clients.counters.percentiles.lock() = Some(percentiles);
            }
        }
        TRACKED => {
            let max = encodings::number(value, &(0..=i64::MAX))? as usize;
            if applies {
                clients.tracked_keys_max.store(max, Ordering::Relaxed);
                keyspace.tracking.shrink(max);
            }
        }
        ACL_LOG => {
            let max = encodings::number(value, &(0..=crate::acl::log::LEN_LIMIT))? as usize;
            if applies {
                clients.users.log.len_max.store(max, Ordering::Relaxed);
            }
        }
        ACL_CHANNELS if !is(value, "allchannels") && !is(value, "resetchannels") => {
            return Err(
                "argument(s) must be one of the following: allchannels, resetchannels".into()
            );
        }
        ACL_CHANNELS => {
            if applies {
                clients.users.has_all_channels.store(is(value, "allchannels"), Ordering::Relaxed);
            }
        }
        NOTIFY if applies => {
            clients.notifications.set(value)?;
            context.server.configure_audience();
        }
        NOTIFY => Notifications::default().set(value)?,
        name if slow_log::SETTINGS.contains(&name) => {
            let unused = SlowLog::default();
            let slow_log = if applies { &clients.slow_log } else { &unused };
            slow_log.set(name, value)?;
        }
        _ if is(value, now) => {}
        TIMEOUT => {
            let seconds = encodings::number(value, &(0..=i32::MAX.into()))?.cast_unsigned();
            if applies {
                *clients.idle_timeout.lock() = Duration::from_secs(seconds);
            }
        }
        MAXMEMORY => {
            context.server.check_eviction()?;
            let size = std::str::from_utf8(value).ok().and_then(parse_redis_size);
            let size = size.ok_or("argument must be a memory value")?;
            if applies {
                clients.maxmemory.set_size(size, keyspace);
            }
        }
        POLICY => {
            context.server.check_eviction()?;
            let policy = text(value).parse()?;
            if applies {
                clients.maxmemory.set_policy(policy, keyspace);
            }
        }
        _ => return Err("can't set immutable config".to_owned()),
    }
    Ok(())
}

fn parse_percentiles(value: &[u8]) -> Result<Vec<f64>, String> {
    let words = value.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
    if words.clone().count() > PERCENTILES_MAX {
        return Err(format!("{PERCENTILES} takes at most {PERCENTILES_MAX} numbers"));
    }
    let parse = |word| match text(word).parse::<f64>() {
        Ok(percent @ 0.0..=100.0) => Ok(percent),
        Ok(_) => Err(format!("{PERCENTILES} parameters should sit between [0.0,100.0]")),
        Err(_) => Err(format!("Invalid {PERCENTILES} parameters")),
    };
    words.map(parse).collect()
}

/// `CONFIG GET`. It never reports the secret.
fn get(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let patterns: Vec<Pattern> =
        arguments.from(2).map(|pattern| Pattern::new(&pattern.to_ascii_lowercase())).collect();
    let mut settings = settings(context);
    settings.retain(|(name, _)| patterns.iter().any(|pattern| pattern.matches(name.as_bytes())));
    context.replies.map(settings.len());
    for (name, value) in settings {
        context.replies.field(name).bulk(value.as_bytes());
    }
    Ok(())
}

/// Returns whether a call of `CONFIG` is `CONFIG SET requirepass password`, which changes a user.
pub fn sets_password(arguments: Arguments<'_>) -> bool {
    arguments.len() == 4 && is(arguments.get(1), "SET") && is(arguments.get(2), PASSWORD)
}

/// `CONFIG SET`. Setting a read-only option to its current value succeeds, because some clients do that to verify it.
fn set(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    if !arguments.len().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    let failed = |name: &str, reason: &str| {
        refusal(format!("CONFIG SET failed (possibly related to argument '{name}') - {reason}"))
    };
    let settings = settings(context);
    let mut changes: Vec<(&str, &str, &[u8])> = Vec::new();
    for (name, value) in arguments.from(2).step_by(2).zip(arguments.from(3).step_by(2)) {
        if is(name, PASSWORD) {
            return Err(failed(PASSWORD, "the store keeps it, so set it in a command of its own"));
        }
        let Some((known, now)) = settings.iter().find(|(known, _)| is(name, known)) else {
            return refuse(&format!(
                "Unknown option or number of arguments for CONFIG SET - '{}'",
                text(name)
            ));
        };
        if changes.iter().any(|(other, ..)| other == known) {
            return Err(failed(known, "duplicate parameter"));
        }
        changes.push((*known, now, value));
    }
    // Either all settings change or none.
    for applies in [false, true] {
        for (name, now, value) in &changes {
            change(context, (name, now), value, applies).map_err(|reason| failed(name, &reason))?;
        }
    }
    context.replies.ok();
    Ok(())
}
