//! `promote`: makes a follower's copy writable.

use crate::commands::status::{held, of_place, of_server};
use crate::counts::RowCount;
use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::remote::{ACCEPT_HELP, Absence, Place, Remote, SecretArgs};
use crate::serve::promote_directory;
use crate::status::{
    ACCEPT_LOSS, Difference, Link, NOT_PROMOTED, Role, Status, differences, seconds,
};
use crate::text::{count, printable};
use serde_json::{Value, json};
use slotcask::PromotionLoss;
use slotcask_net::Secret;
use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::time::{Duration, Instant};

const EXAMPLES: &str = "\
First make sure that the former leader accepts no more writes, because the promoted store will not have them. The \
former leader can follow this store afterwards, and then keeps such records in a separate store (`slotcask aside`).

Without --from and --accept-loss, a copy is only promoted if it has all records of its leader, and the leader has announced \
its end (shutdown in the last 10 s, switchover) or confirms it now. A leader that crashed or was cut off may have acknowledged more: --from \
takes the records that other followers have, --accept-loss gives up those that only the leader has.

--dry-run changes nothing. It prints the position of each shard and, with --compare, the records that another follower \
or the former leader has in addition. The exit code is 1 if records are missing, or if the promotion would be \
refused.

Examples:
  slotcask promote copy --dry-run --compare db
  slotcask promote copy
  slotcask promote 127.0.0.1:6380 --dry-run
  slotcask promote 127.0.0.1:6380
  slotcask promote 127.0.0.1:6380 --from 127.0.0.1:7072
  slotcask promote 127.0.0.1:6380 --accept-loss
  slotcask serve copy --replicate 127.0.0.1:7070";

/// Timeout for a server to close its connections and open its store again.
const TURN_WITHIN: Duration = Duration::from_secs(60);

/// Interval at which the server's state is polled.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Arguments of `promote`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct PromoteArgs {
    /// Directory of the copy, or address of its server
    #[arg(value_name = "DIR|ADDR")]
    of: OsString,
    /// Report how many records are missing, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Another follower, or the former leader, for comparison
    #[arg(long, value_name = "ADDR|DIR", requires = "dry_run")]
    compare: Option<OsString>,
    /// First fetch missing records from the follower at this replication address (its --replicate). Can be repeated
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "dry_run")]
    from: Vec<String>,
    /// Promote even if the leader has, or may have, records that this copy lacks
    #[arg(long)]
    accept_loss: bool,
    /// Authentication at the servers
    #[command(flatten)]
    secret: SecretArgs,
}

/// Promotes the copy, or reports the effect of a promotion.
pub fn run(args: &PromoteArgs, output: &mut Output) -> Result<Exit, Failure> {
    let place = Place::of(&args.of);
    refuse_a_member(&place, &args.secret)?;
    if args.dry_run {
        let here = of_place(&place, &args.secret, output)?;
        let is_complete = match &args.compare {
            Some(other) => {
                let there = of_place(&Place::of(other), &args.secret, output)?;
                compare(&here, &there, other, output)?
            }
            None => tell(&here, output)?,
        };
        let is_allowed = here.store.is_some() && (here.loss.is_none() || args.accept_loss);
        return Ok(if is_complete && is_allowed { Exit::Done } else { Exit::No });
    }
    match place {
        Place::Dir(dir) => promote_closed(&dir, args, output),
        Place::Server(address) => promote_server(&address, args, output),
    }
}

fn refuse_a_member(place: &Place, secret: &SecretArgs) -> Result<(), Failure> {
    match place {
        Place::Dir(dir) => crate::opening::refuse_store_of_member(dir),
        Place::Server(address) => match super::cluster::status(address, secret) {
            Ok(_) => Err(Failure::usage(
                format!("{address} is a member of a cluster, which elects its leader"),
                format!("`slotcask switchover {address}` makes it the leader"),
            )),
            Err(failure) if failure.is_unanswered => Err(failure),
            Err(_) => Ok(()),
        },
    }
}

