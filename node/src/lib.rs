//! The `slotcask` binary, which runs one command on a directory or serves it. This library exists for the binary, and
//! has no stable API.
//!
//! Each command is a file in `commands/`. It prints through `output`, and returns failures from `errors`, which also
//! has the exit codes. `shell` runs the commands.

#![forbid(unsafe_code)]

mod activity;
mod archive;
mod args;
mod backup;
mod bench;
mod commands;
mod counts;
mod errors;
mod events;
mod formats;
mod health;
mod help;
mod keys;
mod load;
mod logging;
mod marks;
mod opening;
mod output;
mod progress;
mod remote;
mod rows;
mod secrets;
mod serve;
mod shape;
mod shell;
mod signals;
mod status;
mod target;
mod text;
mod tls;
mod types;
mod unfinished;
mod variables;
mod watch_client;

/// Runs the command in the arguments of the process.
pub fn run() -> std::process::ExitCode {
    // A store keeps many files open, and concurrent readers open more.
    slotcask_io::raise_descriptor_limit();
    shell::run(std::env::args_os())
}
