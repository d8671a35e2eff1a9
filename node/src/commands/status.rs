//! `status`: shows the state of replication.

use crate::commands::cluster;
use crate::errors::{Exit, Failure};
use crate::opening;
use crate::output::Output;
use crate::remote::{ANSWER_WITHIN, Place, Remote, SecretArgs, ask_again};
use crate::status::{State, Status, lines, of_store};
use serde_json::json;
use slotcask::PromotionLoss;
use std::ffi::OsString;

const EXAMPLES: &str = "\
Shows whether the store leads or follows, its lag, the progress of a copy, and the last error. While `slotcask serve` \
has the store open, use its address for clients, otherwise the directory.

Examples:
  slotcask status 127.0.0.1:6379
  slotcask status copy
  slotcask --json status 127.0.0.1:6380";

/// Arguments of `status`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct StatusArgs {
    /// Address of a server, or directory of a store that is not open
    #[arg(value_name = "ADDR|DIR")]
    of: OsString,
    /// Authentication at the server
    #[command(flatten)]
    secret: SecretArgs,
}

/// Prints the status.
pub fn run(args: &StatusArgs, output: &mut Output) -> Result<Exit, Failure> {
    let place = Place::of(&args.of);
    let status = of_place(&place, &args.secret, output)?;
    let (mut object, mut lines) = (json!(status), lines(&status));
    // The store of each member looks like that of a leader, so the cluster's status replaces the headline.
    if let Place::Server(address) = &place
        && let Ok(cluster) = cluster::status(address, &args.secret)
    {
        lines[0] = cluster::describe(&cluster);
        object["cluster"] = cluster;
    }
    output.result(&object, &lines.join("\n"))?;
    Ok(Exit::Done)
}

/// Gets the status from the server, or from the files.
///
/// # Errors
/// If the server does not answer, or the store cannot be read.
pub fn of_place(place: &Place, secret: &SecretArgs, output: &Output) -> Result<Status, Failure> {
    match place {
        Place::Dir(dir) => {
            let store = opening::for_reading(dir, output.wait()).map_err(held)?;
            let mut status = of_store(&store, State::Closed)?;
            status.loss = PromotionLoss::of_directory_in(&crate::opening::environment(), dir)
                .map(|loss| loss.to_string());
            store.close()?;
            Ok(status)
        }
        Place::Server(address) => ask_again(address, secret, ANSWER_WITHIN, of_server),
    }
}

/// Gets the status from a server.
///
/// # Errors
/// If the server does not answer, or has another version.
pub fn of_server(remote: &mut Remote) -> Result<Status, Failure> {
    let text = remote.ask(&[b"SLOTCASK", b"STATUS"])?;
    crate::remote::parse("the server's status", &text)
}

/// For a locked directory, adds the advice to use the address of its server.
pub fn held(failure: Failure) -> Failure {
    let help = "if `slotcask serve` has it open, name the address at which it listens, such as 127.0.0.1:6379; \
                `slotcask stat DIR` describes the store of any running program";
    failure.if_busy(help)
}
