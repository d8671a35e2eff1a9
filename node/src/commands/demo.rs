//! `demo`: creates a small store with sample data.

use crate::args::Cli;
use crate::errors::{Exit, Failure};
use crate::opening::{self, AnyTable};
use crate::output::{Global, Output};
use crate::shell::dispatch;
use crate::text::{count, shell_word};
use clap::Parser;
use serde_json::json;
use slotcask::WriteOptions;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Creates a store in DIR, which must be new or empty, and writes generated rows. Then runs get, scan and stat on them, \
and prints each command before its output. The store remains for further commands; remove the directory when you are \
done. With --json, the commands are listed but not run.

Examples:
  slotcask demo demo-store";

const ROWS: usize = 1000;
const CITIES: [&str; 7] =
    ["Lisbon", "Nairobi", "Oslo", "Quito", "Seoul", "T\u{fc}bingen", "Zagreb"];
const GOODS: [&str; 5] = ["pencils", "paper", "ink", "rulers", "lamps"];

/// Arguments of `demo`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct DemoArgs {
    /// New or empty directory for the store
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

/// Creates the store, and runs other commands on it.
pub fn run(args: &DemoArgs, output: &mut Output) -> Result<Exit, Failure> {
    if output.is_hex() {
        return Err(Failure::usage("the demo shows text, not hex digits", "leave out --hex"));
    }
    let dir = args.dir.display().to_string();
    slotcask_directory::refuse_unfinished(&opening::environment(), &args.dir)?;
    if args.dir.join("LOCK").exists() {
        return Err(Failure::usage(
            format!("{} is a store already", shell_word(&dir)),
            "name another directory, or remove this one if it was created by a demo",
        ));
    }
    let with = |verb: &str, rest: &str| {
        let mut words = vec!["slotcask".to_owned(), verb.to_owned(), dir.clone()];
        words.extend(rest.split_whitespace().map(str::to_owned));
        words
    };
    let create = with("create", "--shards 2 --log-size 32M --table orders --kind cask --ordered");
    let shown = [
        with("get", "orders order-0007"),
        with("scan", "orders --from order-0500 --limit 3"),
        with("stat", ""),
    ];
    if output.is_json() {
        let global = Global { json: false, hex: false, wait: output.wait() };
        execute(&create, &mut Output::silent(global))?;
        fill(args, output)?;
        let commands: Vec<String> = shown.iter().map(|words| line(words)).collect();
        output
            .json(&json!({ "dir": dir, "table": "orders", "rows": ROWS, "commands": commands }))?;
        return Ok(Exit::Done);
    }
    show(&create, output)?;
    fill(args, output)?;
    output.line(&format!("wrote {} with generated data", count(ROWS as u64, "row")))?;
    for words in &shown {
        output.line("")?;
        show(words, output)?;
    }
    let word = shell_word(&dir);
    output.line(&format!(
        "\nThe store stays in {word}. More to try: slotcask put {word} orders order-1001 'one lamp'; slotcask load --help"
    ))?;
    Ok(Exit::Done)
}

fn line(words: &[String]) -> String {
    words.iter().map(|word| shell_word(word)).collect::<Vec<_>>().join(" ")
}

/// Prints a command and its output.
fn show(words: &[String], output: &mut Output) -> Result<(), Failure> {
    output.line(&format!("$ {}", line(words)))?;
    execute(words, output)
}

fn execute(words: &[String], output: &mut Output) -> Result<(), Failure> {
    let cli = Cli::try_parse_from(words)
        .map_err(|error| Failure::usage(error.to_string(), "name another directory"))?;
    dispatch(&cli.command, output).map(drop)
}

/// Writes the rows.
fn fill(args: &DemoArgs, output: &Output) -> Result<(), Failure> {
    let store = opening::for_writing(&args.dir, output.wait())?;
    let rows: Vec<(Vec<u8>, Vec<u8>)> = (1..=ROWS).map(order).collect();
    AnyTable::open(&store, "orders")?.put_many(&rows, &WriteOptions::new())?;
    store.close()?;
    Ok(())
}

fn order(number: usize) -> (Vec<u8>, Vec<u8>) {
    let city = CITIES[number * 31 % CITIES.len()];
    let goods = GOODS[number * 17 % GOODS.len()];
    let value = json!({ "city": city, "goods": goods, "pieces": number * 7 % 40 + 1 });
    (format!("order-{number:04}").into_bytes(), value.to_string().into_bytes())
}
