//! `cluster`: shows and changes the members of a cluster.

use crate::errors::{Exit, Failure, raft_failure};
use crate::marks::Heads;
use crate::opening::environment;
use crate::opening::{self, AnyTable, StoredRow, TableArgs};
use crate::output::Output;
use crate::remote::{ANSWER_WITHIN, Remote, SEE_THE_LOG, SecretArgs, ask_again};
use crate::serve::advance_counters;
use crate::signals::Interrupt;
use crate::text::{count, printable};
use clap::Subcommand;
use serde_json::{Value, json};
use slotcask_format::superblock::REDIS_USERS_TABLE;
use slotcask_raft::cluster::{leave_in, reset_in};
use slotcask_redis::Value as StoredValue;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

const EXAMPLES: &str = "\
Members run with `slotcask serve DIR --cluster ..`. Any of them can be asked, at its address for clients. MEMBER is an address \
of --cluster or --advertise.

Examples:
  slotcask cluster status 127.0.0.1:6379
  slotcask cluster check 127.0.0.1:6379
  slotcask cluster add 127.0.0.1:6379 db4:7070
  slotcask cluster remove 127.0.0.1:6379 db1:7070
  slotcask cluster import 127.0.0.1:6379 old-db keys
  slotcask cluster reset old-db db1 db1:7070
  slotcask cluster leave db1 plain-db";

const USERS_STAY: &str = "the store's users are not copied, so their passwords and rules do not protect these keys in the cluster. Serve the store, and send each rule of its `ACL LIST` to the cluster with `ACL SETUSER`";

/// Maximum number of rows that are sent before their answers are read.
const ROWS_MAX: usize = 1024;

/// Approximate maximum size of these rows in bytes.
const ROWS_SIZE: usize = 1 << 20;

/// Interval of checks that a member still answers, while it works on a change.
const ALIVE_EVERY: Duration = Duration::from_secs(5);

/// Arguments of `cluster`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct ClusterArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the leader and the members
    Status(Asked),
    /// Compare the rows of all members by their digests; clients may keep writing. Exit code 1 unless all are equal
    Check(Asked),
    /// Add a member, and wait until it has caught up. It must already be running with an empty directory
    Add {
        #[command(flatten)]
        asked: Asked,
        /// Address of the new member
        member: String,
        /// Add the member without a vote: it only keeps a copy
        #[arg(long)]
        learner: bool,
    },
    /// Remove a member, which then ends
    Remove {
        #[command(flatten)]
        asked: Asked,
        /// Address of the member
        member: String,
    },
    /// Create the first member of a new cluster from a plain store, or from the directory of a surviving member. No
    /// server may have the source open
    Reset {
        /// Directory of the store or member. Its rows do not change
        from: PathBuf,
        /// Directory of the new member
        dir: PathBuf,
        /// Address of the new member
        member: String,
    },
    /// Copy the data of a stopped member to a plain store
    Leave {
        /// Directory of the member. Its rows do not change
        from: PathBuf,
        /// Directory of the new store
        dir: PathBuf,
    },
    /// Write the rows of a store into the cluster. No server may have the store open
    Import {
        #[command(flatten)]
        asked: Asked,
        #[command(flatten)]
        from: TableArgs,
    },
}

#[derive(Debug, clap::Args)]
struct Asked {
    /// Client address of any member
    #[arg(value_name = "ADDR")]
    address: String,
    /// Authentication at the server
    #[command(flatten)]
    secret: SecretArgs,
}

/// Converts an error of `reset` or `leave`, in which no member takes part in anything.
fn copy_failure(error: slotcask_raft::Error, dir: &std::path::Path) -> Failure {
    match error {
        slotcask_raft::Error::Founding { reason } => {
            Failure::usage(reason, "see docs/operating/CLUSTER.md")
        }
        error => crate::target::name_full_disk(raft_failure(&error), dir, dir),
    }
}

/// Runs the command.
pub fn run(args: &ClusterArgs, output: &mut Output) -> Result<Exit, Failure> {
    let (asked, kind, member) = match &args.action {
        Action::Status(asked) => {
            let status = status(&asked.address, &asked.secret)?;
            output.result(&status, &describe(&status))?;
            return Ok(Exit::Done);
        }
        Action::Check(asked) => return check(asked, output),
        Action::Import { asked, from } => {
            let (rows, warnings) = import(asked, from, output)?;
            let object = json!({ "rows": rows, "warnings": warnings });
            output.result(&object, &format!("wrote {}", count(rows, "row")))?;
            return Ok(Exit::Done);
        }
        Action::Reset { from, dir, member } => {
            let entry = reset_in(environment(), from, dir, member, advance_counters)
                .map_err(|error| copy_failure(error, dir))?;
            let name = dir.display().to_string();
            let mut text = format!("{} has the first member, at {member}", printable(&name));
            if entry > 0 {
                text += &format!(", with the state at entry {entry} of the earlier cluster");
            }
            output.result(&json!({ "dir": name, "member": member, "entry": entry }), &text)?;
            return Ok(Exit::Done);
        }
        Action::Leave { from, dir } => {
            leave_in(environment(), from, dir).map_err(|error| copy_failure(error, dir))?;
            let name = dir.display().to_string();
            output
                .result(&json!({ "dir": name }), &format!("{} has the store", printable(&name)))?;
            return Ok(Exit::Done);
        }
        Action::Add { asked, member, learner: false } => (asked, "ADD", member),
        Action::Add { asked, member, learner: true } => (asked, "LEARN", member),
        Action::Remove { asked, member } => (asked, "REMOVE", member),
    };
    change(&asked.address, &asked.secret, &[kind, member])?;
    let done = if kind == "REMOVE" { "removed" } else { "added" };
    let state = match kind {
        "ADD" => "is a member, and votes",
        "LEARN" => "is a learner",
        _ => "was removed",
    };
    output.result(&json!({ done: member }), &format!("{member} {state}"))?;
    Ok(Exit::Done)
}

