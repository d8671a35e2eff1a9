//! Definition of the command line.

use crate::commands::{
    archive, aside, backup, check, clear, cluster, completions, copy, create, del, demo, drop,
    dump, etcd, export, get, group, health, merge, promote, put, raft_check, raft_dump, redis,
    rekey, repair, reshard, restore, salvage, scan, stat, status, switchover, ttl, watch,
};
use crate::output::Global;
use crate::serve::args::ServeArgs;
use crate::text::shell_word;
use crate::{bench, help, load};
use clap::builder::{BoolishValueParser, Resettable};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use slotcask_foreign::{options, url};
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

const EXIT_CODES: &str = "\
Exit codes:
  0    done
  1    the answer is no: key not found, damage found, repair has work to do, not healthy
  2    usage or bad input: options, lengths, a line, no such store or table
  3    stored bytes are damaged and the command could not go on
  4    out of space, quota, file size, descriptors, memory or slots
  5    the store is locked by another process, or too busy
  6    input or output failed, or a shard refuses writes after a failure
  130  interrupted; what was acknowledged is kept

Keys and values are printed as text with the escapes \\t \\n \\r \\0 \\\\ and \\xNN (a byte that is not \
UTF-8), or as hex digits with --hex.

Examples:
  slotcask demo demo-store
  slotcask create db --table users --key-len 16 --value-len 100
  slotcask put db users alice 'some value' --pad
  slotcask get db users alice --pad --unpad
  slotcask load db users rows.tsv --pad
  slotcask check db
  slotcask serve db --listen 6379 --metrics 9121
  slotcask health 127.0.0.1:6379

The environment variable RUST_LOG filters log lines on standard error, as in RUST_LOG=debug (default: warn; serve: info).";

/// A sharded key-value engine for NVMe, on a directory.
#[derive(Debug, Parser)]
#[command(name = "slotcask", version, after_help = EXIT_CODES, arg_required_else_help = true)]
pub struct Cli {
    /// Common options.
    #[command(flatten)]
    pub global: Global,
    /// File with the keys of encrypted stores; new stores are encrypted with its first key
    #[arg(
        long,
        global = true,
        env = "SLOTCASK_KEY_FILE",
        value_name = "FILE",
        help_heading = "Common options"
    )]
    pub key_file: Option<PathBuf>,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// Returns the definition of the command line. An empty environment variable counts as unset, and that of a flag may
/// be `1`, `no` or the like.
pub fn definition() -> clap::Command {
    let adapt = |mut argument: Arg| {
        if argument.get_env().is_some() && matches!(argument.get_action(), ArgAction::SetTrue) {
            argument = argument.value_parser(BoolishValueParser::new());
        }
        let value = argument.get_env().and_then(std::env::var_os);
        let is_empty = value.is_some_and(|value| value.is_empty());
        if is_empty { argument.env(Resettable::Reset) } else { argument }
    };
    let in_verb =
        |verb: clap::Command| verb.mut_args(adapt).mut_subcommands(|it| it.mut_args(adapt));
    Cli::command().mut_args(adapt).mut_subcommands(in_verb)
}

/// Parses arguments. The first argument is the name of the program.
///
/// # Errors
/// Errors of clap. Requests for help or the version are errors, too.
pub fn parse(
    arguments: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> Result<Cli, clap::Error> {
    let mut definition = definition();
    let arguments: Vec<OsString> = arguments.into_iter().map(Into::into).collect();
    let matches = definition.try_get_matches_from_mut(&arguments);
    let mut matches = matches.map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            arranged_help(&arguments).unwrap_or(error)
        }
        _ => name_foreign_option(error, &arguments),
    })?;
    refuse_urls(&matches)?;
    refuse_mistaken_paths(&matches)?;
    Cli::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut definition))
}

/// Returns the help that `arguments` ask for. Other runs do not pay for its layout.
fn arranged_help(arguments: &[OsString]) -> Option<clap::Error> {
    let flag = arguments.iter().find(|word| *word == "-h" || *word == "--help");
    let is_short = flag.is_some_and(|flag| flag == "-h");
    help::arrange(definition(), is_short).try_get_matches_from(arguments).err()
}

/// Returns the verb in `arguments`, such as `etcd restore`.
pub fn verb(arguments: &[OsString]) -> String {
    let matches = definition().try_get_matches_from(arguments).unwrap_or_default();
    let words = std::iter::successors(matches.subcommand(), |(_, below)| below.subcommand());
    words.map(|(name, _)| name).collect::<Vec<_>>().join(" ")
}

fn refusal(kind: ErrorKind, what: &str, tip: &str) -> clap::Error {
    clap::Error::raw(kind, format!("{what}\n\n  tip: {tip}\n"))
}

