//! Starts servers for tests, and provides a client.

use serde_json::Value;
use std::fmt::Debug;
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::str::FromStr;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Timeout for events that must occur.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Options for members that start together. One that joins running members, and the tutorial, keep the default delay.
pub const FOUND_AT_ONCE: [&str; 2] = ["--cluster-founding-delay", "0s"];

/// A server on a free port. It is killed when dropped.
pub struct Server {
    pub child: Child,
    pub address: SocketAddr,
    /// Standard output after the first line.
    pub output: BufReader<std::process::ChildStdout>,
    /// The directory of the store, if it ends with the server.
    pub place: Option<Place>,
}

/// Prepares a run of the binary, without options from the environment.
pub fn slotcask(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_slotcask"));
    for (name, _) in std::env::vars_os() {
        if ["SLOTCASK_", "AWS_"].iter().any(|start| name.to_string_lossy().starts_with(start)) {
            command.env_remove(name);
        }
    }
    command.args(arguments).env_remove("RUST_LOG").stdin(Stdio::null());
    command
}

/// Runs the binary, asserts its exit code, and returns standard output.
#[track_caller]
pub fn run(arguments: &[&str], code: i32) -> String {
    let output = slotcask(arguments).output().expect("the binary starts");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {stdout}{stderr}");
    stdout
}

