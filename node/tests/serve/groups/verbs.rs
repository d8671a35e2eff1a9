//! Runs each verb that talks to a server against two groups, and compares each dry run with its real run.
//!
//! A verb covers both groups, says that it covers one, or fails and changes nothing. The binary's help lists the verbs, so a
//! new one fails here until it has a row.

use super::Groups;
use crate::addresses::free_address;
use crate::common::{FOUND_AT_ONCE, Server, run, serve, slotcask};

/// A command; its exit code; words of its output; and the values of `a` and `b` afterwards, which both begin as `old`.
///
/// `@one` owns `b`, and `@two` owns `a`. The store `@both` and its dump `@both.rdb` have both keys as `new`. Other words
/// with `@` are files, the further addresses of the groups, or the option with their layout.
const ROWS: &str = "\
redis import @both.rdb @one --flush | 2 | --this-group | old old
redis import @both.rdb @two --merge | 2 | --this-group | old old
redis import @both.rdb @one --flush --skip-unsupported | 2 | --this-group | old old
redis import @both.rdb @one @this-group | 2 | not empty | old old
redis import @both.rdb @one --flush --match typo | 2 | choose none | old old
redis import @both.rdb @one --flush --match b --renumber 0=1 --strict | 2 | last database is 0 | old old
redis import @both.rdb @one --flush --match b --strict | 1 | one of several groups | old old
redis import @both.rdb @one --flush --match b | 0 | one of several groups | old new
redis import @both.rdb @two --flush @this-group --strict | 0 | not chosen: 1 key | new old
redis import @both.rdb @one --flush @this-group --user no-flush | 6 | refused FLUSHALL | old old
redis import @both.rdb @one --flush @this-group --user no-restore | 6 | refused RESTORE | old old
redis import @both.rdb @two --merge @this-group --json | 0 | \"hash_slots\":\"8192-16383\" | new old
redis import @both.rdb @two --flush --this-group | 2 | --this-group= | old old
redis import @both.rdb @two --flush --this-group=0 | 6 | start again for each group | old old
redis copy @both @two a --replace --this-group=0 | 6 | start again for each group | old old
redis export @two @2.rdb --this-group=0 | 6 | start again for each group | old old
redis copy @both @one --match * --replace | 2 | --this-group | old old
redis copy @both @two a --replace | 0 | 1 key | new old
redis copy @both @one a b --replace @this-group | 0 | 1 key | old new
redis copy @both @one --match a* @this-group | 0 | left out 1 key | old old
redis copy @both @one a @this-group | 0 | 8192 of 16384 hash slots: 0-8191 | old old
redis copy @both @one --match typo @this-group | 1 | lacks chosen keys | old old
redis copy @both @one b --replace --user no-restore | 2 | refused RESTORE | old old
redis export @one @1.rdb | 0 | one of several groups | old old
redis export @one @2.rdb --strict | 1 | wrote no dump | old old
redis export @two @2.rdb --strict @this-group | 0 | wrote 1 key | old old
redis export @two @4.rdb @this-group | 0 | hash slots: 8192-16383 | old old
redis export @one @5.rdb --strict @this-group --user no-cluster | 1 | refused CLUSTER NODES | old old
cluster import @one @both keys | 2 | another group | old old
backup @one monday | 0 | one of several groups | old old
redis export @backups/monday @3.rdb | 0 | a copy of one group | old old
backup @one @archive | 0 | one of several groups | old old
watch @two keys --count 0 | 0 | one of several groups | old old
archive prune @archive --keep 1d | 0 | restorable | old old
archive prune @missing --keep 1d | 2 | missing | old old
health @one | 0 1 | 8192 | old old
status @one | 0 | leader | old old
aside @one | 0 | nothing | old old
promote @one | 2 | elects its leader | old old
switchover @two | 0 | leads | old old
cluster status @two | 0 | leads | old old
cluster check @two | 0 | the same rows | old old
cluster add @one @two-members | 6 | refused | old old
cluster remove @one @two-members | 6 | refused | old old
etcd import @etcd @etcd-copy | 0 | 0 keys | old old
etcd bench @etcd put --time 10ms | 0 | p99 | old old
group add @one @two | 0 | is one of 2 | old old
group recover @one @two | 0 | serves 8,192 hash slots | old old
group remove @two | 0 | removed the group | old old";

/// The verbs below `verb` that have no further ones, each with its help.
fn verbs(verb: &[&str]) -> Vec<(String, String)> {
    let help = run(&[verb, &["--help"]].concat(), 0);
    let lists = help.split("\n\n").filter(|it| it.starts_with("Commands"));
    let names = lists.flat_map(|list| list.lines().filter_map(|it| it.strip_prefix("  ")));
    let names = names.filter_map(|it| it.split(' ').next()).filter(|it| !["", "help"].contains(it));
    let below = Vec::from_iter(names.flat_map(|name| verbs(&[verb, &[name]].concat())));
    if below.is_empty() { vec![(verb.join(" "), help)] } else { below }
}

