//! `health`: prints the verdict of a server.

use crate::errors::{Exit, Failure};
use crate::health::lines;
use crate::health::report::{Facts, Problem, Report, Verdict};
use crate::output::Output;
use crate::remote::{ANSWER_WITHIN, Place, Remote, SecretArgs, ask_again};
use serde_json::json;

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
    /// Client address of a server, leader, follower or member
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
    if let Place::Dir(_) = Place::of(args.address.as_ref()) {
        return Err(Failure::usage(
            format!("{} is neither a host with a port nor a Unix socket", args.address),
            "name a server, such as 127.0.0.1:6379. For a closed store, run `slotcask check DIR`",
        ));
    }
    let (report, exit) =
        match ask_again(&args.address, &args.secret, ANSWER_WITHIN, |it| ask(it, args)) {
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

fn ask(remote: &mut Remote, args: &HealthArgs) -> Result<Report, Failure> {
    let words: [&[u8]; 3] = [b"SLOTCASK", b"HEALTH", b"FORGET-LOST"];
    let text = remote.ask(&words[..2 + usize::from(args.forget_lost)])?;
    serde_json::from_str(&text).map_err(|error| {
        Failure::usage(format!("the server's report: {error}"), "use the same version of slotcask")
    })
}

fn unreachable(Failure { what, help: next, .. }: Failure) -> Report {
    let (verdict, code) = (Verdict::Failing, "unreachable".to_owned());
    let problems = vec![Problem { verdict, code, server: None, what, next }];
    Report { verdict, problems, facts: Facts::default(), details: None }
}
