//! A store that is made from other data is whole, or nothing opens it. Each verb of `--help` needs a row here.

use crate::addresses::free_address;
use crate::common::{PATIENCE, Place, Server, refusal, run, slotcask, wait_for, wait_until};
use slotcask::Options;
use slotcask_directory::Target;
use slotcask_etcd::wire::{Empty, PutRequest, PutResponse, SnapshotResponse};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Instant;

/// Commands that make a store in DIR from other data.
const MAKERS: [&str; 13] = [
    "backup db DIR",
    "backup db DIR --decrypt",
    "salvage db DIR",
    "reshard db DIR --shards 2",
    "restore backup DIR",
    "restore ARCHIVES/store DIR --archive-key-file key",
    "restore ARCHIVES/cluster DIR",
    "cluster reset db DIR PEER",
    "cluster leave member DIR",
    "etcd import ETCD DIR",
    "etcd restore snapshot DIR",
    "redis import dump.rdb DIR",
    "copy db keys --to DIR",
];

/// Commands that open the store in DIR, or create an empty one there.
const OPENERS: &[&str] = &[
    "create DIR",
    "demo DIR",
    "put DIR keys k v",
    "get DIR keys k",
    "ttl DIR keys k",
    "del DIR keys k",
    "scan DIR keys",
    "load DIR keys rows.tsv --kind cask",
    "export DIR keys",
    "copy DIR keys other",
    "clear DIR keys --yes",
    "drop DIR keys --yes",
    "merge DIR",
    "stat DIR",
    "check DIR",
    "dump log DIR",
    "dump changes DIR",
    "dump manifest DIR",
    "dump layers DIR",
    "dump slots DIR keys",
    "aside DIR",
    "repair DIR --yes",
    "repair DIR --adopt --yes",
    "salvage DIR new",
    "reshard DIR new --shards 1",
    "backup DIR new",
    "restore DIR new",
    "rekey DIR --key-file key",
    "status DIR",
    "promote DIR --accept-loss",
    "watch DIR keys",
    "cluster reset DIR new PEER",
    "cluster leave DIR new",
    "cluster import SERVER DIR keys",
    "redis export DIR new",
    "redis copy DIR SERVER k",
    "serve DIR --listen 127.0.0.1:0",
    "serve DIR --listen none --etcd PEER",
    "serve DIR --listen 127.0.0.1:0 --leader-addr LEADER",
    FOUNDER,
];
const FOUNDER: &str = "serve DIR --listen 127.0.0.1:0 --cluster PEER --cluster-secret-file key";

/// Verbs that take no directory of a store.
const OTHERS: &[&str] = &[
    "archive list",
    "archive verify",
    "archive take-over",
    "archive changes",
    "archive keys",
    "archive prune",
    "health",
    "cluster status",
    "cluster check",
    "cluster add",
    "cluster remove",
    "group add",
    "group remove",
    "group recover",
    "etcd bench",
    "raft-dump",
    "raft-check",
    "switchover",
    "bench",
    "completions",
];

/// The verbs below `above`, according to the help.
fn verbs(above: &[&str]) -> Vec<String> {
    let help = run(&[above, &["--help"]].concat(), 0);
    if !help.contains("<COMMAND>") {
        return vec![above.join(" ")];
    }
    let lists = help.split("\nCommands").skip(1).map(|list| list.lines().skip(1));
    let names =
        lists.flat_map(|list| list.map_while(|line| line.strip_prefix("  ")?.split(' ').next()));
    let names = names.filter(|name| !["", "help"].contains(name));
    names.flat_map(|name| verbs(&[above, &[name]].concat())).collect()
}

#[test]
fn each_verb_has_a_row() {
    let (verbs, rows) = (verbs(&[]), [&MAKERS[..], OPENERS, OTHERS].concat());
    let is_of = |row: &str, verb: &str| format!("{row} ").starts_with(&format!("{verb} "));
    for verb in &verbs {
        assert!(
            rows.iter().any(|row| is_of(row, verb)),
            "add `{verb}` to MAKERS, OPENERS or OTHERS"
        );
    }
    for row in rows {
        assert!(verbs.iter().any(|verb| is_of(row, verb)), "`{row}` has no verb");
    }
}

