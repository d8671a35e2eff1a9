//! Runs a test in its own process. The tests of a crate share one, so a test needs this if it forks, or if it changes or
//! counts something of the whole process: limits, descriptors, memory, the working directory, planted bugs.

use std::process::Command;

/// Holds the name of the test that this process was started for.
const ALONE: &str = "SLOTCASK_TEST_ALONE";

/// Runs `body` in a child process that executes only the calling test. Call it on the test's own thread.
pub fn alone(body: impl FnOnce()) {
    alone_in(Command::new(std::env::current_exe().unwrap()), body);
}

/// Like [`alone`], after a shell command such as `ulimit -n 100`.
pub fn alone_after(setup: &str, body: impl FnOnce()) {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("{setup} && exec \"$0\" \"$@\"")])
        .arg(std::env::current_exe().unwrap());
    alone_in(shell, body);
}

fn alone_in(mut tests: Command, body: impl FnOnce()) {
    let thread = std::thread::current();
    let name = thread.name().expect("the harness names each thread after its test");
    if std::env::var_os(ALONE).is_some_and(|alone| alone == name) {
        return body();
    }
    let child = tests
        .args(["--exact", name, "--include-ignored", "--nocapture"])
        .env(ALONE, name)
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&[child.stdout, child.stderr].concat()).into_owned();
    // The prefix tells these lines from those of this process's harness.
    output.lines().for_each(|line| println!("| {line}"));
    assert!(child.status.success(), "the test's process failed: {}", child.status);
    // The harness also succeeds if the name selects no test.
    assert!(output.contains(". 1 passed;"), "no test is named {name}");
}

/// Returns the harness's name for the test `function`, given the `module_path!()` of its file.
pub fn test_name(module: &str, function: &str) -> String {
    let (_crate, module) = module.split_once("::").unwrap();
    format!("{module}::{function}")
}

/// Returns a command that runs only the test `function` of `module`, even if it is ignored.
pub fn child_test(module: &str, function: &str) -> Command {
    let mut tests = Command::new(std::env::current_exe().unwrap());
    tests.args(["--exact", &test_name(module, function), "--include-ignored", "--nocapture"]);
    tests
}
