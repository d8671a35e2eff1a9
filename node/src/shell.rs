//! Entry point: parses arguments, sets up logging and signals, runs the command, and reports failures.

use crate::args::{self, Command};
use crate::errors::{Exit, Failure};
use crate::logging::{self, LogFormat, complain, one_line};
use crate::output::{Global, Output};
use crate::{activity, bench, commands, keys, load, signals};
use clap::error::ErrorKind;
use std::ffi::OsString;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::Duration;

/// Runs the binary with these arguments. The first argument is the name of the program.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let cli = match args::parse(&arguments) {
        Ok(cli) => cli,
        Err(error) => return refuse_usage(&error, asks_for_json(&arguments)),
    };
    say_panics_in_one_line();
    // `serve` starts logging and reads its keys itself, after it has read its options from a file.
    let is_server = matches!(cli.command, Command::Serve(_));
    if !is_server {
        logging::start(LogFormat::Text, &logging::filter_or("warn"));
        crate::variables::check(false);
    }
    signals::survive_file_size_limit();
    // These two run until they are stopped, so they have no progress to show.
    if !matches!(cli.command, Command::Serve(_) | Command::Watch(_)) {
        let arguments = arguments.clone();
        activity::begin(move || args::verb(&arguments));
    }

    let mut output = Output::new(cli.global);
    let command = AssertUnwindSafe(|| {
        if !is_server {
            keys::adopt(cli.key_file.as_deref())?;
        }
        let exit = dispatch(&cli.command, &mut output)?;
        output.finish()?;
        Ok(exit)
    });
    // The panic hook has reported the panic.
    let result: Result<Exit, Failure> = catch_unwind(command).unwrap_or(Ok(Exit::Io));
    activity::end();
    match result {
        Ok(exit) => exit.into(),
        Err(failure) => {
            let help = args::fill_in(&failure.help, &arguments);
            explain(&Failure { help, ..failure }, &mut output)
        }
    }
}

/// Runs a command.
pub fn dispatch(command: &Command, output: &mut Output) -> Result<Exit, Failure> {
    match command {
        Command::Create(args) => commands::create::run(args, output),
        Command::Put(args) => commands::put::run(args, output),
        Command::Get(args) => commands::get::run(args, output),
        Command::Ttl(args) => commands::ttl::run(args, output),
        Command::Watch(args) => commands::watch::run(args, output),
        Command::Del(args) => commands::del::run(args, output),
        Command::Scan(args) => commands::scan::run(args, output),
        Command::Copy(args) => commands::copy::run(args, output),
        Command::Clear(args) => commands::clear::run(args, output),
        Command::Drop(args) => commands::drop::run(args, output),
        Command::Load(args) => load::run(args, output),
        Command::Export(args) => commands::export::run(args, output),
        Command::Merge(args) => commands::merge::run(args, output),
        Command::Backup(args) => commands::backup::run(args, output),
        Command::Archive(args) => commands::archive::run(args, output),
        Command::Restore(args) => commands::restore::run(args, output),
        Command::Rekey(args) => commands::rekey::run(args, output),
        Command::Health(args) => commands::health::run(args, output),
        Command::Status(args) => commands::status::run(args, output),
        Command::Promote(args) => commands::promote::run(args, output),
        Command::Switchover(args) => commands::switchover::run(args, output),
        Command::Redis(args) => commands::redis::run(args, output),
        Command::Etcd(args) => commands::etcd::run(args, output),
        Command::Cluster(args) => commands::cluster::run(args, output),
        Command::Group(args) => commands::group::run(args, output),
        Command::Stat(args) => commands::stat::run(args, output),
        Command::Check(args) => commands::check::run(args, output),
        Command::Dump(args) => commands::dump::run(args, output),
        Command::RaftDump(args) => commands::raft_dump::run(args, output),
        Command::RaftCheck(args) => commands::raft_check::run(args, output),
        Command::Aside(args) => commands::aside::run(args, output),
        Command::Repair(args) => commands::repair::run(args, output),
        Command::Reshard(args) => commands::reshard::run(args, output),
        Command::Salvage(args) => commands::salvage::run(args, output),
        Command::Serve(args) => commands::serve::run(args, output),
        Command::Bench(args) => bench::run(args, output),
        Command::Demo(args) => commands::demo::run(args, output),
        Command::Completions(args) => commands::completions::run(args, output),
    }
}

/// Reports a failure, except for a closed standard output, whose reader needs no more data.
fn explain(failure: &Failure, output: &mut Output) -> ExitCode {
    if failure.reader_went_away {
        output.abandon();
        return Exit::Done.into();
    }
    output.failure(failure);
    complain(&failure.what, &failure.help);
    failure.exit.into()
}

/// Returns true if arguments that failed to parse contain `--json`.
fn asks_for_json(arguments: &[OsString]) -> bool {
    arguments.iter().take_while(|argument| *argument != "--").any(|argument| argument == "--json")
}

fn refuse_usage(error: &clap::Error, json: bool) -> ExitCode {
    let asked_for = matches!(
        error.kind(),
        ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    );
    if asked_for {
        // If the terminal is gone, the error cannot be reported.
        let _ = error.print();
        return if error.use_stderr() { Exit::Usage.into() } else { Exit::Done.into() };
    }
    let (what, tip) = first_paragraphs(&error.render().to_string());
    let help = tip.unwrap_or_else(|| "see slotcask --help, slotcask VERB --help".to_owned());
    let failure = Failure::usage(what, help);
    if json {
        Output::new(Global { json, hex: false, wait: Duration::ZERO }).failure(&failure);
    }
    complain(&failure.what, &failure.help);
    failure.exit.into()
}

/// Extracts the first paragraph of a clap message as one line, and its tip.
pub fn first_paragraphs(message: &str) -> (String, Option<String>) {
    let mut paragraphs = message.split("\n\n");
    let first = paragraphs.next().unwrap_or_default();
    let first = first.strip_prefix("error: ").unwrap_or(first);
    let tip = paragraphs.find_map(|paragraph| paragraph.trim_start().strip_prefix("tip: "));
    (one_line(first), tip.map(one_line))
}

/// Reports panics of all threads as one line without a backtrace.
fn say_panics_in_one_line() {
    std::panic::set_hook(Box::new(|panic| {
        let place = panic.location().map(|at| format!("{}:{}", at.file(), at.line()));
        let payload = panic.payload();
        let text = payload
            .downcast_ref::<&str>()
            .map(|text| (*text).to_owned())
            .or_else(|| payload.downcast_ref::<String>().cloned())
            .unwrap_or_default();
        complain(
            &format!("internal error at {}: {text}", place.unwrap_or_default()),
            "this is a bug; please report it with the command that led here. The store recovers at its next opening",
        );
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_usage_error_becomes_one_line() {
        let error = args::parse(["slotcask", "get", "dir"]).unwrap_err();
        let (what, tip) = first_paragraphs(&error.render().to_string());
        assert_eq!(what, "the following required arguments were not provided: <TABLE> <KEY>");
        assert_eq!(tip, None);
        let error = args::parse(["slotcask", "get", "--jso"]).unwrap_err();
        let (what, tip) = first_paragraphs(&error.render().to_string());
        assert_eq!(what, "unexpected argument '--jso' found");
        assert_eq!(tip.as_deref(), Some("a similar argument exists: '--json'"));
    }
}