/// Makes a server the leader of its cluster. Returns false if the server is not a cluster member, or does not answer.
pub fn lead(address: &str, secret: &SecretArgs, output: &mut Output) -> Result<bool, Failure> {
    if status(address, secret).is_err() {
        return Ok(false);
    }
    change(address, secret, &["LEAD"])?;
    output.result(&json!({ "leader": address }), &format!("{address} leads"))?;
    Ok(true)
}

/// Returns the client address of the leader, if `address` is a member that knows it.
pub fn clients_of_leader(address: &str, secret: &SecretArgs) -> Option<String> {
    let status = status(address, secret).ok()?;
    let leader =
        status["members"].as_array()?.iter().find(|it| it["address"] == status["leader"])?;
    leader["clients"].as_str().map(str::to_owned)
}

fn check(asked: &Asked, output: &mut Output) -> Result<Exit, Failure> {
    let found = parse(&change(&asked.address, &asked.secret, &["CHECK"])?)?;
    let line = |member: &Value| {
        let [address, digest, error] =
            ["address", "digest", "error"].map(|field| member[field].as_str());
        let rows = count(member["rows"].as_u64().unwrap_or(0), "row");
        let state = digest.map(|digest| format!("{digest}, {rows}"));
        let state =
            state.unwrap_or_else(|| format!("has no digest: {}", error.unwrap_or_default()));
        printable(&format!("{} {state}", address.unwrap_or_default())).to_string()
    };
    let members = found["members"].as_array().map_or(&[][..], Vec::as_slice);
    let (is_equal, entry) = (found["equal"] == true, &found["entry"]);
    let mut lines: Vec<_> = members.iter().map(line).collect();
    lines.push(if is_equal {
        format!("all members have the same rows at entry {entry}")
    } else if members.iter().any(|member| member["error"].is_string()) {
        "not all members could be compared".to_owned()
    } else {
        format!("the members differ at entry {entry}: start the one that deviates with an empty directory")
    });
    output.result(&found, &lines.join("\n"))?;
    Ok(if is_equal { Exit::Done } else { Exit::No })
}

/// Parses the JSON of a member.
pub fn parse(answer: &str) -> Result<Value, Failure> {
    crate::remote::parse("the answer of the member", answer)
}

/// Sends a request that may take hours. Gives up when the member answers no other request either.
pub fn change(address: &str, secret: &SecretArgs, words: &[&str]) -> Result<String, Failure> {
    let mut remote = Remote::connect(address, secret)?;
    remote.set_timeout(None);
    let words = ["SLOTCASK", "CLUSTER"].iter().chain(words).map(|word| word.as_bytes().to_vec());
    let (words, (sender, answer)) = (words.collect::<Vec<_>>(), mpsc::channel());
    // The thread ends with the process if the member never answers.
    let asking = std::thread::Builder::new().spawn(move || {
        drop(sender.send(remote.ask(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())));
    });
    asking.map_err(|error| Failure::stream("threads", &error))?;
    let mut was_silent = false;
    let answer = loop {
        match answer.recv_timeout(ALIVE_EVERY) {
            Ok(answer) => break answer,
            Err(_) => match status(address, secret).err().filter(|it| it.is_unanswered) {
                Some(failure) if was_silent => break Err(failure),
                failure => was_silent = failure.is_some(),
            },
        }
    };
    answer.map_err(|mut failure| {
        if failure.help == SEE_THE_LOG {
            failure.help = format!("`slotcask cluster status {address}` shows the members");
        }
        failure
    })
}

