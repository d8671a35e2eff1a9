//! Commands and their answers, compared with a real Redis if one is installed.

use crate::common::{Client, Place, Server, wait_for};
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

/// One command with its answer per line. Later lines depend on earlier ones.
const TABLE: &str = include_str!("replies.tsv");

fn check(client: &mut Client, who: &str) {
    let mut wrong = Vec::new();
    let lines = TABLE.lines().filter(|line| !line.starts_with('#'));
    for line in lines {
        let (command, expected) = line.split_once('\t').expect("a command, a tab, an answer");
        let answer = client.ask(command);
        // The table writes line breaks as spaces.
        let answer = answer.replace("\r\n", "~");
        if answer.trim_end() != expected {
            wrong.push(format!("{command}\n  expected {expected}\n  received {answer}"));
        }
    }
    assert!(wrong.is_empty(), "{who}:\n{}", wrong.join("\n"));
}

#[test]
fn slotcask_answers_as_the_table_says() {
    let (_server, mut client) = Server::with_client(&[]);
    check(&mut client, "slotcask");
    assert!(client.receive().is_none(), "QUIT closes the connection");
}

/// A Redis server. It is killed when dropped.
pub struct Redis {
    child: Child,
    pub address: SocketAddr,
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Redis {
    /// Starts the Redis server of this machine; `None` if there is none.
    pub fn start(place: &Place) -> Option<Self> {
        std::fs::create_dir_all(place.path("redis")).expect("there is room");
        // Redis does not report a port that it chose itself, so choose a free one. Retry if another process takes it
        // first.
        wait_for("redis-server to listen", || {
            let free = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
            let address = free.expect("there is a free port");
            match Self::spawn(place, address) {
                Ok(child) => Self { child, address }.listens().map(Some),
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    crate::skip::skip("redis-server", "it is not on the PATH");
                    Some(None)
                }
                Err(error) => panic!("redis-server: {error}"),
            }
        })
    }

    /// Kills the server, and starts another one at its address.
    pub fn restart(self, place: &Place) -> Self {
        let address = self.address;
        drop(self);
        wait_for("redis-server to listen again", || {
            Self { child: Self::spawn(place, address).expect("it ran before"), address }.listens()
        })
    }

    fn spawn(place: &Place, address: SocketAddr) -> std::io::Result<Child> {
        Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
            .args(["--save", ""])
            .current_dir(place.path("redis"))
            .stdout(Stdio::null())
            .spawn()
    }

    /// Waits until this process answers; `None` if it ended.
    fn listens(mut self) -> Option<Self> {
        let own = format!("process_id:{}", self.child.id());
        let is_open = wait_for("redis-server to answer or end", || {
            if self.child.try_wait().expect("it can be waited for").is_some() {
                return Some(false);
            }
            let stream = TcpStream::connect(self.address).ok()?;
            Client::over(stream).ask_or_end("INFO server").contains(&own).then_some(true)
        });
        is_open.then_some(self)
    }
}

#[test]
fn redis_answers_as_the_table_says() {
    let place = Place::new();
    if let Some(redis) = Redis::start(&place) {
        check(&mut Client::to(redis.address), "redis-server");
    }
}
