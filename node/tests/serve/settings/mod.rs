//! A setting has its evident effect, or the process says so. The list of options comes from the binary's help, so a new
//! option with a file or a time is checked too, or fails a test until it has a check.

mod files;
mod limits;
mod rotation;
mod times;
mod warnings;

use crate::common::{Place, Server, run};
use std::process::Command;
use std::sync::LazyLock;

const SECRET: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// An option of a verb.
#[derive(Debug)]
struct Setting {
    verb: Vec<String>,
    name: String,
    /// Placeholder of the value; empty for a flag.
    value: String,
    variable: Option<String>,
}

#[derive(PartialEq)]
enum Kind {
    File,
    Time,
    Other,
}

impl Setting {
    fn kind(&self) -> Kind {
        const OTHERS: &str = "ADDR ADDRESS CHARACTER CLASSES DIR FILTER FORMAT FROM FROM=TO GROUP HOST:PORT KEY KIND LEVEL LINE MODE N NAME NODE \
            ORIGIN PATTERN POSITION SEQUENCE SHARD SIZE TABLE URL WHEN";
        let ends = |ends: &[&str]| ends.iter().any(|end| self.name.ends_with(end));
        match self.value.split([',', '|']).next().unwrap() {
            "" => Kind::Other,
            "FILE" | "PATH" => Kind::File,
            "TIME" | "SECONDS" | "MS" => Kind::Time,
            _ if ends(&["-file"]) => Kind::File,
            _ if ends(&["-seconds", "-ms", "-time", "-timeout", "-interval", "-delay", "-ttl"]) => {
                Kind::Time
            }
            value if OTHERS.split(' ').any(|other| other == value) => Kind::Other,
            _ => panic!("classify the value of {self:?}"),
        }
    }
}

static SETTINGS: LazyLock<Vec<Setting>> = LazyLock::new(|| settings_of(&[]));

fn settings_of(verb: &[&str]) -> Vec<Setting> {
    let help = run(&[verb, &["--help"]].concat(), 0);
    let (mut found, mut below, mut heading) = (Vec::<Setting>::new(), Vec::new(), "");
    for line in help.lines().filter(|line| !line.is_empty()) {
        let (indent, mut words) = (line.len() - line.trim_start().len(), line.split_whitespace());
        if indent == 0 {
            heading = line;
        } else if heading.starts_with("Commands") && heading.ends_with(':') {
            let name = words.next().filter(|name| indent == 2 && *name != "help");
            below.extend(name.into_iter().flat_map(|name| settings_of(&[verb, &[name]].concat())));
        } else if heading != "Common options:" || verb.is_empty() {
            if indent <= 6 && line.get(6..8) == Some("--") {
                let name = words.find(|word| word.starts_with("--")).unwrap().to_owned();
                let value = words.next().and_then(|word| word.split(['<', '>']).nth(1));
                let verb = verb.iter().map(|word| (*word).to_owned()).collect();
                found.push(Setting {
                    verb,
                    name,
                    value: value.unwrap_or("").to_owned(),
                    variable: None,
                });
            }
            if let Some(variable) = line.split(' ').find_map(|word| word.strip_suffix("=]")) {
                found.last_mut().unwrap().variable = Some(variable.to_owned());
            }
        }
    }
    found.into_iter().chain(below).collect()
}

/// Starts a server, and returns its log up to then.
fn logged(place: &Place, command: &mut Command) -> (Server, String) {
    let server = Server::of(command.stderr(std::fs::File::create(place.path("log")).unwrap()));
    (server, std::fs::read_to_string(place.path("log")).unwrap())
}