/// Replaces the guess at a similar option by our equivalent, if the unknown option is one of redis-server or etcd.
fn name_foreign_option(error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let definition = definition();
    let mut verbs = arguments.iter().skip(1).filter_map(|word| definition.find_subcommand(word));
    let is_server = verbs.next().is_none_or(|verb| verb.get_name() == "serve");
    if is_server
        && error.kind() == ErrorKind::UnknownArgument
        && let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg)
        && let Some(advice) = options::advice(option).filter(|_| option.starts_with("--"))
    {
        return refusal(error.kind(), &format!("unexpected argument '{option}' found"), &advice);
    }
    error
}

/// Refuses a URL in the place of a path, unless a file has that name.
fn refuse_urls(matches: &ArgMatches) -> Result<(), clap::Error> {
    const WITH_URLS: [&str; 4] = ["archive", "backup", "backups", "destination"];
    for id in matches.ids().map(clap::Id::as_str).filter(|id| !WITH_URLS.contains(id)) {
        let paths = matches.try_get_many::<PathBuf>(id).ok().flatten().into_iter().flatten();
        // The argument `of` is a directory or an address. Other arguments of its type are keys and values.
        let place = matches.try_get_one::<OsString>(id).ok().flatten().filter(|_| id == "of");
        for path in paths.map(PathBuf::as_path).chain(place.map(Path::new)) {
            if let Some(what) = url::describe(path).filter(|_| !path.exists()) {
                let tip = format!("{}; give a server as HOST:PORT", url::LOCAL_ONLY);
                return Err(refusal(ErrorKind::ValueValidation, &what, &tip));
            }
        }
    }
    matches.subcommand().map_or(Ok(()), |(_, verb)| refuse_urls(verb))
}

/// Refuses `-` or a server's address in the place of a path, unless a file has that name. A verb would otherwise create it.
fn refuse_mistaken_paths(matches: &ArgMatches) -> Result<(), clap::Error> {
    const WITH_STREAMS: [&str; 2] = ["file", "output"];
    const WITH_ADDRESSES: [&str; 2] = ["of", "at"];
    for id in matches.ids().map(clap::Id::as_str) {
        let path = matches.try_get_one::<PathBuf>(id).ok().flatten().map(PathBuf::as_path);
        let place = matches.try_get_one::<OsString>(id).ok().flatten().filter(|_| id == "of");
        let path = path.or(place.map(Path::new)).filter(|path| !path.exists());
        let Some(text) = path.and_then(Path::to_str) else { continue };
        let is_address = text.replace("localhost:", "127.0.0.1:").parse::<SocketAddr>().is_ok();
        if text == "-" && !WITH_STREAMS.contains(&id) || is_address && !WITH_ADDRESSES.contains(&id)
        {
            let what = format!("this argument takes a path, and no stream or server: {text}");
            let tip = format!("for a file or directory of that name, give ./{text}");
            return Err(refusal(ErrorKind::ValueValidation, &what, &tip));
        }
    }
    matches.subcommand().map_or(Ok(()), |(_, verb)| refuse_mistaken_paths(verb))
}