fn promote_closed(dir: &Path, args: &PromoteArgs, output: &mut Output) -> Result<Exit, Failure> {
    let loss = PromotionLoss::of_directory_in(&crate::opening::environment(), dir)
        .map(|loss| loss.to_string());
    refuse_loss(&dir.display().to_string(), loss, args)?;
    let options = crate::keys::options().lock_timeout(output.wait());
    let secret = Secret::find(args.secret.secret_file.as_deref())?;
    let store = promote_directory(dir, options, &args.from, secret.as_ref()).map_err(held)?;
    let rows = RowCount::of_store(&store)?;
    store.close()?;
    output.result(
        &json!({ "rows": rows.rows, "rows_estimated": rows.is_estimate }),
        &format!("the store is writable; {rows}"),
    )?;
    Ok(Exit::Done)
}

fn promote_server(address: &str, args: &PromoteArgs, output: &mut Output) -> Result<Exit, Failure> {
    let secret = &args.secret;
    let mut remote = Remote::connect(address, secret)?;
    let before = of_server(&mut remote)?;
    refuse_a_leader(&before)?;
    refuse_unfinished(address, &before)?;
    let mut words: Vec<&[u8]> = vec![b"SLOTCASK", b"PROMOTE"];
    if args.accept_loss {
        words.push(ACCEPT_LOSS.as_bytes());
    }
    words.extend(args.from.iter().map(String::as_bytes));
    remote.ask(&words)?;
    let within = TURN_WITHIN * (1 + args.from.len() as u32);
    let status = wait_until_it_leads(address, secret, within)?;
    let running = running_leader(&before);
    let object =
        json!({ "epoch": status.epoch, "replicate": status.replicate, "running_leader": running });
    let next = match &status.replicate {
        Some(replicate) => format!("others can follow it at {replicate}"),
        None => "start it again with --replicate ADDRESS for others to follow it".to_owned(),
    };
    let mut text = format!("{address} leads, epoch {}; {next}", status.epoch);
    if let Some(former) = running {
        text += &format!(
            "\nits former leader {former} still runs, and writes to that side do not reach {address}: stop it, or let it follow with REPLICAOF. `slotcask switchover` changes the leader without this risk"
        );
    }
    output.result(&object, &text)?;
    Ok(Exit::Done)
}

/// Address of a follower's leader, if that leader is connected and has not announced its shutdown.
fn running_leader(follower: &Status) -> Option<&String> {
    let mut links = follower.shards.iter().filter_map(|shard| shard.link.as_ref());
    let is_running = links.any(|link| link.connected && !link.leader_ended);
    follower.leader_clients.as_ref().or(follower.leader.as_ref()).filter(|_| is_running)
}

/// Waits until a promoted server leads.
///
/// # Errors
/// The reason why the server did not become the leader.
pub fn wait_until_it_leads(
    address: &str,
    secret: &SecretArgs,
    within: Duration,
) -> Result<Status, Failure> {
    let (start, mut absence) = (Instant::now(), Absence::default());
    loop {
        std::thread::sleep(LOOK_EVERY);
        let status = Remote::connect(address, secret).and_then(|mut remote| of_server(&mut remote));
        match status {
            Ok(status) if status.role == Role::Leader => return Ok(status),
            Ok(Status { last_error: Some(why), .. }) if why.starts_with(NOT_PROMOTED) => {
                let help = "promote it with --accept-loss and without --from, to go on without the records of that follower; --dry-run --compare ADDR counts them";
                return Err(Failure::new(Exit::Io, format!("{address}: {why}"), help));
            }
            Err(failure) if failure.is_unanswered || absence.is_over(address) => {
                return Err(failure);
            }
            // The server closes its connections during the change.
            _ if start.elapsed() < within => {}
            Ok(_) => {
                let what = format!("{address} still follows");
                return Err(Failure::new(Exit::Io, what, "see the log of the server"));
            }
            Err(failure) => return Err(failure),
        }
    }
}

fn refuse_loss(name: &str, loss: Option<String>, args: &PromoteArgs) -> Result<(), Failure> {
    match loss.filter(|_| !args.accept_loss && args.from.is_empty()) {
        Some(loss) => {
            Err(Failure::new(Exit::No, format!("{name} was not promoted: {loss}"), ACCEPT_HELP))
        }
        None => Ok(()),
    }
}

fn refuse_a_leader(status: &Status) -> Result<(), Failure> {
    if status.role == Role::Follower {
        return Ok(());
    }
    let help = "name a follower: `slotcask status` shows the role of a store";
    Err(Failure::usage("this store does not follow a leader; it is writable already", help))
}

