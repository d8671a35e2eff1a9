//! The modules of the library and of the Redis server obey the layers that their `lib.rs` lists. The check reads paths,
//! so it does not see calls of methods that a higher layer adds to a lower layer's type.

use super::unsafe_code::sources;
use std::collections::{BTreeMap, BTreeSet};

/// A file, the path that it imports from a higher layer, and the reason.
type Exception = (&'static str, &'static str, &'static str);

const EXCEPTIONS: &[Exception] = &[
    (
        "store.rs",
        "cask::AllPlans",
        "the store owns the plans for pages of keys, which outlive the handles of tables",
    ),
    ("store/catalogue/guards.rs", "cask::CaskOptions", GUARDS),
    ("store/catalogue/guards.rs", "large::LargeOptions", GUARDS),
];
const GUARDS: &str =
    "a guard is a table with default options, which the catalogue creates under its lock";

/// Splits code into words, `::` and single signs. Omits comments, strings and character literals.
fn tokens(mut rest: &str) -> Vec<&str> {
    let mut found = Vec::new();
    while let Some(first) = rest.chars().next() {
        let through = |from: usize, end: &str| {
            rest[from..].find(end).map_or(rest.len(), |at| from + at + end.len())
        };
        let (len, is_code) = match rest.as_bytes() {
            [b'/', b'/', ..] => (through(2, "\n"), false),
            [b'/', b'*', ..] => (through(2, "*/"), false),
            [b'r', b'"', ..] => (through(2, "\""), false),
            [b'r', b'#', b'"', ..] => (through(3, "\"#"), false),
            [b'\'', b'\\', ..] => (through(3, "'"), false),
            [b'\'', _, b'\'', ..] => (3, false),
            bytes @ [b'"', ..] => {
                let mut at = 1;
                while bytes[at] != b'"' {
                    at += if bytes[at] == b'\\' { 2 } else { 1 };
                }
                (at + 1, false)
            }
            [b':', b':', ..] => (2, true),
            _ => {
                let word = rest.find(|it: char| !it.is_alphanumeric() && it != '_');
                (word.unwrap_or(rest.len()).max(first.len_utf8()), !first.is_whitespace())
            }
        };
        found.extend(is_code.then_some(&rest[..len]));
        rest = &rest[len..];
    }
    found
}

/// Takes a path or a group of paths from `rest`. Returns each path from the crate's root, with the name that it binds.
fn paths<'a>(rest: &mut &[&'a str], mut path: Vec<&'a str>) -> Vec<(Vec<&'a str>, &'a str)> {
    loop {
        let word = rest[0];
        *rest = &rest[1..];
        match word {
            "{" => {
                let mut all = Vec::new();
                while rest[0] != "}" {
                    all.extend(paths(rest, path.clone()));
                    *rest = rest.strip_prefix(&[","]).unwrap_or(rest);
                }
                *rest = &rest[1..];
                return all;
            }
            "crate" => path.clear(),
            "super" => path.truncate(path.len() - 1),
            "self" | "<" => {}
            _ => path.push(word),
        }
        match *rest {
            ["::", after @ ..] => *rest = after,
            ["as", name, after @ ..] => {
                *rest = after;
                return vec![(path, name)];
            }
            _ => return vec![(path, word)],
        }
    }
}

/// The paths that the code of `module` begins with `crate` or `super`.
fn imports<'a>(mut module: Vec<&'a str>, text: &'a str) -> Vec<Vec<&'a str>> {
    let tokens = tokens(text);
    // `outer` has the length of `module` before each open brace.
    let (mut rest, mut outer, mut found) = (&tokens[..], Vec::new(), Vec::new());
    loop {
        match rest {
            [] => return found,
            ["crate" | "super", "::", ..] => {
                found.extend(paths(&mut rest, module.clone()).into_iter().map(|it| it.0));
                continue;
            }
            ["mod", name, "{", ..] => {
                outer.push(module.len());
                module.push(name);
                rest = &rest[2..];
            }
            ["{", ..] => outer.push(module.len()),
            ["}", ..] => module.truncate(outer.pop().unwrap()),
            _ => {}
        }
        rest = &rest[1..];
    }
}

