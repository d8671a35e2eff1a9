//! `group`: adds, removes and recovers the groups of a Redis Cluster.

use crate::commands::{cluster, health};
use crate::errors::{Exit, Failure};
use crate::health::report::{Group, GroupState};
use crate::output::Output;
use crate::remote::{ANSWER_WITHIN, Remote, SEE_THE_LOG, SecretArgs, ask_again};
use crate::serve::split_address;
use crate::text::{count, printable};
use clap::Subcommand;
use serde_json::{Value, json};
use slotcask_groups::{GroupId, HashSlots, hash_slot};
use slotcask_resp::client::Reply;
use std::time::Duration;

const EXAMPLES: &str = "\
A group is a cluster whose members run with --redis-cluster. All groups share one --cluster-secret-file. Each ADDR is the \
address for clients of any member. `slotcask health ADDR` lists the groups.

Examples:
  slotcask group add db1:6379 db4:6379
  slotcask group remove db4:6379
  slotcask group recover db1:6379 db4:6379 db7:6379";

const MANUAL: &str = "see docs/operating/GROUPS.md";

/// Interval of looks at a running move.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Maximum wait for a change that several groups must commit.
const CHANGED_WITHIN: Duration = Duration::from_secs(120);

/// Arguments of `group`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct GroupArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Add a running, empty group. It gets hash slots in the next rebalance
    Add {
        /// Client address of a member of any existing group
        #[arg(value_name = "ADDR")]
        address: String,
        /// Client address of a member of the new group
        #[arg(value_name = "NEW_ADDR")]
        new: String,
        /// Authentication at the servers
        #[command(flatten)]
        secret: SecretArgs,
    },
    /// Move all hash slots of a group to the others, and remove it. Repeat the command after an interruption
    Remove {
        /// Client address of a member of the group that leaves
        #[arg(value_name = "ADDR")]
        address: String,
        /// Authentication at the server
        #[command(flatten)]
        secret: SecretArgs,
    },
    /// After a restore or a loss: let all groups serve again. If a hash slot has no owner or two, only report that, with
    /// exit code 1
    Recover {
        /// Client address of one member of each group
        #[arg(value_name = "ADDR", required = true)]
        addresses: Vec<String>,
        /// Remove a group that is lost for good
        #[arg(long, value_name = "GROUP")]
        without: Vec<GroupId>,
        /// Give the reported hash slots to the reported groups. All others delete their keys of these
        #[arg(long)]
        assign: bool,
        /// Authentication at the servers
        #[command(flatten)]
        secret: SecretArgs,
    },
}

/// Runs the command.
pub fn run(args: &GroupArgs, output: &mut Output) -> Result<Exit, Failure> {
    let done = match &args.action {
        Action::Add { address, new, secret } => add(address, new, secret, output),
        Action::Remove { address, secret } => remove(address, secret, output),
        Action::Recover { addresses, without, assign, secret } => {
            recover(addresses, (without, *assign), secret, output)
        }
    };
    done.map_err(|mut failure| {
        if failure.what.ends_with("cluster support disabled") {
            "start all members of each group with --redis-cluster".clone_into(&mut failure.help);
        } else if failure.help == SEE_THE_LOG || failure.help.ends_with("shows the members") {
            MANUAL.clone_into(&mut failure.help);
        }
        failure
    })
}

/// Sends a subcommand of `CLUSTER` that changes the groups.
fn change(address: &str, secret: &SecretArgs, words: &[&str]) -> Result<(), Failure> {
    let mut remote = Remote::connect_within(address, secret, CHANGED_WITHIN)?;
    let words = ["CLUSTER"].iter().chain(words).map(|word| word.as_bytes());
    remote.ask(&Vec::from_iter(words)).map(drop)
}

/// The address for other members of the server at `address`.
fn member_at(address: &str, secret: &SecretArgs) -> Result<String, Failure> {
    Ok(cluster::status(address, secret)?["address"].as_str().unwrap_or_default().to_owned())
}

