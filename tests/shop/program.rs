//! An embedded program that uses the library's features together.
//! `tests/scenarios/together/embedded.py` runs it under faults.
//!
//! `shop STORE ARCHIVE KEY_FILE ADDRESS` answers one line for each line that it gets at `ADDRESS`: `ok` with a result,
//! or `error` with a reason. It aborts if the library gives a wrong answer.

#![allow(clippy::disallowed_methods, reason = "a user's program has real threads")]

mod audit;
mod node;
mod shop;
mod workers;

use node::Node;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

fn main() -> Outcome<()> {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [store, archive, key_file, address] = &arguments[..] else {
        return Err("usage: shop STORE ARCHIVE KEY_FILE ADDRESS".into());
    };
    let node = &Node::new(store, archive, &std::fs::read_to_string(key_file)?)?;
    let listener = TcpListener::bind(address)?;
    std::thread::scope(|scope| {
        loop {
            let (client, _) = listener.accept()?;
            scope.spawn(move || serve(node, &client));
        }
    })
}

fn serve(node: &Node, mut client: &TcpStream) -> std::io::Result<()> {
    for line in BufReader::new(client).lines() {
        let answer = match run(node, &line?) {
            Ok(result) => format!("ok {result}"),
            Err(error) => format!("error {error}").replace('\n', " "),
        };
        client.write_all((answer + "\n").as_bytes())?;
    }
    Ok(())
}

/// Runs a command, and returns its result in JSON.
fn run(node: &Node, line: &str) -> Outcome<String> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["order", customer] => return Ok(node.shop()?.order(customer.parse()?)?.to_string()),
        ["audit"] => return Ok(audit::audit(&node.store()?)?),
        ["backup", path] => return node.audit_backup(path),
        ["restore", path] => return node.audit_restore(path),
        ["lead", address] => node.lead(address.parse()?)?,
        ["follow", leader] => node.follow(leader)?,
        ["current"] => node.wait_until_current()?,
        ["upload"] => node.upload()?,
        ["close"] => node.close()?,
        _ => return Err(format!("unknown command: {line}").into()),
    }
    Ok("true".to_owned())
}
