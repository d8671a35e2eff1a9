//! Runs a test in its own process, for tests that change a process-wide limit.

use std::process::Command;

const CHILD: &str = "SLOTCASK_TEST_CHILD";

/// Runs `test` in a child process that executes only the calling test, `name`.
pub fn in_child(name: &str, test: impl FnOnce()) {
    if std::env::var_os(CHILD).is_some() {
        return test();
    }
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", name, "--nocapture"])
        .env(CHILD, "1")
        .output()
        .unwrap();
    let said = [child.stdout, child.stderr]
        .map(|text| String::from_utf8_lossy(&text).into_owned())
        .concat();
    assert!(child.status.success() && said.contains("1 passed"), "{}: {said}", child.status);
}