/// The server's own group, and the others.
fn groups(address: &str, secret: &SecretArgs) -> Result<(Group, Vec<Group>), Failure> {
    let mut all = health::ask(address, secret, false)?.facts.groups;
    if all.is_empty() {
        let what = format!("{address} belongs to no group, or to the only one");
        return Err(Failure::usage(what, MANUAL));
    }
    Ok((all.remove(0), all))
}

fn add(
    address: &str,
    new: &str,
    secret: &SecretArgs,
    output: &mut Output,
) -> Result<Exit, Failure> {
    let (host, port) = split_address(&member_at(address, secret)?).unwrap_or_default();
    change(new, secret, &["MEET", &host, "0", &port.to_string()])?;
    health::warn_of_unlike_groups([address, new], secret);
    let (own, others) = groups(new, secret)?;
    let (all, has_same_users) = (others.len() + 1, others.iter().all(|it| it.same_users));
    let mut text =
        format!("the group {} is one of {all}, and owns {}", own.id, hash_slots(own.hash_slots));
    if !has_same_users {
        text += "\nwarning: the groups have different users. Give all the same before you move hash slots";
    }
    let object = json!({ "added": own.id, "groups": all, "same_users": has_same_users });
    output.result(&object, &text).map(|()| Exit::Done)
}

fn hash_slots(number: usize) -> String {
    count(number as u64, "hash slot")
}

fn remove(address: &str, secret: &SecretArgs, output: &mut Output) -> Result<Exit, Failure> {
    // An earlier run may have left a move, whose failure does not matter.
    await_move(address, secret).map_err(|mut failure| {
        failure.help += ". For a lost group, use `slotcask group recover --without`";
        failure
    })?;
    let mut moved = 0;
    let id = loop {
        let (own, others) = groups(address, secret)?;
        let owned = HashSlots::new(own.ranges).unwrap_or_default();
        if owned.is_empty() {
            break own.id;
        }
        let serving = Vec::from_iter(others.iter().filter(|it| it.state == GroupState::Serving));
        let Some(target) = serving.iter().min_by_key(|group| group.hash_slots) else {
            let what = "no other group can take the hash slots";
            return Err(Failure::usage(what, format!("see `slotcask health {address}`")));
        };
        let share = usize::from(hash_slot::COUNT).div_ceil(serving.len());
        let part = owned.lowest(share.saturating_sub(target.hash_slots).max(1));
        if !output.is_json() {
            output.line(&printable(&format!(
                "moving {} to the group {}",
                hash_slots(part.len()),
                target.id
            )))?;
            output.finish()?;
        }
        let ends = part.ranges().iter().flat_map(|(first, last)| [first, last]);
        let ends = Vec::from_iter(ends.map(u16::to_string));
        let words =
            ["MIGRATESLOTS", "SLOTSRANGE"].into_iter().chain(ends.iter().map(String::as_str));
        change(address, secret, &Vec::from_iter(words.chain(["NODE", &target.id])))?;
        if let Some(reason) = await_move(address, secret)? {
            let what = format!("the move has failed, and the group keeps its hash slots: {reason}");
            return Err(Failure::new(
                Exit::Io,
                what,
                "remove the cause, and run the command again",
            ));
        }
        moved += part.len();
    };
    change(address, secret, &["FORGET", &id])?;
    let text = format!("moved {}, and removed the group {id}: stop its members", hash_slots(moved));
    output.result(&json!({ "removed": id, "moved": moved }), &printable(&text)).map(|()| Exit::Done)
}