/// The directory in which the commands run, and the values of their placeholders.
struct Site {
    place: Place,
    words: Vec<(&'static str, String)>,
    faults: Vec<String>,
}

impl Site {
    /// Creates the store `db` and its `backup`.
    fn new() -> Self {
        let place = Place::new();
        place.file("key", &"5e".repeat(32));
        place
            .file("rows.tsv", &(0..300).map(|n| format!("k{n}\tv\n")).collect::<Vec<_>>().concat());
        let archives = format!("{}/tests/serve/archive_v1", env!("CARGO_MANIFEST_DIR"));
        let words = vec![("ARCHIVES", archives), ("PEER", free_address().to_string())];
        let site = Self { place, words, faults: Vec::new() };
        site.prepare("create db --log-size 1M --table keys --kind cask");
        site.prepare("load db keys rows.tsv");
        site.prepare("backup db backup");
        site
    }

    fn spawn(&self, line: &str, dir: &str) -> Child {
        let fill = |word: &str| {
            self.words
                .iter()
                .fold(word.replace("DIR", dir), |word, (name, it)| word.replace(name, it))
        };
        let output = fs::File::create(self.place.path("output")).unwrap();
        let mut command = slotcask(&[]);
        command.args(line.split(' ').map(fill)).current_dir(self.place.path(""));
        command.stdout(Stdio::from(output.try_clone().unwrap())).stderr(output).spawn().unwrap()
    }

    /// Returns the exit code and the output. Kills a server once it listens.
    fn run(&self, line: &str, dir: &str) -> (Option<i32>, String) {
        let (mut child, began) = (self.spawn(line, dir), Instant::now());
        let output = || fs::read_to_string(self.place.path("output")).unwrap();
        let status = wait_for(line, || {
            if output().contains("listening on") || began.elapsed() > PATIENCE / 2 {
                child.kill().unwrap();
            }
            child.try_wait().unwrap()
        });
        (status.code(), output())
    }

    fn prepare(&self, line: &str) {
        let (code, output) = self.run(line, "");
        assert_eq!(code, Some(0), "{line}: {output}");
    }

    /// Expects a refusal that has `text`, and changes no name below `t`.
    fn refuses(&mut self, line: &str, dir: &str, codes: &[i32], text: &str) {
        let before = tree(&self.place.path("t"));
        let (code, output) = self.run(line, dir);
        let is_refused = code.is_some_and(|code| codes.contains(&code)) && output.contains(text);
        if !is_refused || tree(&self.place.path("t")) != before {
            self.faults
                .push(format!("`{line}` must refuse {dir}, and leave it alone: {code:?} {output}"));
        }
    }

    /// Empties the directory `t`, and creates `dirs` in it.
    fn reset(&self, dirs: &str) {
        drop(fs::remove_dir_all(self.place.path("t")));
        fs::create_dir_all(self.place.path("t").join(dirs)).unwrap();
    }

    /// The number of rows, if the store or member in `dir` opens.
    fn rows(&self, dir: &str) -> Option<u64> {
        let dir = self.place.path(dir);
        let dir = if dir.join("member").exists() { dir.join("data/store-0") } else { dir };
        let store = Options::new().read_only(true).huge_pages(false).open(dir).ok()?;
        Some(store.tables().unwrap().iter().map(|table| table.len).sum())
    }

    fn makes(&mut self, line: &str, dir: &str, rows: u64) {
        let (code, output) = self.run(line, dir);
        let has_mark = tree(&self.place.path("t")).iter().any(|it| has_name(it, "unfinished"));
        if code != Some(0) || self.rows(dir) != Some(rows) || has_mark {
            self.faults.push(format!("`{line}` must make {dir}: {code:?} {output}"));
        }
    }

    /// Kills a command when its store has a log. Repeats this if the store already has all `rows`.
    fn kill(&self, line: &str, dir: &str, dirs: &str, rows: u64) {
        wait_until("a kill in time", || {
            self.reset(dirs);
            let mut child = self.spawn(line, dir);
            wait_for(line, || {
                let has_log = tree(&self.place.path("t")).iter().any(|it| has_name(it, "log-"));
                (has_log || child.try_wait().unwrap().is_some()).then_some(())
            });
            child.kill().unwrap();
            child.wait().unwrap();
            self.rows(dir) != Some(rows)
        });
    }

