//! Options from a configuration file.
//!
//! The values in the file replace the defaults of the command line, which is then parsed again. So flags and the
//! environment override the file, and all values are checked in the same way.

use crate::args::{self, Cli, Command};
use crate::errors::Failure;
use crate::serve::args::ServeArgs;
use crate::shell::first_paragraphs;
use clap::FromArgMatches;
use clap::parser::ValueSource;
use slotcask_foreign::options;
use slotcask_io::saved;
use slotcask_net::secret::VARIABLE;
use slotcask_net::settings;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::Path;
use toml::Value;

/// Maximum bytes of the file.
const SIZE_MAX: usize = 1 << 20;

/// Minimum similarity of a name to be suggested.
const ALIKE: f64 = 0.8;

/// Parses `arguments` again with the values of the configuration file, if they name one. Adds a warning for each
/// setting without an effect.
///
/// # Errors
/// If the file cannot be read, or has an unknown key or an invalid value.
pub fn with_file(
    parsed: &ServeArgs,
    arguments: impl IntoIterator<Item = OsString>,
    warnings: &mut Vec<String>,
) -> Result<ServeArgs, Failure> {
    let mut command = args::definition();
    let values = parsed.config.as_ref().map(|path| read(path, &command)).transpose()?;
    let (path, mut given) = (parsed.config.clone().unwrap_or_default(), BTreeSet::new());
    for (option, value) in values.into_iter().flatten() {
        if !given.insert(option.clone()) {
            warnings
                .push(format!("{} sets {option} twice; the name with _ counts", path.display()));
        }
        command = command.mut_subcommand("serve", |serve| {
            serve.mut_arg(option, |argument| argument.default_value(value))
        });
    }
    let refused = |error: clap::Error| {
        let (what, tip) = first_paragraphs(&error.render().to_string());
        let help = tip.unwrap_or_else(|| "see slotcask serve --help".to_owned());
        Failure::usage(format!("{}: {what}", path.display()), help)
    };
    let matches = command.try_get_matches_from(arguments).map_err(refused)?;
    let Command::Serve(mut args) = Cli::from_arg_matches(&matches).map_err(refused)?.command else {
        return Ok(parsed.clone());
    };
    let serve = matches.subcommand_matches("serve");
    let source = |id: &str| serve.and_then(|serve| serve.value_source(id));
    if std::env::var_os(VARIABLE).is_some_and(|secret| !secret.is_empty()) {
        match source("secret_file") {
            Some(ValueSource::DefaultValue) => args.secret_file = None,
            Some(_) => warnings.push(format!("{VARIABLE} has no effect beside --secret-file")),
            None => {}
        }
    }
    let ids = serve.into_iter().flat_map(clap::ArgMatches::ids).map(ToString::to_string);
    given.extend(ids.filter(|id| source(id) != Some(ValueSource::DefaultValue)));
    warnings.extend(given.iter().filter_map(|id| super::unused::warning(id, &args)));
    Ok(*args)
}

/// Reads the options in a file, by their names in `command`.
fn read(path: &Path, command: &clap::Command) -> Result<Vec<(String, String)>, Failure> {
    let name = path.display();
    let file =
        saved::decode(&settings::read(path, &name.to_string(), SIZE_MAX, "name a TOML file")?);
    let text = String::from_utf8(file).map_err(|_| {
        Failure::usage(format!("{name} is not UTF-8 or UTF-16"), "save it as UTF-8")
    })?;
    let table: toml::Table = text.parse().map_err(|error: toml::de::Error| {
        let help = "the file is TOML: lines such as listen = \"127.0.0.1:6379\"";
        if let Some((product, advice)) = options::of_file(&text) {
            let what = format!("{name} is a configuration file of {product}");
            return Failure::usage(what, format!("{help}; {advice}"));
        }
        // The error's own text quotes the line, which may hold a secret.
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        Failure::usage(format!("{name}, line {line}: {}", error.message()), help)
    })?;
    let serve = command.find_subcommand("serve").into_iter();
    let options = serve.flat_map(clap::Command::get_arguments).filter_map(|argument| {
        let long = argument.get_long().filter(|long| *long != "config")?;
        Some((long.replace('-', "_"), argument.get_id().to_string()))
    });
    let options: Vec<(String, String)> = options.collect();
    let is_list = |id: &str| {
        let mut all =
            command.find_subcommand("serve").into_iter().flat_map(clap::Command::get_arguments);
        all.any(|it| it.get_id() == id && it.get_value_delimiter().is_some())
    };
    let set = table.into_iter().map(|(key, value)| {
        let Some((_, id)) = options.iter().find(|(option, _)| *option == key.replace('-', "_"))
        else {
            let names: Vec<String> =
                options.iter().map(|(option, _)| option.replace('_', "-")).collect();
            return Err(Failure::usage(
                format!("{name}: there is no option {key:?}"),
                advice(&key, &value).unwrap_or_else(|| {
                    suggest(&key.replace('_', "-"), names.iter().map(String::as_str))
                }),
            ));
        };
        let value = match value {
            Value::String(text) => text,
            Value::Integer(mode) if id == "unixsocketperm" && is_octal(&text, &key) => {
                format!("{mode:o}")
            }
            Value::Integer(number) => number.to_string(),
            Value::Boolean(is_set) => is_set.to_string(),
            Value::Array(items) if is_list(id) && items.iter().all(Value::is_str) => {
                items.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",")
            }
            other => {
                let what = format!("{name}: {key} is of the type {}", other.type_str());
                return Err(Failure::usage(what, "write it as a text or a whole number"));
            }
        };
        Ok((id.clone(), value))
    });
    set.collect()
}

/// Returns the advice for an unknown key that is no misspelling.
fn advice(key: &str, value: &Value) -> Option<String> {
    match crate::variables::meant_by(key) {
        _ if value.is_table() => Some(
            "the file has no sections: write each option at the top, with its full name".to_owned(),
        ),
        _ if key == "config" => {
            Some("a file cannot include another: put all options into one".to_owned())
        }
        Some("secret") => Some(format!("use secret-file, or the variable {VARIABLE}")),
        Some(option) => Some(format!("use {option}")),
        None => options::advice(key),
    }
}

/// Returns whether the number at `key` is written with `0o`.
fn is_octal(text: &str, key: &str) -> bool {
    let table = toml::from_str::<BTreeMap<String, toml::Spanned<Value>>>(text).unwrap_or_default();
    table.get(key).and_then(|value| text.get(value.span())).is_some_and(|it| it.starts_with("0o"))
}

fn suggest<'a>(key: &str, names: impl Iterator<Item = &'a str> + Clone) -> String {
    let likeness = |name: &&str| (strsim::jaro_winkler(key, name) * 1000.0) as u32;
    match names.clone().max_by_key(likeness).filter(|name| strsim::jaro_winkler(key, name) > ALIKE)
    {
        Some(name) => format!("did you mean {name}?"),
        None => format!("the options are {}", names.collect::<Vec<_>>().join(", ")),
    }
}
