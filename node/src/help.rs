//! Layout of the help: verbs and the options of `serve` in groups, and the short help of `serve`.

use clap::builder::Resettable;
use clap::{Arg, Command};
use std::fmt::Write;

/// Headings, each with the names below it. A name that ends with `*` is a prefix.
type Groups = [(&'static str, &'static str)];

const VERBS: &Groups = &[
    ("Commands to get started", "demo bench completions help"),
    ("Commands for servers", "serve health status cluster group switchover promote aside"),
    ("Commands for rows", "put get del ttl scan watch"),
    ("Commands for stores and tables", "create stat copy clear drop merge reshard rekey"),
    ("Commands to import and export", "load export redis etcd"),
    ("Commands for backups", "backup restore archive"),
    ("Commands to find and repair damage", "check repair salvage dump raft-*"),
];

/// Groups of the options of `serve`. An option belongs to the first group that names it.
const OPTIONS: &Groups = &[
    ("Basics", "listen unixsocket* table config notify-keyspace-events server-name"),
    ("Secrets, users and encryption", "secret-file other-secret-file acl-* key-file"),
    ("TLS", "tls-*"),
    ("Monitoring", "metrics* log-*"),
    ("Archive and backups", "archive* restore-* backups"),
    (
        "Leader and followers",
        "replicate leader-addr replace-copy sync-replicas sync-level replica-timeout history-*",
    ),
    ("Cluster", "cluster advertise cluster-* sentinel* redis-cluster*"),
    ("Memory and threads", "maxmemory* value-cache threads no-io-uring"),
    ("Limits", "clients-max request-max arguments-max answer-max answers-max buffers-max script-*"),
    ("Timeouts", "request-timeout answer-timeout idle-timeout shutdown-timeout drain-timeout"),
    (
        "etcd's API (docs/operating/ETCD.md)",
        "etcd etcd-advertise etcd-cors etcd-keep-* etcd-request-max etcd-txn-ops-max etcd-progress-interval",
    ),
    (
        "etcd's TLS and users (docs/operating/ETCD_USERS.md)",
        "etcd-cert-file etcd-key-file etcd-trusted-ca-file etcd-crl-file etcd-no-auth etcd-require-auth \
         etcd-auth-token-ttl etcd-bcrypt-cost etcd-reset-root-password-file",
    ),
];

/// The options in `serve -h`. Each text fits one line at 80 columns, together with the default.
const SUMMARIES: &[(&str, &str)] = &[
    ("listen", "Redis clients"),
    ("config", "TOML file with these options"),
    ("secret-file", "Secret that clients send with AUTH"),
    ("key-file", "Keys that encrypt the files"),
    ("tls-listen", "Redis clients with TLS"),
    ("tls-cert-file", "Certificate of the server, in PEM"),
    ("tls-key-file", "Its private key, in PEM"),
    ("metrics", "Status page, metrics and probes"),
    ("archive", "Archive all writes in S3 or a directory"),
    ("restore-if-empty", "Restore an empty DIR from the archive"),
    ("backups", "Place for the backups of BGSAVE"),
    ("replicate", "Accept followers at this address"),
    ("leader-addr", "Follow this leader, as a read-only copy"),
    ("cluster", "Peer addresses of the founding members"),
    ("cluster-secret-file", "Secret that the members share"),
    ("maxmemory", "Size limit; 0: none"),
    ("etcd", "Clients of etcd's API"),
];

const SHORT_END: &str = "\
Examples:
  slotcask serve db
  slotcask serve db --metrics 9121 --archive s3://bucket/db
  slotcask serve db --cluster a:7070,b:7070,c:7070 --cluster-secret-file secret

These are the main options. `slotcask serve --help` explains all of them.";

/// Lays out the help of `definition`. `is_short` selects the help of `-h`.
pub fn arrange(definition: Command, is_short: bool) -> Command {
    let definition = group_verbs(definition).mut_subcommand("serve", group_options);
    if is_short { shorten_serve(definition) } else { definition }
}