    fn finish(&self) {
        assert!(self.faults.is_empty(), "{}", self.faults.join("\n"));
    }
}

fn has_name(path: &Path, part: &str) -> bool {
    path.file_name().unwrap().to_string_lossy().contains(part)
}

fn tree(dir: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| tree(&path).into_iter().chain([path])).collect()
}

/// Writes a key to a server of etcd's API, and returns its snapshot.
async fn snapshot_of(address: &str) -> Vec<u8> {
    let client = crate::etcd::connect(address).await;
    let put = PutRequest { key: "k".into(), ..Default::default() };
    let _: PutResponse = client.call("/etcdserverpb.KV/Put", put).await.unwrap();
    let mut parts = client.responses("/etcdserverpb.Maintenance/Snapshot", Empty {}).await.unwrap();
    let mut snapshot = Vec::new();
    while let Some(SnapshotResponse { blob, .. }) = parts.message().await.unwrap() {
        snapshot.extend(blob);
    }
    snapshot
}

#[tokio::test]
async fn each_maker_meets_each_target() {
    let (mut site, etcd) = (Site::new(), free_address().to_string());
    site.prepare("cluster reset db member PEER");
    site.prepare("redis export db dump.rdb");
    let _server = Server::start(&site.place.at("etcd"), &["--etcd", &etcd]);
    fs::write(site.place.path("snapshot"), snapshot_of(&etcd).await).unwrap();
    site.words.push(("ETCD", etcd));
    for line in MAKERS {
        site.reset("");
        site.prepare(&line.replace("DIR", "t/missing/parent"));
        let rows = site.rows("t/missing/parent").filter(|rows| *rows > 0).expect(line);
        // These two verbs open an existing store, to add to it.
        if !line.starts_with("redis") && !line.starts_with("copy") {
            site.refuses(line, "t/missing/parent", &[2], "");
        }
        site.reset("empty");
        site.makes(line, "t/empty", rows);
        site.reset("formatted/lost+found");
        site.makes(line, "t/formatted", rows);
        assert!(site.place.path("t/formatted/lost+found").exists());
        site.reset("occupied/data");
        site.refuses(line, "t/occupied", &[2], "");
        for (dir, dirs) in [("t/killed-new", ""), ("t/killed", "killed")] {
            site.kill(line, dir, dirs, rows);
            if !site.run("check DIR", dir).1.contains("not complete") {
                site.faults.push(format!("`{line}` must mark {dir}"));
            }
            site.makes(line, dir, rows);
        }
    }
    site.finish();
}

#[test]
fn a_running_command_and_files_beside_a_mark_are_left_alone() {
    let mut site = Site::new();
    let lines = ["backup db DIR", "cluster reset db DIR PEER"];
    for dirs in ["", "busy"] {
        site.reset(dirs);
        let _running =
            Target::begin_unseen(&Options::new().env(), &site.place.path("t/busy")).unwrap();
        lines.iter().for_each(|line| site.refuses(line, "t/busy", &[5], "another process"));
    }
    site.kill(lines[0], "t/killed", "killed", 300);
    site.place.file("t/killed/history", "a user's file");
    lines.iter().for_each(|line| site.refuses(line, "t/killed", &[2], "history"));
    site.finish();
}

#[test]
fn other_files_with_the_names_of_a_command_are_left_alone() {
    let mut site = Site::new();
    for (file, dir) in [
        ("new.unfinished/moved/notes", "t/new"),
        ("new.unfinished/partial-store/notes", "t/new"),
        ("new.unfinished/running.lock", "t/new"),
        ("old/unfinished-restore/moved/notes", "t/old"),
        ("old/LOCK", "t/old"),
        ("papers/moved/notes", "t/linked"),
    ] {
        site.reset(file.rsplit_once('/').unwrap().0);
        site.place.file(&format!("t/{file}"), "a user's file");
        symlink("papers", site.place.path("t/linked.unfinished")).unwrap();
        site.refuses("restore backup DIR", dir, &[2, 5], "");
    }
    site.finish();
}

