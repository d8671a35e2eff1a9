//! The client of S3 against scripted services on loopback. `tests/scenarios/archive` uses a real one.

mod answers;
mod certificates;
mod spelling;
mod variables;

use crate::common::{Place, slotcask};
use parking_lot::Mutex;
use slotcask::archive::Error;
use slotcask::archive::parts::backend::{self, Backend};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

const URL: &str = "s3://bucket/db";
const KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "made-up"), ("AWS_SECRET_ACCESS_KEY", "made-up-secret")];

/// Writes the answer to a request, given its head and its number. The connection stays open until the client closes it.
trait Script: Fn(&str, usize, &mut dyn Write) -> io::Result<()> + Send + Sync + 'static {}
impl<F: Fn(&str, usize, &mut dyn Write) -> io::Result<()> + Send + Sync + 'static> Script for F {}

struct Service {
    endpoint: String,
    heads: Arc<Mutex<Vec<String>>>,
}

fn response(status: u16, body: &str) -> String {
    format!("HTTP/1.1 {status} \r\netag: \"1\"\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

fn refusal(status: u16, code: &str, message: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

fn listing(name: &str, more: &str) -> String {
    let rest = "<Size>7</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
    format!(
        "<ListBucketResult>{more}<Contents><Key>db/{name}</Key>{rest}</Contents></ListBucketResult>"
    )
}

/// The answer of a healthy service that has the object `a`, and also gives out credentials.
fn usual(head: &str) -> String {
    let role = r#"{"AccessKeyId":"of-role","SecretAccessKey":"s","Token":"t","Expiration":"2099-01-01T00:00:00Z"}"#;
    let assumed = "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>of-role</AccessKeyId>\
        <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration>\
        </Credentials></AssumeRoleWithWebIdentityResult></R>";
    let bodies = [
        ("list-type=2", &listing("a", "")[..]),
        ("?delete", "<DeleteResult><Deleted><Key>db/a</Key></Deleted></DeleteResult>"),
        ("/role ", role),
        ("/latest/", "role"),
        ("AssumeRole", assumed),
        ("GET ", "content"),
    ];
    response(200, bodies.iter().find(|it| head.contains(it.0)).map_or("", |it| it.1))
}

fn converse(
    stream: impl Read + Write,
    heads: &Mutex<Vec<String>>,
    script: &impl Script,
) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let len = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        stream.read_exact(&mut vec![0; len.unwrap_or(0)])?;
        let mut heads = heads.lock();
        let number = heads.len();
        heads.push(head.clone());
        drop(heads);
        script(&head, number, stream.get_mut())?;
    }
}

impl Service {
    fn answering(answer: impl Fn(&str, usize) -> String + Send + Sync + 'static) -> Self {
        Self::start(None, move |head, number, out| out.write_all(answer(head, number).as_bytes()))
    }

    fn start(tls: Option<Arc<rustls::ServerConfig>>, script: impl Script) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let endpoint = format!("{scheme}://{}", listener.local_addr().unwrap());
        let service = Self { endpoint, heads: Arc::default() };
        let shared = (tls, Arc::clone(&service.heads), Arc::new(script));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (tls, heads, script) = shared.clone();
                std::thread::spawn(move || match tls.map(rustls::ServerConnection::new) {
                    Some(tls) => {
                        converse(rustls::StreamOwned::new(tls.unwrap(), stream), &heads, &*script)
                    }
                    None => converse(stream, &heads, &*script),
                });
            }
        });
        service
    }

    /// Opens the bucket. Whatever `variables` leave unset, objects and credentials come from this service.
    fn open(&self, variables: &[(&str, &str)]) -> Result<Arc<dyn Backend>, Error> {
        let own = ["AWS_ENDPOINT", "AWS_METADATA_ENDPOINT"].map(|name| (name, &self.endpoint[..]));
        let all = own.iter().chain(&KEYS).chain(variables);
        backend::open(URL.as_ref(), &all.map(|it| (it.0.into(), it.1.into())).collect::<Vec<_>>())
    }

    /// Prepares a run of the binary that uses this service.
    fn command(&self, arguments: &[&str]) -> std::process::Command {
        let mut command = slotcask(arguments);
        command.env_clear().envs(KEYS).env("AWS_ENDPOINT", &self.endpoint);
        command
    }

    /// Returns the heads of the requests since the last call.
    fn seen(&self) -> Vec<String> {
        std::mem::take(&mut self.heads.lock())
    }
}

type Request = fn(&dyn Backend) -> Result<(), Error>;

const PUT: Request = |it| it.put(&[("a", b"content")]).remove(0);
const LIST: Request = |it| it.list("").map(|found| assert_eq!(found.len(), 1));
/// One request of each kind.
const REQUESTS: [Request; 5] = [
    PUT,
    |it| it.put(&[("a", &vec![7; 20_000])]).remove(0),
    |it| it.get(&["a"]).remove(0).map(|found| assert_eq!(found.unwrap(), b"content")),
    LIST,
    |it| it.delete(&["a"]),
];

fn side_by_side<T: Send>(cases: impl IntoIterator<Item = T>, check: impl Fn(T) + Sync) {
    std::thread::scope(|scope| {
        for case in cases {
            scope.spawn(|| check(case));
        }
    });
}
