//! The file of `ACL LOAD` and `ACL SAVE`, in Redis's format: a line of `ACL LIST` for each user.

use crate::rules::user::{self, DEFAULT, Parsing, User};
use crate::rules::{TOO_MANY_USERS, USERS_MAX, rows};
use slotcask_io::saved;
use slotcask_net::{Error, settings};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Maximum bytes of the file.
const SIZE_MAX: usize = 1 << 20;
const TOO_LARGE: &str = "a file of users has at most 1 MiB";

/// Maximum length of a chain of symbolic links, as in Linux.
const LINKS_MAX: usize = 40;

/// Reads the file.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would wait for its writer.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    match settings::read(path, "--acl-file", SIZE_MAX, TOO_LARGE) {
        Ok(text) => Ok(text.to_vec()),
        Err(Error::Io(_, error)) => Err(error),
        Err(error) => Err(io::Error::other(error.help())),
    }
}

/// Follows symbolic links. The last one may name a missing file.
pub fn resolve(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..=LINKS_MAX {
        if !path.is_symlink() {
            return Ok(path);
        }
        path = path.with_file_name(fs::read_link(&path)?);
    }
    Err(io::Error::other("too many symbolic links"))
}

/// Replaces the file, and keeps symbolic links to it. Only its owner may read the new one.
pub fn write(path: &Path, text: &[u8]) -> io::Result<()> {
    if text.len() > SIZE_MAX {
        return Err(io::Error::other(TOO_LARGE));
    }
    let path = &resolve(path)?;
    let mut new = path.as_os_str().to_owned();
    new.push(format!(".{:x}.new", rows::random()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&new)?;
    let written = file.write_all(text).and_then(|()| file.sync_all());
    // The first error is the one to report.
    written.and_then(|()| fs::rename(&new, path)).inspect_err(|_| drop(fs::remove_file(&new)))?;
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    File::open(dir.unwrap_or_else(|| Path::new(".")))?.sync_all()
}

/// Renames the file, if it exists, to its name with the first free suffix `.1`, `.2` and so on.
pub fn set_aside(path: &Path) -> io::Result<()> {
    let named = |number: u64| {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".{number}"));
        PathBuf::from(name)
    };
    let free = (1..).map(named).find(|name| !name.exists());
    free.filter(|_| path.exists()).map_or(Ok(()), |free| fs::rename(path, free))
}

/// Parses the users of a file. `default` is always among them. An error quotes no rule, which might be a password.
pub fn parse(text: &[u8], parsing: Parsing) -> Result<BTreeMap<String, User>, String> {
    let mut users = parse_lines(text, parsing)?;
    users.entry(DEFAULT.to_owned()).or_insert_with(|| User::initial(0));
    Ok(users)
}

/// Returns whether a line of the file lets `default` in without a password.
pub fn opens_default(text: &[u8]) -> bool {
    parse_lines(text, Parsing::default())
        .is_ok_and(|users| users.get(DEFAULT).is_some_and(|it| it.is_on && it.takes_any_password))
}

fn parse_lines(text: &[u8], parsing: Parsing) -> Result<BTreeMap<String, User>, String> {
    let mut users = BTreeMap::new();
    let text = saved::decode(text);
    for (number, line) in saved::lines(&text).filter(|(_, line)| !saved::is_comment(line)) {
        let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        let refused = |reason: &str| format!("line {number}: {reason}");
        let name = match (words.next(), words.next()) {
            (Some(b"user"), Some(name)) => user::check_name(name).map_err(refused)?,
            _ => return Err(refused("a line begins with the word user and a name")),
        };
        let id = if name == DEFAULT { 0 } else { rows::random() };
        let user = User::new(name, id, parsing).with(words, parsing);
        let user = user.map_err(|mistake| refused(mistake.reason()))?;
        if users.insert(name.to_owned(), user).is_some() {
            return Err(refused(&format!("Duplicate user '{name}' found")));
        }
        if users.len() + usize::from(!users.contains_key(DEFAULT)) > USERS_MAX {
            return Err(refused(TOO_MANY_USERS));
        }
    }
    Ok(users)
}
