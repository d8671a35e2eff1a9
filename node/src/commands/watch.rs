//! `watch`: prints the changes of a table.

use super::put::bytes;
use crate::errors::{Exit, Failure};
use crate::opening::{self, AnyTable};
use crate::output::Output;
use crate::remote::{Place, SecretArgs, warn_of_groups};
use crate::signals::Interrupt;
use crate::watch_client;
use slotcask::Error;
use slotcask_redis::WatchEvent;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

const EXAMPLES: &str = "\
Prints one line per event, with tabs between the fields: put KEY VALUE, delete KEY, expire KEY, delete-range FROM TO, \
clear. With --json, prints one object per line, with the position after the event. A later watch can continue there \
with --from, also on a copy of the store. Ctrl-C ends the watch.

To watch a store that a server has open, use the address of the server. For a directory, the command prints all \
changes that are still in the log, oldest first, and ends. No others can follow, because the command holds the lock of \
the store.

Examples:
  slotcask watch 127.0.0.1:6379 keys --prefix user:
  slotcask watch db users --count 10
  slotcask --json watch 127.0.0.1:6379 keys --previous --count 1";

/// Interval at which a request to stop is checked.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Timeout for a server to start the watch. It is long, because a paused server answers late.
const START_WITHIN: Duration = Duration::from_secs(60);

/// Arguments of `watch`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct WatchArgs {
    /// Directory of a store, or address of the server that has it open
    #[arg(value_name = "DIR|ADDR")]
    at: PathBuf,
    /// Name of the table
    #[arg(value_name = "TABLE")]
    table: String,
    /// Print only keys with this prefix: text, or hex digits with --hex
    #[arg(long, value_name = "KEY")]
    prefix: Option<OsString>,
    /// Begin after this position, which an earlier event printed, or at the `oldest` change [default: now; for a
    /// directory, the oldest]
    #[arg(long, value_name = "POSITION")]
    from: Option<String>,
    /// Show the value before each change (with --json)
    #[arg(long)]
    previous: bool,
    /// End after this number of changes
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    #[command(flatten)]
    secret: SecretArgs,
}

/// Prints the events.
pub fn run(args: &WatchArgs, output: &mut Output) -> Result<Exit, Failure> {
    let prefix = args.prefix.as_ref().map(|prefix| bytes(prefix, output, "prefix")).transpose()?;
    let prefix = prefix.unwrap_or_default();
    let interrupt = Interrupt::install();
    if let Place::Server(address) = &Place::of(args.at.as_os_str()) {
        let mut words: Vec<&[u8]> = vec![b"SLOTCASK.WATCH", args.table.as_bytes()];
        words.extend([&b"PREFIX"[..], &prefix]);
        if let Some(from) = &args.from {
            words.extend([&b"FROM"[..], from.as_bytes()]);
        }
        words.extend(args.previous.then_some(&b"PREVIOUS"[..]));
        let next = watch_client::start(address, &args.secret, &words, START_WITHIN, LOOK_EVERY)?;
        warn_of_groups(address, &args.secret);
        return print(args, output, &interrupt, next);
    }
    let help =
        "watch it through the port of the server that has it open: slotcask watch HOST:PORT TABLE";
    let store = opening::for_streaming(&args.at, output.wait()).map_err(|it| it.if_busy(help))?;
    crate::unfinished::refuse(&store, &args.table)?;
    let mut watch =
        AnyTable::open(&store, &args.table)?.watch().prefix(prefix).previous(args.previous);
    match args.from.as_deref() {
        None | Some("oldest") => watch = watch.from_oldest(),
        Some(from) => {
            let help = "--from takes a position as an event gave it, or `oldest`";
            let parsed = from.parse().map_err(|error| Failure::usage(format!("{error}"), help))?;
            watch = watch.from(parsed);
        }
    }
    let mut watcher = watch.start()?;
    // End at the current end of the log.
    watcher.ask_progress();
    let next = || Ok(watcher.recv_timeout(LOOK_EVERY).as_ref().map(WatchEvent::of));
    let exit = print(args, output, &interrupt, next)?;
    match store.close() {
        Ok(()) | Err(Error::Closed) => Ok(exit),
        Err(error) => Err(error.into()),
    }
}

fn print(
    args: &WatchArgs,
    output: &mut Output,
    interrupt: &Interrupt,
    mut next: impl FnMut() -> Result<Option<WatchEvent>, Failure>,
) -> Result<Exit, Failure> {
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0 {
        if interrupt.is_requested() {
            output.finish()?;
            return Ok(Exit::Interrupted);
        }
        let Some(told) = next()? else { continue };
        if told.what == "progress" {
            break;
        }
        if output.is_json() {
            output.line(&crate::events::json(&told, output.style()))?;
        } else if told.what != "created" {
            output.bytes(&crate::events::line(&told, output.style()))?;
            output.bytes(b"\n")?;
        }
        // Flush after each event, because another program may wait for it.
        output.finish()?;
        if told.is_last() {
            let help = format!("the watch has ended; --from {} resumes it", told.position);
            return Err(Failure::new(Exit::No, told.what, help));
        }
        left -= u64::from(told.is_change());
    }
    Ok(Exit::Done)
}