#[test]
fn a_link_as_the_target_stays_a_link() {
    let mut site = Site::new();
    site.reset("volume");
    symlink("volume", site.place.path("t/link")).unwrap();
    site.makes("restore backup DIR", "t/link", 300);
    site.finish();
    assert_eq!(site.rows("t/volume"), Some(300));
}

#[test]
fn a_file_beside_a_partial_store_does_not_remove_the_mark() {
    let mut site = Site::new();
    site.kill("salvage db DIR", "t/new", "", 300);
    site.place.file("t/new.unfinished/.DS_Store", "");
    site.refuses("create DIR", "t/new", &[2], "not complete");
    site.finish();
}

#[test]
fn each_opener_refuses_what_a_kill_leaves() {
    let mut site = Site::new();
    let (server, leader) = crate::replicated::lead(&site.place.at("leader"), "127.0.0.1:0", &[]);
    site.words.extend([("SERVER", server.address.to_string()), ("LEADER", leader)]);
    let refuse = |site: &mut Site, dir| {
        OPENERS.iter().for_each(|line| site.refuses(line, dir, &[2], "not complete"));
    };
    site.kill("salvage db DIR", "t/killed", "killed", 300);
    refuse(&mut site, "t/killed");
    site.kill("restore backup DIR", "t/killed-new", "", 300);
    for inner in tree(&site.place.path("t")).iter().filter(|path| path.is_dir()) {
        site.refuses("check DIR", inner.to_str().unwrap(), &[2], "not complete");
    }
    refuse(&mut site, "t/killed-new");
    // The marks of 0.2.0.
    for (dir, built, superblock) in [
        ("t/backup", "t/backup", "store.unfinished"),
        ("t/reshard", "t/reshard", "store.tmp"),
        ("t/restore", "t/restore/unfinished-restore", "store.unfinished"),
        ("t/new", "t/new.unfinished", "store"),
    ] {
        site.reset("");
        site.prepare(&format!("backup db {built}"));
        let built = site.place.path(built);
        fs::rename(built.join("store"), built.join(superblock)).unwrap();
        site.refuses("backup db DIR", dir, &[2, 5], "");
        let few = ["check", "create", "serve"];
        for line in OPENERS.iter().filter(|line| few.iter().any(|verb| line.starts_with(verb))) {
            site.refuses(line, dir, &[2], "not complete");
        }
    }
    site.finish();
}

#[test]
fn a_founder_refuses_other_data_but_not_other_files() {
    let mut site = Site::new();
    site.reset("archive/lines");
    site.refuses(FOUNDER, "t/archive", &[2], "an archive");
    site.prepare("backup db t/backups/monday");
    site.refuses(FOUNDER, "t/backups", &[2], "monday");
    site.reset("follower/next");
    site.refuses(FOUNDER, "t/follower", &[2], "follower's copy");
    site.reset("volume/lost+found");
    site.place.file("t/volume/notes", "");
    let (_, output) = site.run(&format!("{FOUNDER} --cluster-founding-delay 0s"), "t/volume");
    site.finish();
    assert!(output.contains("listening on") && output.contains("notes"), "{output}");
}

#[test]
fn a_follower_and_a_backup_use_whole_volumes() {
    let mut site = Site::new();
    site.reset("from/lost+found/orphan");
    fs::create_dir_all(site.place.path("t/copy/lost+found")).unwrap();
    let (_leader, address) = crate::replicated::lead(&site.place.db(), "127.0.0.1:0", &[]);
    let follower = crate::replicated::follow(&site.place.at("t/copy"), &address);
    crate::replicated::await_answer(follower.address, "GET k299", "'v'");
    assert!(site.place.path("t/copy/lost+found").exists());
    site.prepare("backup backup t/from");
    site.place.file("t/from/lost+found/orphan/file", "");
    site.makes("restore t/from DIR", "t/to", 300);
    assert!(!site.place.path("t/to/lost+found").exists());
    site.finish();
}

#[test]
fn a_target_without_room_is_named() {
    let site = Site::new();
    let mut command = std::process::Command::new("sh");
    command.args(["-c", "ulimit -f 8; exec \"$0\" salvage db new", env!("CARGO_BIN_EXE_slotcask")]);
    let message = refusal(command.current_dir(site.place.path("")), 4);
    assert!(message.contains("no room for the copy in new: File too large"), "{message}");
}