/// Refuses to promote a follower whose first copy is incomplete.
///
/// # Errors
/// If the follower has no complete copy.
pub fn refuse_unfinished(name: &str, status: &Status) -> Result<(), Failure> {
    if status.store.is_some() {
        return Ok(());
    }
    let help = "wait until `slotcask status` says following, or name another follower";
    Err(Failure::new(
        Exit::No,
        format!("{name} is still making its first copy, and cannot lead yet"),
        help,
    ))
}

/// Reports the state of the copy without comparing it to another server. Returns whether it has all records.
fn tell(here: &Status, output: &mut Output) -> Result<bool, Failure> {
    refuse_a_leader(here)?;
    // The end of the leader's log is known while the leader answers, or if it reported its last position when it
    // stopped.
    let is_known = |link: &&Link| link.connected || link.leader_ended;
    let links = here.shards.iter().map(|shard| shard.link.as_ref().filter(is_known));
    let known = links.map(|link| link?.lag_records).collect::<Option<Vec<u64>>>();
    let left = known.as_ref().filter(|lags| !lags.is_empty()).map(|lags| lags.iter().sum::<u64>());
    let mut lines = vec![match left {
        Some(left) if here.shards.iter().filter_map(|at| at.link.as_ref()).all(|at| at.leader_ended) => {
            format!("{} of the leader missing here; the leader has stopped, and must not have been started since", count(left, "record"))
        }
        Some(left) => format!(
            "{}{} of the leader missing here, as last reported; it may write more",
            if here.lag_at_least { "at least " } else { "" },
            count(left, "record")
        ),
        None => "it is unknown which records the leader has after these positions; --compare ADDR|DIR asks the former leader or another \
                 follower"
            .to_owned(),
    }];
    lines.extend(here.loss.as_deref().map(needed));
    if let Some(lag) = here.lag_seconds.filter(|_| left.is_none()) {
        lines.push(format!("this copy was last up to date {} ago", seconds(lag)));
    }
    let at =
        |shard: &crate::status::Shard| format!("shard {}: ends at {}", shard.shard, shard.sequence);
    lines.extend(here.shards.iter().map(at));
    let shards: Vec<Value> = here
        .shards
        .iter()
        .enumerate()
        .map(|(at, shard)| {
            let missing = known.as_ref().and_then(|lags| lags.get(at));
            json!({ "shard": shard.shard, "sequence": shard.sequence, "missing": missing })
        })
        .collect();
    output.result(
        &json!({ "missing": left, "loss": here.loss, "shards": shards }),
        &lines.join("\n"),
    )?;
    Ok(left == Some(0))
}

fn needed(loss: &str) -> String {
    format!("promote needs --accept-loss, or --from: {loss}")
}

/// Reports the differences of two copies. Returns whether `here` has all records of `there`.
fn compare(
    here: &Status,
    there: &Status,
    other: &OsStr,
    output: &mut Output,
) -> Result<bool, Failure> {
    refuse_a_leader(here)?;
    let name = printable(&other.to_string_lossy());
    if here.store != there.store || here.shards.len() != there.shards.len() {
        return Err(Failure::usage(
            format!("{name} has another store"),
            "compare copies of one store: `slotcask status --json` shows its id",
        ));
    }
    let found = differences(here, there);
    let (missing, own) = found.iter().fold((0, 0), |(missing, own), difference| {
        (missing + difference.missing, own + difference.own)
    });
    let mut lines = vec![format!(
        "{name} has {} that {} missing here; here {} that it lacks",
        count(missing, "record"),
        if missing == 1 { "is" } else { "are" },
        match own {
            1 => "is 1 record".to_owned(),
            own => format!("are {}", count(own, "record")),
        }
    )];
    lines.extend(here.loss.as_deref().map(needed));
    lines.extend(found.iter().map(line));
    let shards: Vec<Value> = found
        .iter()
        .map(|one| {
            json!({
                "shard": one.shard, "sequence": one.here, "other_sequence": one.there, "missing": one.missing, "own": one.own,
            })
        })
        .collect();
    let object = json!({ "missing": missing, "own": own, "loss": here.loss, "shards": shards });
    output.result(&object, &lines.join("\n"))?;
    Ok(missing == 0)
}

fn line(found: &Difference) -> String {
    let Difference { shard, here, there, missing, own } = found;
    format!("shard {shard}: ends at {here}, there at {there}; {missing} missing here, {own} there")
}
