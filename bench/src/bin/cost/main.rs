//! Measures what a feature of the library costs. Each verb has a module, whose header gives its arguments and method.

#![forbid(unsafe_code)]

mod archive;
mod encryption;
mod opening;
mod typed;

use std::process::ExitCode;

fn main() -> Result<ExitCode, Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(2).collect();
    match std::env::args().nth(1).as_deref() {
        Some("archive") => archive::main(&args)?,
        Some("encryption") => encryption::main(&args)?,
        Some("opening") => return Ok(opening::main(&args)?),
        Some("typed") => typed::main(&args)?,
        _ => {
            eprintln!("usage: cost archive|encryption|opening|typed [ARGUMENT..]");
            return Ok(ExitCode::from(2));
        }
    }
    Ok(ExitCode::SUCCESS)
}