/// Returns the index of the group of `name`, and its position in that group.
fn place(groups: &Groups, name: &str) -> Option<(usize, usize)> {
    let fits = |it: &str| it.strip_suffix('*').map_or(it == name, |it| name.starts_with(it));
    let mut groups = groups.iter().enumerate();
    groups.find_map(|(group, (_, names))| Some((group, names.split(' ').position(fits)?)))
}

/// clap has one heading for all subcommands, so each group is rendered as a command of its own.
fn group_verbs(definition: Command) -> Command {
    let help = Command::new("help").about("Print the options and examples of a command");
    let verbs = || definition.get_subcommands().chain([&help]);
    let width = verbs().map(|verb| verb.get_name().len()).max().unwrap_or(0);
    let mut template = "{about}\n\n{usage-heading} {usage}\n\n".to_owned();
    for (index, (heading, _)) in VERBS.iter().enumerate() {
        let rows = verbs().filter_map(|verb| {
            let (group, position) = place(VERBS, verb.get_name())?;
            let row = Command::new(format!("{:width$}", verb.get_name())).display_order(position);
            (group == index).then_some(row.about(verb.get_about()?.clone()))
        });
        let mut list = Command::new("group")
            .subcommands(rows)
            .subcommand_help_heading(heading)
            .disable_help_flag(true)
            .disable_help_subcommand(true)
            .help_template("{all-args}");
        let _ = writeln!(template, "{}", list.render_help().ansi());
    }
    let style = definition.get_styles().get_header();
    let _ = write!(template, "{style}Common options:{style:#}\n{{options}}{{after-help}}");
    definition.help_template(template)
}

fn group_options(serve: Command) -> Command {
    let placed =
        |option: &Arg| Some((place(OPTIONS, option.get_long()?)?, option.get_id().clone()));
    let mut options: Vec<_> = serve.get_arguments().filter_map(placed).collect();
    options.sort_by_key(|(place, _)| *place);
    // Headings appear in the order of the options, and `mut_arg` moves an option to the end.
    options.into_iter().enumerate().fold(serve, |serve, (order, ((group, _), id))| {
        serve.mut_arg(id, |option| option.help_heading(OPTIONS[group].0).display_order(order))
    })
}

fn shorten_serve(definition: Command) -> Command {
    let shorten = |option: Arg| {
        let Some(name) = option.get_long() else { return option };
        let Some((_, summary)) = SUMMARIES.iter().find(|it| it.0 == name) else {
            return option.hide(true);
        };
        let aliases = option.get_all_aliases().into_iter().flatten();
        let aliases: Vec<String> = aliases.map(str::to_owned).collect();
        option.help(*summary).hide_env(true).alias(Resettable::Reset).aliases(aliases)
    };
    let common: Vec<Arg> = definition.get_arguments().cloned().collect();
    definition.mut_subcommand("serve", |mut serve| {
        // Only its own copy of a common option can be hidden in one verb.
        for option in common {
            if serve.get_arguments().all(|own| own.get_id() != option.get_id()) {
                serve = serve.arg(option);
            }
        }
        serve.mut_args(shorten).after_help(SHORT_END)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::definition;

    #[test]
    fn every_verb_has_a_group() {
        for name in definition().get_subcommands().map(Command::get_name) {
            assert!(place(VERBS, name).is_some(), "add {name} to VERBS");
        }
    }

    #[test]
    fn every_option_of_serve_has_a_group() {
        let definition = definition();
        let serve = definition.find_subcommand("serve").unwrap();
        for name in serve.get_arguments().filter_map(Arg::get_long) {
            assert!(place(OPTIONS, name).is_some(), "add {name} to OPTIONS");
        }
        for (name, _) in SUMMARIES {
            assert!(serve.get_arguments().any(|it| it.get_long() == Some(name)), "{name} is gone");
        }
    }
}
