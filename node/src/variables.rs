//! Warnings about environment variables that lack their evident effect. No warning quotes a value.

use clap::CommandFactory;
use slotcask::EncryptionKeys;
use slotcask_foreign::options;
use slotcask_io::saved;
use std::collections::BTreeSet;

const PREFIX: &str = "SLOTCASK_";

/// Variable with the password of a user of etcd's API.
pub const ETCD_PASSWORD: &str = "SLOTCASK_ETCD_PASSWORD";

/// Variables that belong to no option, because other users can read a command line.
const SECRETS: [&str; 2] = [slotcask_net::secret::VARIABLE, ETCD_PASSWORD];

/// Logs the warnings. Scripts have variables of their own, so other verbs than `serve` report an unknown name only if it
/// is nearly a known one, or names a key.
pub fn check(is_server: bool) {
    let mut known = BTreeSet::new();
    for (name, value) in std::env::vars_os() {
        let usual = String::from_utf8_lossy(saved::trim(name.as_encoded_bytes())).to_uppercase();
        let (name, value) = (name.to_string_lossy(), value.as_encoded_bytes());
        if !usual.starts_with(PREFIX) || value.is_empty() || SECRETS.contains(&&*name) {
            continue;
        }
        if known.is_empty() {
            known.extend(SECRETS.map(str::to_owned));
            collect(&crate::args::Cli::command(), &mut known);
        }
        if !known.contains(&*name) {
            let distances = known.iter().map(|it| (strsim::damerau_levenshtein(it, &usual), it));
            let Some((distance, nearest)) = distances.min() else { continue };
            if (is_server || distance <= 1 || usual.contains("KEY")) && !is_of_service(&name, value)
            {
                let hint = hint(&usual, nearest, distance);
                tracing::warn!("the variable {name} is unknown, and has no effect; {hint}");
            }
        } else if name == "SLOTCASK_KEY" && is_mistaken_key(value, is_server) {
            tracing::warn!(
                "{name} names the TLS key of a client, and encrypts no store; SLOTCASK_KEY_FILE does"
            );
        } else if saved::unquote(saved::trim(value)) != value {
            tracing::warn!(
                "the quotes, blanks or line breaks around the value of {name} are part of that value"
            );
        }
    }
}

/// Warns of each of these variables that is empty, so that the server lacks a `protection`.
pub fn warn_of_empty(names: &[&str], protection: &str) {
    for name in names.iter().filter(|name| std::env::var_os(name).is_some_and(|it| it.is_empty())) {
        tracing::warn!(
            "{name} is empty, so the server has no {protection}: clients need no password unless the user default has one"
        );
    }
}

/// Returns the option, or for the secret the variable, that people mean by a common name.
pub fn meant_by(name: &str) -> Option<&'static str> {
    match &*name.replace('_', "-") {
        "port" | "host" | "address" | "addr" => Some("listen"),
        "tls-port" => Some("tls-listen"),
        "password" | "pass" | "auth" => Some("secret"),
        "password-file" => Some("secret-file"),
        _ => None,
    }
}

/// Returns the advice for an unknown variable, which `distance` edits turn into `nearest`.
fn hint(name: &str, nearest: &str, distance: usize) -> String {
    let option = name.trim_start_matches(PREFIX).to_lowercase();
    if let Some(meant) = meant_by(&option) {
        format!("use {PREFIX}{}", meant.replace('-', "_").to_uppercase())
    } else if distance <= (option.len() / 4).max(1) || name.starts_with(nearest) {
        format!("the most similar one is {nearest}")
    } else {
        options::advice(&option).unwrap_or_else(|| "--help lists the variables".to_owned())
    }
}

/// Adds the variables of a command and its verbs.
fn collect(command: &clap::Command, names: &mut BTreeSet<String>) {
    let own = command.get_arguments().filter_map(clap::Arg::get_env);
    names.extend(own.map(|name| name.to_string_lossy().into_owned()));
    command.get_subcommands().for_each(|verb| collect(verb, names));
}

/// Returns whether Kubernetes sets such a variable for a Service whose name begins with `slotcask`.
fn is_of_service(name: &str, value: &[u8]) -> bool {
    name.contains("_SERVICE_") || name.contains("_PORT_") || value.starts_with(b"tcp://")
}

fn is_mistaken_key(value: &[u8], is_server: bool) -> bool {
    EncryptionKeys::parse(value).is_ok() || is_server && std::env::var_os("SLOTCASK_CERT").is_none()
}