/// Checks the files of a crate, which are named relative to `src/`.
fn violations(files: &BTreeMap<&str, &str>, exceptions: &[Exception]) -> Vec<String> {
    let (mut layers, mut found) = (BTreeMap::new(), BTreeSet::new());
    for line in files["lib.rs"].lines() {
        let number =
            line.strip_prefix("// ").and_then(|it| it.split_once(". ")?.0.parse::<u32>().ok());
        let Some(number) = number else { continue };
        for name in line.split('`').skip(1).step_by(2) {
            assert!(layers.insert(name, number).is_none(), "{name} is listed twice");
        }
    }
    let (root, mut exports) = (tokens(files["lib.rs"]), BTreeMap::new());
    for at in (1..root.len()).filter(|at| root[at - 1] == "use") {
        exports.extend(
            paths(&mut &root[at..], Vec::new()).into_iter().map(|(path, name)| (name, path)),
        );
    }
    let (mut absent, mut stale) = (layers.clone(), exceptions.to_vec());
    for (&file, text) in files.iter().filter(|(file, _)| **file != "lib.rs") {
        let module: Vec<&str> =
            file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
        absent.remove(module[0]);
        let Some(own) = layers.get(module[0]) else {
            found.insert(format!("{} is in no layer", module[0]));
            continue;
        };
        for path in imports(module, text) {
            let first = path.first().copied().unwrap_or_default();
            let (is_allowed, path) = match exports.get(first) {
                // A re-export without a layer comes from another crate.
                Some(origin) => {
                    (layers.get(origin[0]).is_none_or(|it| it <= own), origin.join("::"))
                }
                None => (layers.get(first).is_some_and(|it| it <= own), path.join("::")),
            };
            let excuses = |it: &Exception| it.0 == file && it.1 == path;
            if !is_allowed {
                stale.retain(|it| !excuses(it));
                if !exceptions.iter().any(excuses) {
                    found.insert(format!("{file} imports {path}"));
                }
            }
        }
    }
    found.extend(absent.keys().map(|name| format!("{name} does not exist")));
    found.extend(
        stale.iter().map(|(file, path, _)| format!("{file} needs no exception for {path}")),
    );
    found.into_iter().collect()
}

/// The files under `dir`, named relative to it.
fn under<'a>(sources: &'a [(String, String)], dir: &str) -> BTreeMap<&'a str, &'a str> {
    sources.iter().filter_map(|(path, text)| Some((path.strip_prefix(dir)?, &**text))).collect()
}

#[test]
fn no_module_imports_from_a_higher_layer() {
    let sources = sources();
    for (dir, exceptions) in [("src/", EXCEPTIONS), ("server/redis/src/", &[])] {
        let found = violations(&under(&sources, dir), exceptions);
        assert!(found.is_empty(), "{dir}lib.rs lists the layers: {found:#?}");
    }
}

#[test]
fn redis_commands_do_not_know_about_clusters() {
    let names_cluster = |text: &str| {
        // A section of `INFO` and the command group `CLUSTER` have their names from Redis.
        let text = text.replace("Section::Cluster", "");
        let is_named = |word: &&str| {
            ["cluster", "Cluster", "slotcask_raft"].iter().any(|it| word.contains(it))
        };
        tokens(&text).iter().any(is_named)
    };
    for code in ["server.cluster.is_some()", "server.is_cluster()", "use slotcask_raft::store;"] {
        assert!(names_cluster(code), "{code}");
    }
    let sources = sources();
    let mut files = under(&sources, "server/redis/src/commands/");
    assert!(files.contains_key("dispatch.rs"));
    files.retain(|_, text| names_cluster(text));
    assert!(files.is_empty(), "move the code for clusters to backend/: {:?}", files.keys());
}

#[test]
fn the_check_catches_each_kind_of_violation() {
    let root = "// 1. `low`.\n// 2. `high`, `top`.\npub use {high::A as B, other::C};";
    let check = |third, low, exceptions| {
        let files = [
            ("lib.rs", root),
            ("high.rs", "use crate::{low, top};"),
            (third, ""),
            ("low/a.rs", low),
        ];
        violations(&files.into(), exceptions)
    };
    let excused = &[("low/a.rs", "high::A", "")];
    for low in [
        "use crate::high::A;",
        "use crate::{low::{self, X as Y},\n high::{A},\n};",
        "use crate::B;",
        "mod tests {} use super::super::high::A;",
        r#"fn f<'a>() { g('"', "\"//", $crate::high::A::<u8>()) }"#,
    ] {
        assert_eq!(check("top/mod.rs", low, &[]), ["low/a.rs imports high::A"], "{low}");
        assert!(check("top.rs", low, excused).is_empty(), "{low}");
    }
    let harmless = "/// [`crate::B`]\nuse crate::C; mod tests { use super::super::high; }";
    assert_eq!(check("top.rs", harmless, excused), ["low/a.rs needs no exception for high::A"]);
    assert_eq!(check("top.rs", "use crate::*;", &[]), ["low/a.rs imports *"]);
    assert_eq!(check("new.rs", "", &[]), ["new is in no layer", "top does not exist"]);
}
