//! Runs the binary and checks the results.
use slotcask_testing::files::files_below;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use tempfile::TempDir;

/// Result of a run of the binary.
#[derive(Debug)]
pub struct Run {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Run {
    pub fn from_output(output: Output) -> Self {
        Self {
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).expect("standard output is UTF-8"),
            stderr: String::from_utf8(output.stderr).expect("standard error is UTF-8"),
        }
    }

    /// Asserts the exit code. Prints the whole result if it differs.
    #[track_caller]
    pub fn exits(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self:#?}");
        self
    }

    /// Asserts the exit code, and the two lines of an error: its cause, and the next step.
    #[track_caller]
    pub fn fails(self, code: i32) -> Self {
        let run = self.exits(code);
        let lines: Vec<&str> = run.stderr.lines().filter(|line| !line.contains(" WARN ")).collect();
        assert_eq!(lines.len(), 2, "{run:#?}");
        assert!(lines[0].starts_with("slotcask: "), "{run:#?}");
        assert!(lines[1].starts_with("  help: "), "{run:#?}");
        run
    }

    #[track_caller]
    pub fn says(self, text: &str) -> Self {
        assert!(self.stderr.contains(text), "{text:?} is not in {self:#?}");
        self
    }

    #[track_caller]
    pub fn prints(self, text: &str) -> Self {
        assert!(self.stdout.contains(text), "{text:?} is not in {self:#?}");
        self
    }

    /// Parses standard output as JSON.
    #[track_caller]
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error} in {self:#?}"))
    }
}

/// Prepares a run of the binary with these arguments.
pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_slotcask"));
    command.args(arguments).env_remove("RUST_LOG").stdin(Stdio::null());
    command
}

pub fn slotcask(arguments: &[&str]) -> Run {
    Run::from_output(command(arguments).output().expect("the binary starts"))
}

pub fn slotcask_with_input(arguments: &[&str], input: &[u8]) -> Run {
    let mut child = spawn(arguments);
    let mut stdin = child.stdin.take().expect("it is piped");
    // A run that ends before it has read its input closes the pipe. Its exit code tells the reason.
    let _ = stdin.write_all(input);
    drop(stdin);
    finish(child)
}

/// Starts the binary with pipes for all three standard streams.
pub fn spawn(arguments: &[&str]) -> Child {
    command(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts")
}

pub fn finish(child: Child) -> Run {
    Run::from_output(child.wait_with_output().expect("it can be waited for"))
}

/// Runs the binary after a shell command such as `ulimit -f 64`.
pub fn slotcask_after(shell: &str, arguments: &[&str]) -> Run {
    let script = format!("{shell} && exec \"$0\" \"$@\"");
    let output = Command::new("sh")
        .args(["-c", &script, env!("CARGO_BIN_EXE_slotcask")])
        .args(arguments)
        .env_remove("RUST_LOG")
        .stdin(Stdio::null())
        .output()
        .expect("the shell starts");
    Run::from_output(output)
}

/// Temporary directory for a store and other files.
pub struct Place {
    outer: TempDir,
}

impl Place {
    pub fn new() -> Self {
        Self { outer: tempfile::tempdir().expect("a temporary directory") }
    }

    /// Creates a store with one shard and the fixed table `t`.
    pub fn with_table(key_len: usize, value_len: usize) -> Self {
        let place = Self::new();
        place.create_table("t", key_len, value_len);
        place
    }

    /// Creates a store with one shard and the cask table `t`.
    pub fn with_cask() -> Self {
        let place = Self::new();
        let store = ["create", &place.db(), "--shards", "1", "--log-size", "16M"];
        slotcask(&[&store[..], &["--table", "t", "--kind", "cask"]].concat()).exits(0);
        place
    }

    fn create_table(&self, name: &str, key_len: usize, value_len: usize) {
        let (key_len, value_len) = (key_len.to_string(), value_len.to_string());
        let db = self.db();
        let store = ["create", &db, "--shards", "1", "--log-size", "16M"];
        let table = ["--table", name, "--key-len", &key_len, "--value-len", &value_len];
        slotcask(&[&store[..], &table[..]].concat()).exits(0);
    }

    /// Path of the store.
    pub fn db(&self) -> String {
        self.path("db")
    }

    /// Loads `text` into the table `t`, with `more` options.
    pub fn load(&self, more: &[&str], text: &str) -> Run {
        slotcask_with_input(&[&["load", &self.db(), "t"], more].concat(), text.as_bytes())
    }

    /// Returns the output of a scan of the table `t`.
    #[track_caller]
    pub fn scan(&self) -> String {
        slotcask(&["scan", &self.db(), "t"]).exits(0).stdout
    }

    /// Path of a file in this directory.
    pub fn path(&self, name: &str) -> String {
        self.outer.path().join(name).to_str().expect("temporary paths are UTF-8").to_owned()
    }

    /// Writes a file and returns its path.
    pub fn file(&self, name: &str, bytes: &[u8]) -> String {
        let path = self.path(name);
        std::fs::write(&path, bytes).expect("the file can be written");
        path
    }

    /// Returns this directory, which must outlive its use, and the path of its store.
    pub fn and_db(self) -> (Self, String) {
        let db = self.db();
        (self, db)
    }
}

/// `count` lines with a key of 8 bytes, a tab, and a value of 16 bytes.
pub fn tsv(count: usize) -> String {
    (0..count).map(|index| format!("k{index:07}\tvalue-{index:010}\n")).collect()
}

/// Lines of a text in sorted order.
pub fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

/// Files below `dir` whose names end with `ending`, in sorted order.
pub fn files_ending(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found = files_below(dir);
    found.retain(|path| path.to_string_lossy().ends_with(ending));
    found.sort();
    found
}

/// Flips one bit of a file.
pub fn flip(path: &Path, offset: usize) {
    let mut bytes = std::fs::read(path).expect("the file can be read");
    bytes[offset] ^= 0x10;
    std::fs::write(path, bytes).expect("the file can be written");
}

/// Repeats a command until it finds no value (exit code 1), for values that expire. Fails after a minute.
#[track_caller]
pub fn wait_until_gone(arguments: &[&str]) {
    let start = std::time::Instant::now();
    loop {
        let run = slotcask(arguments);
        if run.code == Some(1) {
            return;
        }
        let run = run.exits(0);
        assert!(
            start.elapsed() < std::time::Duration::from_secs(60),
            "it is still there: {run:#?}"
        );
    }
}

/// Loads `text` into a new cask table, with `more` options, and returns the output of a scan.
#[track_caller]
pub fn loaded_rows(more: &[&str], text: &str) -> String {
    let place = Place::with_cask();
    place.load(more, text).exits(0);
    place.scan()
}