/// Writes the rows of a table into the cluster with their times to live. Returns the number of rows, and the warnings.
fn import(
    asked: &Asked,
    from: &TableArgs,
    output: &Output,
) -> Result<(u64, Vec<&'static str>), Failure> {
    let remote = &mut Remote::connect(&asked.address, &asked.secret)?;
    let store = opening::for_reading(&from.dir, output.wait())?;
    let table = from.open(&store)?;
    if let AnyTable::Large(_) = table {
        return Err(Failure::large(&from.table));
    }
    let (heads, interrupt) = (Heads::of(&store, &table)?, Interrupt::install());
    heads.check_whole(&table)?;
    if let Some(share) = crate::remote::share(&asked.address, &asked.secret)
        .ok()
        .flatten()
        .filter(|it| it.is_partial())
    {
        for row in table.rows() {
            if !share.hash_slots.has_key(&row?.key) {
                let help =
                    "run `slotcask redis copy --match '*' --replace --this-group` for each group";
                return Err(Failure::usage("the table has keys of another group", help));
            }
        }
    }
    let has_users = store.open_cask(REDIS_USERS_TABLE).is_ok_and(|users| !users.is_empty());
    let warnings = Vec::from_iter(has_users.then_some(USERS_STAY));
    warnings.iter().for_each(|it| crate::logging::complain(&format!("warning: {it}"), ""));
    let (mut rows, mut waiting, mut size) = (0, 0, 0);
    let receive = |remote: &mut Remote, waiting: &mut usize| {
        (0..std::mem::take(waiting)).try_for_each(|_| remote.receive().map(drop))
    };
    for row in table.rows() {
        let row = heads.row(row?)?;
        let (ttl, StoredRow { key, value, .. }) = (row.ttl_ms(), &row);
        let ttl = ttl.map(|ttl| ttl.to_string());
        let mut send = |command: &[&[u8]]| {
            waiting += 1;
            remote.send(command)
        };
        match (StoredValue::decode(value), &ttl) {
            (StoredValue::String(text), None) => send(&[b"SET", key, text])?,
            (StoredValue::String(text), Some(ttl)) => {
                send(&[b"SET", key, text, b"PX", ttl.as_bytes()])?
            }
            (StoredValue::Unreadable(reason), _) => {
                let what = format!("key \"{}\": {reason}", key.escape_ascii());
                return Err(Failure::usage(what, "then run the same import again"));
            }
            (StoredValue::Head(kind, _), _) => {
                let what =
                    format!("key \"{}\" is a {} with a head", key.escape_ascii(), kind.name());
                return Err(Failure::usage(
                    what,
                    "move the keys with slotcask redis export, and slotcask redis import",
                ));
            }
            (StoredValue::List(items), ttl) => {
                send(&[b"DEL", key])?;
                send(&[&b"RPUSH"[..], key].into_iter().chain(items).collect::<Vec<_>>())?;
                ttl.iter().try_for_each(|ttl| send(&[b"PEXPIRE", key, ttl.as_bytes()]))?;
            }
        }
        (rows, size) = (rows + 1, size + key.len() + value.len());
        if waiting >= ROWS_MAX || size >= ROWS_SIZE {
            receive(remote, &mut waiting)?;
            size = 0;
        }
        if interrupt.is_requested() {
            let what = format!("interrupted after {}", count(rows, "row"));
            return Err(Failure::new(Exit::Interrupted, what, "run the same import again"));
        }
    }
    receive(remote, &mut waiting)?;
    Ok((rows, warnings))
}

/// Asks a server for the status of its cluster.
///
/// # Errors
/// If the server does not answer, or belongs to no cluster.
pub fn status(address: &str, secret: &SecretArgs) -> Result<Value, Failure> {
    ask_again(address, secret, ANSWER_WITHIN, |remote: &mut Remote| {
        parse(&remote.ask(&[b"SLOTCASK", b"CLUSTER"])?)
    })
}

/// Formats the status of a cluster for people.
pub fn describe(status: &Value) -> String {
    let text = |value: &Value| match value {
        Value::String(text) => printable(text),
        Value::Null => "none".to_owned(),
        other => other.to_string(),
    };
    let since = match &status["leader_seconds"] {
        Value::Null => String::new(),
        seconds => format!(" for {seconds} s"),
    };
    let (leader, term) = (text(&status["leader"]), &status["term"]);
    let mut lines = vec![format!("leader {leader}{since}, term {term}")];
    for member in status["members"].as_array().into_iter().flatten() {
        let is = |field: &str| member[field] == Value::Bool(true);
        let role = match (is("leads"), is("votes")) {
            _ if member["reachable"] == false => "does not answer",
            (true, _) => "leads",
            (false, true) if status["leader"].is_null() => "waits for a leader",
            (false, true) => "follows",
            (false, false) => "learns",
        };
        let entry = match &member["entry"] {
            Value::Null => String::new(),
            entry => format!(", has entry {entry}"),
        };
        let clients =
            member["clients"].as_str().map_or(String::new(), |at| format!(", clients at {at}"));
        lines.push(format!("{} {role}{entry}{clients}", text(&member["address"])));
    }
    for warning in status["warnings"].as_array().into_iter().flatten() {
        lines.push(format!("warning: {}", printable(&text(warning))));
    }
    lines.join("\n")
}