/// As `run`, with `--json`. Returns the parsed output.
#[track_caller]
pub fn json(arguments: &[&str], code: i32) -> Value {
    let text = run(&[&["--json"], arguments].concat(), code);
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Asserts the exit code of a verb with `--json`, and that the cause of its error contains `part`.
#[track_caller]
pub fn assert_cause(arguments: &[&str], code: i32, part: &str) {
    let error = json(arguments, code);
    assert!(error["error"]["what"].as_str().unwrap().contains(part), "{error}");
}

/// Creates a store with the cask table `keys`, which a server uses.
#[track_caller]
pub fn create_keys(db: &str, options: &[&str]) {
    run(&[&["create", db], options, &["--table", "keys", "--kind", "cask"]].concat(), 0);
}

/// Runs a command, and returns standard error.
pub fn stderr_of(command: &mut Command) -> String {
    let output = command.output().expect("the command starts");
    String::from_utf8(output.stderr).expect("standard error is UTF-8")
}

/// Runs a command that must fail with this exit code. Returns its message.
#[track_caller]
pub fn refusal(command: &mut Command, code: i32) -> String {
    let output = command.output().expect("the command starts");
    let message = String::from_utf8(output.stderr).expect("standard error is UTF-8");
    assert_eq!(output.status.code(), Some(code), "{command:?}: {message}");
    message
}

/// Asserts the exit code of a command, and that its message contains all `parts`.
#[track_caller]
pub fn assert_fails(command: &mut Command, code: i32, parts: &[&str]) {
    assert_has(&refusal(command, code), parts);
}

/// Asserts that a text contains all `parts`.
#[track_caller]
pub fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

/// Asserts that a text begins with `start`.
#[track_caller]
pub fn assert_begins(text: &str, start: &str) {
    assert!(text.starts_with(start), "{start:?} does not begin {text}");
}

/// Parses the first word after `name:` in a text with one field per line.
#[track_caller]
pub fn field<T: FromStr<Err: Debug>>(text: &str, name: &str) -> T {
    let rest = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let word = rest.and_then(|rest| rest.split_whitespace().next());
    word.unwrap_or_else(|| panic!("{name} is not in {text}")).parse().expect(name)
}

/// Number of repetitions of a slow test: the value of `variable`, or `few`.
pub fn times(variable: &str, few: usize) -> usize {
    let text = std::env::var(variable).ok();
    text.map_or(few, |text| text.parse().unwrap_or_else(|_| panic!("{variable} is a number")))
}

/// Prepares `slotcask serve` for a store, on a free port if `options` name none.
pub fn serve(db: &str, options: &[&str]) -> Command {
    let mut command = slotcask(&["serve", db]);
    if !options.contains(&"--listen") {
        command.args(["--listen", "127.0.0.1:0"]);
    }
    command.args(options);
    command
}

impl Server {
    pub fn start(db: &str, options: &[&str]) -> Self {
        crate::shards::create_store(db, options);
        Self::of(&mut serve(db, options))
    }

    /// Starts a server on a new store, which is removed with it.
    pub fn fresh(options: &[&str]) -> Self {
        let place = Place::new();
        let mut server = Self::start(&place.db(), options);
        server.place = Some(place);
        server
    }

    /// As `fresh`, and connects a client.
    pub fn with_client(options: &[&str]) -> (Self, Client) {
        let server = Self::fresh(options);
        let client = server.client();
        (server, client)
    }

    /// As `fresh`, and connects several clients.
    pub fn with_clients<const N: usize>(options: &[&str]) -> (Self, [Client; N]) {
        let server = Self::fresh(options);
        let clients = std::array::from_fn(|_| server.client());
        (server, clients)
    }

    /// Starts a server, and reads its first line.
    pub fn of(command: &mut Command) -> Self {
        // Some tests have more clients than the usual soft limit allows.
        slotcask_io::raise_descriptor_limit();
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the binary starts");
        let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
        let (mut line, (done, is_done)) = (String::new(), std::sync::mpsc::channel());
        std::thread::scope(|scope| {
            scope.spawn(|| done.send(output.read_line(&mut line).is_ok()));
            // A member of a cluster waits without limit for the others.
            if is_done.recv_timeout(PATIENCE) != Ok(true) {
                child.kill().expect("the server can be killed");
            }
        });
        let address = line.trim().strip_prefix("listening on ").expect("the first line says where");
        let address = address.trim_end_matches(" with TLS");
        Self { address: address.parse().expect("an address"), output, child, place: None }
    }

    pub fn client(&self) -> Client {
        Client::to(self.address)
    }

    /// Sends a signal. After `STOP`, waits until all threads have stopped: they run on until one of them has taken the
    /// signal.
    pub fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        let sent = Command::new("kill").args([&format!("-{name}"), &pid]).status();
        assert!(sent.expect("there is kill").success());
        if name == "STOP" {
            wait_until("all threads to stop", || self.has_stopped());
        }
    }

    fn has_stopped(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.id()));
        threads.into_iter().flatten().flatten().all(|thread| {
            // A thread that has ended has no status.
            let status = std::fs::read_to_string(thread.path().join("status"));
            status.ok().is_none_or(|status| status.contains("State:\tT"))
        })
    }

    /// Waits for the end of the process.
    pub fn ended(&mut self) -> ExitStatus {
        wait_for("the server to end", || self.child.try_wait().expect("it can be waited for"))
    }

    /// Sends `TERM`, and waits for the end of the process.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal("TERM");
        self.ended()
    }

    /// As `terminate`, and asserts exit code 0.
    #[track_caller]
    pub fn stop(&mut self) {
        assert!(self.terminate().success());
    }

    /// Kills the process, and waits for its end.
    pub fn kill(&mut self) {
        self.child.kill().expect("the server can be killed");
        self.ended();
    }

    /// Returns the output of `slotcask status`.
    #[track_caller]
    pub fn status(&self) -> Value {
        json(&["status", &self.address.to_string()], 0)
    }

    /// Reads the output up to the line that begins with `prefix`, and returns the address in it.
    pub fn address_after(&mut self, prefix: &str) -> SocketAddr {
        let mut lines = (&mut self.output).lines().map(Result::unwrap);
        lines.find_map(|line| line.strip_prefix(prefix)?.parse().ok()).unwrap()
    }

    /// Waits for a status that meets a condition, and returns it.
    #[track_caller]
    pub fn await_status(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        wait_for(what, || Some(self.status()).filter(&holds))
    }

    /// Waits until the answer to a command contains `part`. Each try has a new connection.
    #[track_caller]
    pub fn await_part(&self, what: &str, command: &str, part: &str) {
        wait_until(what, || self.client().ask(command).contains(part));
    }

    /// Returns a number from a file of the process in `/proc`, such as `VmRSS` of `status`.
    pub fn figure(&self, file: &str, name: &str) -> u64 {
        field(&std::fs::read_to_string(format!("/proc/{}/{file}", self.child.id())).unwrap(), name)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Stops a server as [`Server::stop`] does, and drops it.
#[track_caller]
pub fn stop(mut server: Server) {
    server.stop();
}

/// Polls until a value is available. Fails after a timeout.
#[track_caller]
pub fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(start.elapsed() < PATIENCE, "waited too long for {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Polls until a condition holds. Fails after a timeout.
#[track_caller]
pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, || holds().then_some(()));
}