/// Waits until the server's group takes part in no move. Returns the reason if its last move as a source has failed.
fn await_move(address: &str, secret: &SecretArgs) -> Result<Option<String>, Failure> {
    loop {
        let newest = ask_again(address, secret, ANSWER_WITHIN, |remote: &mut Remote| {
            remote.send(&[b"CLUSTER", b"GETSLOTMIGRATIONS"])?;
            remote.reply()
        })?;
        let Reply::Array(moves) = newest else { return Ok(None) };
        let Some(Reply::Array(fields)) = moves.first() else { return Ok(None) };
        let field = |name: &str| {
            fields.chunks(2).find_map(|pair| match pair {
                [Reply::Bulk(key), Reply::Bulk(value)] if key == name.as_bytes() => {
                    Some(String::from_utf8_lossy(value).into_owned())
                }
                _ => None,
            })
        };
        match field("state").as_deref() {
            Some("success") | None => return Ok(None),
            Some("failed" | "cancelled") => return Ok(field("message")),
            Some(_) => std::thread::sleep(LOOK_EVERY),
        }
        // Any other move has a time limit on the server.
        let (own, others) = groups(address, secret)?;
        let is_stuck = |it: &&Group| it.state != GroupState::Serving;
        // The name of a move begins with its source.
        let name = field("name").unwrap_or_default();
        let is_involved = |it: &&Group| it.asked || it.receiving > 0 || name.starts_with(&it.id);
        if let Some(group) = [&own].into_iter().chain(&others).filter(is_stuck).find(is_involved) {
            let what = format!("a move waits, and the group {} does not serve", group.id);
            return Err(Failure::new(
                Exit::Busy,
                what,
                format!("see `slotcask health {address}`, then run the command again"),
            ));
        }
    }
}

fn recover(
    addresses: &[String],
    (without, assigns): (&[GroupId], bool),
    secret: &SecretArgs,
    output: &mut Output,
) -> Result<Exit, Failure> {
    let mut words = vec!["RECOVER".to_owned()];
    words.extend(assigns.then(|| "ASSIGN".to_owned()));
    words.extend(without.iter().flat_map(|id| ["WITHOUT".to_owned(), id.to_string()]));
    for address in addresses {
        words.extend(["MEMBER".to_owned(), member_at(address, secret)?]);
    }
    let words = Vec::from_iter(words.iter().map(String::as_str));
    let result = cluster::parse(&cluster::change(&addresses[0], secret, &words)?)?;
    let (is_done, list) =
        (result["recovered"] == true, |name: &str| result[name].as_array().into_iter().flatten());
    let mut lines = Vec::from_iter(list("findings").map(|finding| describe(finding, is_done)));
    if is_done {
        lines.extend(list("groups").map(|group| {
            let number = count(group["hash_slots"].as_u64().unwrap_or(0), "hash slot");
            format!("the group {} serves {number}", group["id"].as_str().unwrap_or_default())
        }));
    } else {
        lines.push("nothing has changed, but moves wait. Restore groups to a later time, or accept this with --assign".to_owned());
    }
    let lines = Vec::from_iter(lines.iter().map(|line| printable(line)));
    output.result(&result, &lines.join("\n"))?;
    Ok(if is_done { Exit::Done } else { Exit::No })
}

fn describe(finding: &Value, is_done: bool) -> String {
    let [hash_slots, owner, last] =
        ["hash_slots", "owner", "last"].map(|it| finding[it].as_str().unwrap_or_default());
    let gets = if is_done { "gets" } else { "would get" };
    match finding["others"].as_array() {
        Some(others) => {
            let others = Vec::from_iter(others.iter().filter_map(Value::as_str)).join(", ");
            let (keeps, loses) =
                if is_done { ("keeps", "deletes") } else { ("would keep", "would delete") };
            format!(
                "two owners: {hash_slots}: the later owner {owner} {keeps} them; {others} {loses} its keys of them"
            )
        }
        None => {
            let keys = if finding["has_keys"] == true {
                "with keys from an earlier time"
            } else {
                "without keys"
            };
            format!(
                "no owner: {hash_slots}: the group {last} has lost them; the group {owner} {gets} them, {keys}"
            )
        }
    }
}
