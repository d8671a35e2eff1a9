//! `LATENCY`: spikes of events, and the distribution of each command's durations.

use crate::commands::options::{is, text};
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{Context, Done, refuse, table};
use crate::stats::spikes::{Event, History, Spikes, now_s};
use slotcask_resp::{Arguments, Replies};
use std::fmt::Write;
use std::sync::atomic::Ordering;

/// Subcommands of `LATENCY`.
pub const SUBCOMMANDS: &[Subcommand] = subcommands! {
    "DOCTOR" 2 "DOCTOR", "A report on the spikes, with advice.";
    "GRAPH" 3 "GRAPH <event>", "A chart of the last spikes of an event.";
    "HISTOGRAM" -2 "HISTOGRAM [<command> ...]", "Numbers of calls by their microseconds, for the named commands or all.";
    "HISTORY" 3 "HISTORY <event>", "Time and milliseconds of the last spikes of an event.";
    "LATEST" 2 "LATEST", "For each event: time and milliseconds of its last spike, and its longest spike.";
    "RESET" -2 "RESET [<event> ...]", "Forgets the spikes of the named events, or of all.";
};

/// Number of spikes in a chart, and the width of the longest bar.
const CHART: (usize, u64) = (20, 60);

/// `LATENCY` and one of its subcommands.
pub fn latency(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let word = subcommands::find(context.replies, "LATENCY", SUBCOMMANDS, arguments)?;
    let (spikes, replies) = (&context.server.counters.spikes, &mut *context.replies);
    let is_named = |name: &str| arguments.len() == 2 || arguments.from(2).any(|it| is(it, name));
    let mut named = spikes.all();
    named.retain(|(event, _)| is_named(event.name()));
    match word {
        Some("LATEST") => {
            replies.array(named.len());
            for (event, history) in named {
                let (at_s, took_ms) = history.samples.back().copied().unwrap_or_default();
                replies.array(4);
                replies.bulk(event.name().as_bytes());
                [at_s, took_ms, history.max_ms].into_iter().for_each(|it| replies.count(it));
            }
        }
        Some("HISTORY") => {
            let samples = named.pop().map(|(_, history)| history.samples).unwrap_or_default();
            replies.array(samples.len());
            for sample in samples {
                replies.array(2);
                <[u64; 2]>::from(sample).into_iter().for_each(|it| replies.count(it));
            }
        }
        Some("RESET") => {
            replies.count(named.iter().filter(|(event, _)| spikes.reset(*event)).count() as u64);
        }
        Some("GRAPH") => {
            let Some((event, history)) = named.first() else {
                let name = text(arguments.get(2));
                return refuse(&format!("No samples available for event '{name}'"));
            };
            replies.text(&chart(*event, history));
        }
        Some("DOCTOR") => replies.text(&report(spikes, &named)),
        Some(_) => histograms(is_named, replies),
        None => {}
    }
    Ok(())
}

fn histograms(is_named: impl Fn(&str) -> bool, replies: &mut Replies) {
    let all = table::COMMANDS.iter().map(|command| (command.name, command.stats.durations()));
    let called: Vec<_> = all.filter(|(name, read)| read.calls() > 0 && is_named(name)).collect();
    replies.map(called.len());
    for (name, read) in called {
        replies.field(name).map(2);
        replies.field("calls").count(read.calls());
        let buckets = read.by_powers_of_two();
        replies.field("histogram_usec").map(buckets.len());
        buckets.into_iter().flat_map(<[u64; 2]>::from).for_each(|it| replies.count(it));
    }
}

/// The lowest, the average and the highest duration of a history's samples.
fn extent(history: &History) -> [u64; 3] {
    let all = history.samples.iter().map(|(_, took_ms)| *took_ms);
    let average = all.clone().sum::<u64>() / all.len().max(1) as u64;
    [all.clone().min().unwrap_or(0), average, all.max().unwrap_or(0)]
}

/// Redis's heading, and a bar for each of the last spikes.
fn chart(event: Event, history: &History) -> String {
    let ([low, _, high], max, name) = (extent(history), history.max_ms, event.name());
    let mut chart = format!("{name} - high {high} ms, low {low} ms (all time high {max} ms)\n");
    for (at_s, took_ms) in
        history.samples.iter().skip(history.samples.len().saturating_sub(CHART.0))
    {
        let bar = "#".repeat((took_ms * CHART.1).div_ceil(high.max(1)) as usize);
        let _ = writeln!(chart, "{:>7} s ago {took_ms:>6} ms {bar}", now_s().saturating_sub(*at_s));
    }
    chart
}

fn report(spikes: &Spikes, events: &[(Event, History)]) -> String {
    let mut report = match (spikes.threshold_ms.load(Ordering::Relaxed), events) {
        (0, _) => {
            "Spikes are not recorded. To begin: CONFIG SET latency-monitor-threshold MILLISECONDS\n"
                .to_owned()
        }
        (threshold, []) => format!("No event has taken {threshold} ms or more.\n"),
        (threshold, _) => format!("These events have taken {threshold} ms or more.\n"),
    };
    for (event, history) in events {
        let ([_, average, _], count, max) =
            (extent(history), history.samples.len(), history.max_ms);
        let advice = match event {
            Event::Command => {
                "SLOWLOG GET names the commands. Ask for smaller ranges, and prefer SCAN to KEYS."
            }
            Event::FastCommand => {
                "These commands waited for the disk, for room in the log or for a processor. See SLOWLOG GET and --value-cache."
            }
            Event::Sync => {
                "Writes waited for the disk's sync, or for the followers of --sync-replicas."
            }
        };
        let name = event.name();
        let _ = write!(
            report,
            "\n{name}: {count} latency spikes, average {average} ms, longest {max} ms.\n{advice}\n"
        );
    }
    report
}