fn has_option(help: &str, option: &str) -> bool {
    help.lines().any(|line| line.starts_with("  ") && line.trim_start().starts_with(option))
}

fn is_of(row: &str, verb: &str) -> bool {
    row.starts_with(&format!("{verb} "))
}

#[test]
fn each_verb_for_servers_and_each_dry_run_has_a_row() {
    // Each client can log in.
    let options = ["--secret-file", "--password-file", "--dry-run"];
    let mut verbs = verbs(&[]);
    verbs.retain(|(verb, help)| verb != "serve" && options.iter().any(|it| has_option(help, it)));
    for (verb, _) in &verbs {
        assert!(ROWS.lines().any(|row| is_of(row, verb)), "{verb} needs a row");
    }
    for row in ROWS.lines() {
        assert!(verbs.iter().any(|(verb, _)| is_of(row, verb)), "the help lacks {row}");
    }
}

/// Starts the groups, the first with an archive, backups, etcd's API and limited users. Also returns the address of that API.
fn two_groups() -> (Groups, String) {
    let (mut groups, etcd) = (Groups::apart(2), free_address().to_string());
    groups.stop(0);
    let mut first = serve(&groups.dir("first"), &["--redis-cluster", "--etcd", &etcd]);
    first.args(["--cluster", &groups.members[0], "--cluster-secret-file", &groups.dir("secret")]);
    first.args(["--archive", &groups.dir("archive"), "--backups", &groups.dir("backups")]);
    groups.servers[0] = Server::of(first.args(FOUND_AT_ONCE));
    groups.await_answer(0, "SET b old", "OK");
    groups.add(1);
    groups.shift(0, 1, (8192, 16_383));
    for (user, denied) in
        [("no-flush", "flushall"), ("no-restore", "restore"), ("no-cluster", "cluster")]
    {
        let rule = format!("ACL SETUSER {user} on nopass allkeys +@all -{denied}");
        assert_eq!(groups.ask(0, &rule), "OK");
    }
    (groups, etcd)
}

/// The value of a key in the group that owns it.
fn value(groups: &Groups, key: &str) -> String {
    let answers = (0..2).map(|at| groups.ask(at, &format!("GET {key}")));
    answers.filter(|it| !it.starts_with('-')).collect::<String>().replace('\'', "")
}

#[test]
fn a_verb_covers_all_groups_or_says_so_and_its_dry_run_agrees() {
    let (groups, etcd) = two_groups();
    let both = groups.dir("both");
    run(&["load", &both, "keys", &groups.place.file("rows", "a\tnew\nb\tnew\n"), "--kind=cask"], 0);
    run(&["redis", "export", &both, &groups.dir("both.rdb")], 0);
    let this_group = groups.this_group(0);
    let word = |word: &str| match word.strip_prefix('@') {
        Some("one") => groups.address(0),
        Some("two") => groups.address(1),
        Some("two-members") => groups.members[1].clone(),
        Some("this-group") => this_group.clone(),
        Some("etcd") => etcd.clone(),
        Some(name) => groups.dir(name),
        None => word.to_owned(),
    };
    let outcome = |line: &str| {
        let output = slotcask(&[]).args(line.split(' ').map(word)).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let values = ["a", "b"].map(|key| value(&groups, key)).join(" ");
        (output.status.code().unwrap().to_string(), text, values)
    };
    let (verbs, mut faults) = (verbs(&[]), Vec::new());
    for row in ROWS.lines() {
        let [line, codes, words, values] = Vec::from_iter(row.split(" | "))[..] else {
            panic!("{row} needs four columns")
        };
        groups.await_answer(0, "SET b old", "OK");
        groups.await_answer(1, "SET a old", "OK");
        let has_dry_run =
            verbs.iter().any(|it| is_of(row, &it.0) && has_option(&it.1, "--dry-run"));
        let dry = has_dry_run.then(|| outcome(&format!("{line} --dry-run")));
        let real = outcome(line);
        if !codes.split(' ').any(|it| it == real.0) || !real.1.contains(words) || real.2 != values {
            faults.push(format!("{row}\n  gave {real:?}"));
        }
        if let Some(dry) = dry.filter(|dry| (dry.0 == "0") != (real.0 == "0") || dry.2 != "old old")
        {
            faults.push(format!("{row}\n  has the dry run {dry:?}"));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