/// Replaces the placeholders `DIR` and `TABLE` in suggested commands by the arguments of this run, so that users can copy
/// them.
pub fn fill_in(help: &str, arguments: &[OsString]) -> String {
    let matches = definition().try_get_matches_from(arguments).ok();
    let verb = matches.as_ref().and_then(clap::ArgMatches::subcommand).map(|(_, verb)| verb);
    let dir = verb.and_then(|verb| verb.try_get_one::<PathBuf>("dir").ok()?);
    let table = verb.and_then(|verb| verb.try_get_one::<String>("table").ok()?);
    let filled = |word: &str| match word {
        "DIR" => dir.map(|dir| shell_word(&dir.to_string_lossy())),
        "TABLE" => table.map(|table| shell_word(table)),
        _ => None,
    };
    // Odd-numbered parts are between backticks.
    let parts = help.split('`').enumerate().map(|(at, part)| {
        if at % 2 == 0 || !part.starts_with("slotcask ") {
            return part.to_owned();
        }
        let words = part.split(' ').map(|word| filled(word).unwrap_or_else(|| word.to_owned()));
        words.collect::<Vec<_>>().join(" ")
    });
    parts.collect::<Vec<_>>().join("`")
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a store, a table, or both
    Create(create::CreateArgs),
    /// Write one row
    Put(put::PutArgs),
    /// Print the value of one key
    Get(get::GetArgs),
    /// Show, set or clear the time to live of one row
    Ttl(ttl::TtlArgs),
    /// Delete one row
    Del(del::DelArgs),
    /// Print rows of a table
    Scan(scan::ScanArgs),
    /// Write the rows of a file (TSV, CSV, NDJSON) into a table
    Load(load::LoadArgs),
    /// Write all rows of a table as TSV, CSV or NDJSON
    Export(export::ExportArgs),
    /// Copy a table, within its store or to another one
    Copy(copy::CopyArgs),
    /// Remove all rows of a table
    Clear(clear::ClearArgs),
    /// Remove a table
    Drop(drop::DropArgs),
    /// Reclaim the space of dead records of cask tables
    Merge(merge::MergeArgs),
    /// Describe a store: tables, shards, last recovery
    Stat(stat::StatArgs),
    /// Verify all checksums, without changing anything
    Check(check::CheckArgs),
    /// Print a log, a manifest or slots, one record per line
    Dump(dump::DumpArgs),
    /// Print the entries of a Raft log
    RaftDump(raft_dump::RaftDumpArgs),
    /// Verify all checksums of a Raft log
    RaftCheck(raft_check::RaftCheckArgs),
    /// List or remove records that a follower set aside because its leader lacks them
    Aside(aside::AsideArgs),
    /// Repair a damaged store, or take over a copied one
    Repair(repair::RepairArgs),
    /// Create a store from the readable records of a damaged one
    Salvage(salvage::SalvageArgs),
    /// Copy a store to another number of shards
    Reshard(reshard::ReshardArgs),
    /// Copy a store into a new directory, which can be opened at once, or to S3
    Backup(backup::BackupArgs),
    /// Create a store from a backup, or from an archive at any time, in a new directory
    Restore(restore::RestoreArgs),
    /// List, verify, prune or take over an archive, or print its changes or keys
    Archive(archive::ArchiveArgs),
    /// Change the key of an encrypted store
    Rekey(rekey::RekeyArgs),
    /// Show role, lag and followers of a store
    Status(status::StatusArgs),
    /// Show the health of a server or cluster, and the next steps
    Health(health::HealthArgs),
    /// Make a follower's copy writable
    Promote(promote::PromoteArgs),
    /// Make a follower the leader, without losing a write
    Switchover(switchover::SwitchoverArgs),
    /// Show, compare or change the members of a cluster
    Cluster(cluster::ClusterArgs),
    /// Add, remove or recover the groups of a Redis Cluster
    Group(group::GroupArgs),
    /// Import from Redis or Valkey, export a dump, or copy keys to a server
    Redis(Box<redis::RedisArgs>),
    /// Import the keys of an etcd server, or benchmark a server of etcd's API
    Etcd(etcd::EtcdVerbArgs),
    /// Print the changes of a table
    Watch(watch::WatchArgs),
    /// Serve a store to clients of Redis and etcd
    Serve(Box<ServeArgs>),
    /// Measure throughput and latency of this machine and directory
    Bench(bench::BenchArgs),
    /// Create a small store with generated rows, and show get, scan and stat on it
    Demo(demo::DemoArgs),
    /// Print the completions of a shell
    Completions(completions::CompletionsArgs),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn suggested_commands_name_the_directory_and_the_table() {
        let arguments = ["slotcask", "get", "my db", "users", "k"].map(OsString::from);
        let filled = |help| fill_in(help, &arguments);
        assert_eq!(
            filled("`slotcask create DIR --table TABLE`"),
            "`slotcask create 'my db' --table users`"
        );
        assert_eq!(filled("DIR, `ls DIR`, `slotcask get`"), "DIR, `ls DIR`, `slotcask get`");
        let other = ["slotcask", "completions", "bash"].map(OsString::from);
        assert_eq!(fill_in("`slotcask stat DIR`", &other), "`slotcask stat DIR`");
    }

    #[test]
    fn advice_names_options_that_exist_for_options_that_do_not() {
        let definition = definition();
        let serve = definition.find_subcommand("serve").unwrap();
        let exists = |name: &str| serve.get_arguments().any(|it| it.get_long() == Some(name));
        for (names, advice) in options::all() {
            assert!(!names.iter().any(|name| exists(name)), "{names:?}");
            let named = advice.split([' ', ',', ';']).filter_map(|word| word.strip_prefix("--"));
            named.for_each(|name| assert!(exists(name), "{advice}"));
        }
    }

    #[test]
    fn every_verb_shows_examples() {
        for verb in Cli::command().get_subcommands() {
            let help = verb.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(help.contains("Examples:"), "{}", verb.get_name());
            assert!(help.contains(&format!("slotcask {}", verb.get_name())), "{}", verb.get_name());
        }
    }
}
