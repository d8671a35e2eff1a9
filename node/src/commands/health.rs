//! `health`: prints the verdict of a server.

use crate::commands::status::of_server;
use crate::errors::{Exit, Failure};
use crate::health::lines;
use crate::health::report::{Facts, Problem, Report, Verdict};
use crate::output::Output;
use crate::remote::{ANSWER_WITHIN, Place, Remote, SPEAKS_HTTP, SecretArgs, ask_again};
use serde_json::json;
use std::io::{Read, Write};
use std::time::Duration;

/// A server learns of another one's end within a second, so a healthy group is asked again after this time.
const CONFIRM_AFTER: Duration = Duration::from_millis(1500);

/// Maximum length of the page's report in bytes.
const PAGE_MAX: u64 = 16 << 20;

const EXAMPLES: &str = "\
Prints healthy, degraded or failing, each problem with its next step, and a table of the servers. A member reports on its \
whole cluster. A leader or follower reports on itself and its links, so ask each of them.

The exit code is 0 only if the verdict is healthy; 1 for the other verdicts, and 6 if the server does not answer.

Examples:
  slotcask health 127.0.0.1:6379
  slotcask health db1:6379 --json --secret-file secret";

/// Arguments of `health`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct HealthArgs {
    /// Client address of a server, leader, follower or member, or the address of its --metrics
    #[arg(value_name = "ADDR")]
    address: String,
    /// First make a leader forget the followers that have left it
    #[arg(long)]
    forget_lost: bool,
    /// Authentication at the server
    #[command(flatten)]
    secret: SecretArgs,
}

/// Prints the report.
pub fn run(args: &HealthArgs, output: &mut Output) -> Result<Exit, Failure> {
    let port = args.address.parse::<u16>();
    let address = port.map_or_else(|_| args.address.clone(), |port| format!("127.0.0.1:{port}"));
    if let Place::Dir(_) = Place::of(address.as_ref()) {
        return Err(Failure::usage(
            format!("{} is neither a host with a port nor a Unix socket", args.address),
            "name a server, such as 127.0.0.1:6379. For a closed store, run `slotcask check DIR`",
        ));
    }
    let mut report = ask(&address, &args.secret, args.forget_lost);
    let has_others = |facts: &Facts| facts.servers.len() > 1 || facts.groups.len() > 1;
    if report.as_ref().is_ok_and(|it| it.verdict == Verdict::Healthy && has_others(&it.facts)) {
        std::thread::sleep(CONFIRM_AFTER);
        report = ask(&address, &args.secret, false);
    }
    let (report, exit) = match report {
        Ok(report) if report.verdict == Verdict::Healthy => (report, Exit::Done),
        Ok(report) => (report, Exit::No),
        Err(failure) if failure.exit == Exit::Io => (unreachable(failure), Exit::Io),
        Err(failure) => return Err(failure),
    };
    let printed =
        output.result(&json!(report), &lines(&report).join("\n")).and_then(|()| output.finish());
    // A reader that has left, such as `head -1`, must not turn the verdict into a success.
    if printed.is_err() && exit != Exit::Done {
        output.abandon();
        return Ok(exit);
    }
    printed.map(|()| exit)
}

/// Asks a server for its report. With `forgets`, it first forgets its lost followers.
pub fn ask(address: &str, secret: &SecretArgs, forgets: bool) -> Result<Report, Failure> {
    let word = if forgets { "FORGET-LOST" } else { "HEALTH" };
    let text = match ask_again(address, secret, ANSWER_WITHIN, |it| {
        it.ask(&[b"SLOTCASK", word.as_bytes()])
    }) {
        Err(failure) if failure.what.ends_with(SPEAKS_HTTP) && !forgets => of_page(address, secret)
            .ok_or_else(|| {
                Failure::usage(
                    format!("{address} speaks HTTP, but has no status page"),
                    "name the address of --listen or --metrics",
                )
            }),
        text => text,
    }?;
    crate::remote::parse("the server's report", &text)
}

/// Warns of each protection that only one of two groups has.
pub fn warn_of_unlike_groups(addresses: [&str; 2], secret: &SecretArgs) {
    let statuses = addresses.map(|it| ask_again(it, secret, ANSWER_WITHIN, of_server));
    let [Ok(one), Ok(other)] = statuses else { return };
    for (option, has) in [
        ("--archive", [one.archive.is_some(), other.archive.is_some()]),
        ("--key-file", [one.encrypted, other.encrypted]),
    ] {
        if has[0] != has[1] {
            let address = addresses[usize::from(has[0])];
            tracing::warn!(
                "{address} lacks {option}, unlike the other group: give it to all groups before you move hash slots"
            );
        }
    }
}

/// Reads the report of the status page, because a server may have no port for Redis clients.
fn of_page(address: &str, secret: &SecretArgs) -> Option<String> {
    let (mut wire, mut answer) =
        (Remote::open(address, &secret.tls, ANSWER_WITHIN).ok()?.into_wire(), String::new());
    // An answer in HTTP 1.0 has no chunks, and ends with its connection.
    wire.write_all(b"GET /status.json HTTP/1.0\r\n\r\n").ok()?;
    wire.take(PAGE_MAX).read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
}

fn unreachable(Failure { what, help: next, .. }: Failure) -> Report {
    let (verdict, code) = (Verdict::Failing, "unreachable".to_owned());
    let problems = vec![Problem { verdict, code, server: None, group: None, what, next }];
    Report { verdict, problems, facts: Facts::default(), details: None }
}
