//! Runs one exploration in a child process, and reads its report.

use serde_json::Value;
use std::error::Error;
use std::io::Seek;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// A row that takes longer is killed, and fails.
const TIME_LIMIT: Duration = Duration::from_secs(3600);

/// The result of one exploration.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The explorer's arguments.
    pub command: String,
    /// Number of cases, up to the first violation.
    pub cases: u64,
    /// Elapsed time.
    pub seconds: f64,
    /// The first violation that the exploration reported.
    pub violation: Option<String>,
    /// The message of the first panic in any thread.
    pub panic: Option<String>,
    /// Whether the code of the planted bug ran.
    pub was_reached: bool,
    /// The reason why the process gave no report.
    pub error: Option<String>,
}

impl Report {
    /// Describes the failure, if any, with the command that repeats it.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        let causes = [&self.error, &self.violation, &self.panic];
        let causes: Vec<_> = causes.into_iter().filter_map(Option::as_deref).collect();
        (!causes.is_empty()).then(|| {
            format!("{}\n  to repeat: slotcask-explore {}", causes.join("\n  "), self.command)
        })
    }
}

pub(super) fn run(explorer: &Path, command: &str) -> Report {
    let started = Instant::now();
    let report = read(explorer, command, started + TIME_LIMIT)
        .unwrap_or_else(|error| Report { error: Some(error.to_string()), ..Report::default() });
    Report { command: command.to_owned(), seconds: started.elapsed().as_secs_f64(), ..report }
}

fn read(explorer: &Path, command: &str, deadline: Instant) -> Result<Report, Box<dyn Error>> {
    // A long report would fill a pipe, and block the child.
    let mut output = tempfile::tempfile()?;
    let mut child = Command::new(explorer)
        .args(command.split(' '))
        .arg("--json")
        .env_remove("SLOTCASK_EXPLORE_ENCRYPTED")
        .stdout(output.try_clone()?)
        .spawn()?;
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if Instant::now() > deadline {
            child.kill()?;
            child.wait()?;
            return Err(format!("the exploration did not end within {TIME_LIMIT:?}").into());
        }
        std::thread::sleep(Duration::from_millis(10));
    };
    output.rewind()?;
    let figures: Value = serde_json::from_str(&std::io::read_to_string(output)?)
        .map_err(|_| format!("the exploration gave no report ({status})"))?;
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let (cases, violation) = (figures["cases"].as_u64().unwrap_or(0), text(&figures["details"][0]));
    if violation.is_none() && (cases == 0 || !status.success()) {
        return Err(format!("the exploration ended after {cases} cases ({status})").into());
    }
    let (panic, was_reached) = (text(&figures["panic"]), figures["bug reached"] == true);
    Ok(Report { cases, violation, panic, was_reached, ..Report::default() })
}