/// A connection to a server.
pub struct Client {
    pub stream: TcpStream,
    received: BufReader<TcpStream>,
}

impl Client {
    pub fn to(address: SocketAddr) -> Self {
        Self::over(TcpStream::connect(address).expect("the server listens"))
    }

    pub fn over(stream: TcpStream) -> Self {
        stream.set_read_timeout(Some(PATIENCE)).expect("sockets have timeouts");
        let received = BufReader::new(stream.try_clone().expect("there are descriptors"));
        Self { stream, received }
    }

    /// Sends a command in the notation of `replies.tsv`: words, `''` for an empty one, `~` for a space.
    pub fn send(&mut self, line: &str) {
        self.stream.write_all(&encode_line(line)).expect("the server reads");
    }

    /// Receives the next answer; `None` at the end of the stream.
    pub fn receive(&mut self) -> Option<String> {
        match parse_answer(&mut self.received) {
            Ok(text) => Some(text),
            Err(error) if error.kind() == ErrorKind::WouldBlock => panic!("no answer came"),
            Err(_) => None,
        }
    }

    /// Sends a command and returns the answer.
    #[track_caller]
    pub fn ask(&mut self, line: &str) -> String {
        self.send(line);
        self.receive().expect("the server answers")
    }

    /// As `ask`, but the server may close the connection.
    pub fn ask_or_end(&mut self, line: &str) -> String {
        self.raw(format!("{line}\r\n").as_bytes());
        self.text()
    }

