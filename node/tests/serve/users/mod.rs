//! Users and their permissions.
//! `tests/applications/redis-suite/run` compares their rules and errors with those of Redis.

mod copies;
mod every_command;
mod file;
mod logins;
mod requirepass;
mod withdrawn;

use crate::common::{Client, encode};
use std::net::SocketAddr;

/// Encodes words that are separated by spaces. Unlike in `encode_line`, `~` stands for itself.
fn words(line: &str) -> Vec<u8> {
    encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

/// A connection to any port.
trait Port {
    fn write(&mut self, bytes: &[u8]);

    /// The next answer; empty at the end of the stream.
    fn read(&mut self) -> String;

    /// Sends a command in the notation of [`words`], and returns the answer.
    fn say(&mut self, line: &str) -> String {
        self.write(&words(line));
        self.read()
    }

    /// Sends commands in a pipeline, and asserts that each answer begins with `start`.
    #[track_caller]
    fn all_get(&mut self, lines: &[String], start: &str) {
        self.write(&lines.iter().flat_map(|line| words(line)).collect::<Vec<u8>>());
        for line in lines {
            let answer = self.read();
            assert!(answer.starts_with(start), "{line}: {answer}");
        }
    }

    #[track_caller]
    fn ok(&mut self, line: &str) {
        assert_eq!(self.say(line), "OK", "{line}");
    }

    /// Asserts that the answer begins with `start`.
    #[track_caller]
    fn gets(&mut self, line: &str, start: &str) {
        let answer = self.say(line);
        assert!(answer.starts_with(start), "{line}: {answer}");
    }
}

impl Port for Client {
    fn write(&mut self, bytes: &[u8]) {
        self.raw(bytes);
    }

    fn read(&mut self) -> String {
        self.text()
    }
}

impl Port for crate::certificates::Secure {
    fn write(&mut self, bytes: &[u8]) {
        self.raw(bytes);
    }

    fn read(&mut self) -> String {
        self.receive().unwrap_or_default()
    }
}

/// Connects as a user whose password is `word`.
#[track_caller]
fn log_in(address: SocketAddr, user: &str) -> Client {
    let mut client = Client::to(address);
    client.ok(&format!("AUTH {user} word"));
    client
}
