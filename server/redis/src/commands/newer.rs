//! The commands and options that release 0.2.0 lacks.

use crate::commands::conditions::Comparison;
use crate::commands::options::is;
use crate::commands::{find, streams};
use slotcask_resp::Arguments;

/// Returns whether that release would refuse a call with a valid number of arguments.
pub fn is_newer(arguments: Arguments<'_>) -> bool {
    match find(arguments.get(0)).map_or("", |command| command.name) {
        "delex" | "delifeq" | "digest" | "msetex" | "xackdel" | "xdelex" | "xnack" => true,
        "hexpire" | "hexpireat" | "hexpiretime" | "hgetdel" | "hgetex" | "hpersist" => true,
        "hpexpire" | "hpexpireat" | "hpexpiretime" | "hpttl" | "hsetex" | "httl" => true,
        "set" => arguments.from(3).any(|word| Comparison::of_option(word).is_some()),
        "hscan" => arguments.from(3).step_by(2).any(|word| is(word, "NOVALUES")),
        name @ ("xadd" | "xtrim") => streams::has_references(arguments, name == "xadd"),
        "xread" => arguments.from(3).any(|word| word == b"+"),
        "bitop" => !["AND", "OR", "XOR", "NOT"].iter().any(|name| is(arguments.get(1), name)),
        "geosearch" | "geosearchstore" => arguments.from(2).any(|word| is(word, "BYPOLYGON")),
        "zinter" | "zinterstore" | "zunion" | "zunionstore" => arguments
            .from(3)
            .zip(arguments.from(4))
            .any(|(word, next)| is(word, "AGGREGATE") && is(next, "COUNT")),
        _ => false,
    }
}