    /// Sends bytes unchanged. Ignores errors, because the server may have closed the connection.
    pub fn raw(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    /// Receives the next answer; empty at the end of the stream.
    pub fn text(&mut self) -> String {
        self.receive().unwrap_or_default()
    }

    /// Sends commands one by one, and ignores their answers.
    #[track_caller]
    pub fn ask_each(&mut self, commands: &[&str]) {
        for command in commands {
            self.ask(command);
        }
    }

    /// Sends commands one by one, and compares their answers.
    #[track_caller]
    pub fn check(&mut self, commands: &[(&str, &str)]) {
        for (command, expected) in commands {
            assert_eq!(self.ask(command), *expected, "{command}");
        }
    }

    /// Sends commands one by one, and asserts that each answer is `OK`.
    #[track_caller]
    pub fn all_ok(&mut self, commands: impl IntoIterator<Item: AsRef<str>>) {
        for command in commands {
            assert_eq!(self.ask(command.as_ref()), "OK", "{:.100}", command.as_ref());
        }
    }

    /// Sends commands in one write, and returns their answers.
    pub fn pipeline(&mut self, commands: &[impl AsRef<str>]) -> Vec<String> {
        self.raw(&commands.iter().flat_map(|it| encode_line(it.as_ref())).collect::<Vec<_>>());
        commands.iter().map(|_| self.text()).collect()
    }

    /// Sends commands that are separated by commas, and joins their answers.
    #[track_caller]
    pub fn ask_list(&mut self, commands: &str) -> String {
        commands.split(',').map(|command| self.ask(command)).collect::<Vec<_>>().join(" ")
    }

    /// Sends commands, and reads no answer.
    pub fn send_each(&mut self, commands: &[&str]) {
        commands.iter().for_each(|command| self.send(command));
    }

    /// Sends commands one by one, and asserts that each answer has its beginning.
    #[track_caller]
    pub fn check_starts(&mut self, commands: &[(&str, &str)]) {
        for (command, start) in commands {
            let answer = self.ask(command);
            assert!(answer.starts_with(start), "{command}: {answer}");
        }
    }

    /// Asserts that the answer to a command begins with `start`, and contains `part`.
    #[track_caller]
    pub fn refuses(&mut self, command: &str, start: &str, part: &str) {
        let answer = self.ask(command);
        assert!(answer.starts_with(start) && answer.contains(part), "{answer}");
    }

    /// Sends commands one by one, and asserts that no answer is an error.
    #[track_caller]
    pub fn all_succeed(&mut self, commands: &[&str]) {
        for command in commands {
            assert!(!self.ask(command).starts_with('-'), "{command}");
        }
    }

    /// Returns a field of the answer to `command`, which is `INFO` with or without a section.
    #[track_caller]
    pub fn field<T: FromStr<Err: Debug>>(&mut self, command: &str, name: &str) -> T {
        field(&self.ask(command), name)
    }
}

/// Parses an answer into text: `OK`, `-ERR ..`, `:1`, `'bytes'`, `nil`, `[a b]`, `{a b}`, `>[a b]` for a push. Does not
/// use the server's library, so that the test is independent of it.
pub fn parse_answer(received: &mut impl BufRead) -> std::io::Result<String> {
    let mut line = String::new();
    received.read_line(&mut line)?;
    let Some(line) = line.strip_suffix("\r\n") else {
        return Err(ErrorKind::UnexpectedEof.into());
    };
    let (kind, rest) = line.split_at(1);
    let mut all = |count: usize| -> std::io::Result<String> {
        let parts: std::io::Result<Vec<String>> =
            (0..count).map(|_| parse_answer(received)).collect();
        Ok(parts?.join(" "))
    };
    let len = || rest.parse::<usize>().expect("a length");
    Ok(match kind {
        "+" => rest.to_owned(),
        "-" | ":" => line.to_owned(),
        "_" => "nil".to_owned(),
        "$" | "*" if rest == "-1" => "nil".to_owned(),
        "$" | "=" => {
            let mut bytes = vec![0; len() + 2];
            received.read_exact(&mut bytes)?;
            assert!(bytes.ends_with(b"\r\n"), "{line}");
            let text = String::from_utf8_lossy(&bytes[..len()]).into_owned();
            format!("'{}'", if kind == "=" { &text[4..] } else { &text })
        }
        "*" | "~" => format!("[{}]", all(len())?),
        ">" => format!(">[{}]", all(len())?),
        "%" => format!("{{{}}}", all(2 * len())?),
        _ => panic!("no answer begins like this: {line}"),
    })
}

/// Encodes a command in the notation of [`Client::send`].
pub fn encode_line(line: &str) -> Vec<u8> {
    let words: Vec<Vec<u8>> = line
        .split(' ')
        .map(|word| if word == "''" { Vec::new() } else { word.replace('~', " ").into_bytes() })
        .collect();
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    encode(&words)
}

/// Encodes a command in the Redis protocol.
pub fn encode(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// Temporary directory for a store.
pub struct Place(TempDir);

impl Place {
    pub fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    pub fn db(&self) -> String {
        self.at("db")
    }

    /// As `path`, in the form of an argument.
    pub fn at(&self, name: &str) -> String {
        self.path(name).to_str().expect("temporary paths are UTF-8").to_owned()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes a file and returns its path.
    pub fn file(&self, name: &str, text: &str) -> String {
        std::fs::write(self.path(name), text).expect("the file can be written");
        self.at(name)
    }

    /// Starts a server on the store, and connects a client.
    pub fn serve(&self, options: &[&str]) -> (Server, Client) {
        let server = Server::start(&self.db(), options);
        let client = server.client();
        (server, client)
    }
}

/// Starts a leader and a follower in the subdirectories `first` and `second` of `place`. Both have the key `a` and accept
/// followers. Also returns the leader's replication address.
pub fn leader_and_follower(place: &Place) -> (Server, Server, String) {
    let (leader, replicate) = crate::replicated::lead_with_a(&place.at("first"));
    let options = ["--leader-addr", &replicate, "--replicate", "127.0.0.1:0"];
    let follower = crate::replicated::start_with_a(&place.at("second"), &options);
    (leader, follower, replicate)
}
