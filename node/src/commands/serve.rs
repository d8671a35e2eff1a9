//! `serve`: serves a store over the Redis protocol.

mod config;
mod unused;

use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::serve::{self, args::ServeArgs};
use crate::{keys, logging, signals};

/// Runs the server.
pub fn run(args: &ServeArgs, output: &mut Output) -> Result<Exit, Failure> {
    signals::ignore_hangups();
    // Return large freed blocks to the system. Otherwise large answers would make memory use exceed --buffers-max many
    // times over.
    slotcask_io::return_large_blocks();
    let mut warnings = Vec::new();
    let merged = config::with_file(args, std::env::args_os(), &mut warnings);
    let logged = merged.as_ref().unwrap_or(args);
    let filter = match logged.log_filter.as_str() {
        // The consensus library warns twenty times a second while a member is down.
        "info" if !logged.cluster.is_empty() => "info,openraft=off,object_store=warn",
        // The client of S3 logs each retry.
        "info" => "info,object_store=warn",
        filter => filter,
    };
    logging::start(logged.log_format, filter);
    crate::variables::check(true);
    let merged = merged?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    tracing::debug!(value_cache = merged.value_cache(), "the options were read");
    keys::adopt(merged.key_file.as_deref())?;
    let exit = serve::run(&merged, output)?;
    tracing::info!("the server has ended");
    Ok(exit)
}
