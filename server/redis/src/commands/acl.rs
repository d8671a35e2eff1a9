//! `ACL`: shows and changes the users.

use crate::acl::{Users, initial};
use crate::backend;
use crate::commands::command::{Command, Flags, Special};
use crate::commands::options::{integer, is, text};
use crate::commands::queue::Queue;
use crate::commands::subcommands::{self, Subcommand, subcommands};
use crate::commands::{CommandError, Context, Done, config, find, gate, refusal, refuse};
use crate::lanes::may_block;
use crate::rules::call::Call;
use crate::rules::names::CATEGORIES;
use crate::rules::rows::{self, Change};
use crate::rules::selector::Selector;
use crate::rules::user::{self, DEFAULT, User};
use crate::rules::{TOO_MANY_USERS, USERS_MAX, file, names};
use slotcask_io::{Entropy, OsEntropy};
use slotcask_resp::{Arguments, Replies};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Subcommands of `ACL`.
pub const SUBCOMMANDS: &[Subcommand] = subcommands! {
    "CAT" -2 "CAT [<category>]", "All categories, or the commands of one.";
    "DELUSER" -3 "DELUSER <username> [<username> ...]", "Deletes users, and closes their connections.";
    "DRYRUN" -4 "DRYRUN <username> <command> [<arg> ...]", "Whether the user may run the command. It does not run.";
    "GENPASS" -2 "GENPASS [<bits>]", "A random password in hex digits, of 256 bits by default.";
    "GETUSER" 3 "GETUSER <username>", "The flags, password hashes and permissions of a user.";
    "LIST" 2 "LIST", "The rules of all users.";
    "LOAD" 2 "LOAD", "Replaces all users by those in the file of --acl-file.";
    "LOG" -2 "LOG [<count> | RESET]", "The last refused commands and logins on this server, 10 by default.";
    "SAVE" 2 "SAVE", "Writes all users to the file of --acl-file. The store keeps them without it.";
    "SETUSER" -3 "SETUSER <username> [<rule> ...]", "Creates or changes a user.";
    "USERS" 2 "USERS", "The names of all users.";
    "WHOAMI" 2 "WHOAMI", "The user of this connection.";
};

/// Maximum bytes of a change. A member can forward any command of this size.
const SIZE_MAX: usize = 1 << 20;

/// Returns whether a call changes the users.
pub fn is_change(command: &Command, arguments: Arguments<'_>) -> bool {
    match command.special {
        Special::Acl => {
            ["SETUSER", "DELUSER", "LOAD"].iter().any(|word| is(arguments.get(1), word))
        }
        Special::Config => config::sets_password(arguments),
        _ => false,
    }
}

/// `ACL` and one of its subcommands.
pub fn acl(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (server, users) = (context.server, &context.server.clients.users);
    if backend::users::is_forwarded(context) && is(arguments.get(1), "LOAD") && arguments.len() > 2
    {
        let load = if is(arguments.get(3), "NX") { load_initial } else { load };
        return change(context, |_| load(users, arguments.get(2)));
    }
    context.session.asked.has_caught_up = false;
    let Some(word) = subcommands::find(context.replies, "ACL", SUBCOMMANDS, arguments)? else {
        return Ok(());
    };
    server.refresh_users();
    let (replies, first) = (&mut *context.replies, arguments.from(2).next());
    match word {
        "CAT" | "GENPASS" | "LOG" if arguments.len() > 3 => {
            return Err(subcommands::too_many("ACL", arguments));
        }
        "SETUSER" | "DELUSER" if arguments.from(0).map(<[u8]>::len).sum::<usize>() > SIZE_MAX => {
            return refuse("a command that changes users has at most 1 MiB");
        }
        "SETUSER" => change(context, |_| set(users, arguments))?,
        "DELUSER" => change(context, |count| delete(users, arguments, count))?,
        "LOAD" => {
            let text = read_file(users)?;
            change(context, |_| load(users, &text))?;
        }
        "SAVE" => save(users).map(|()| replies.ok())?,
        "CAT" => categories(replies, first)?,
        "DRYRUN" => dry_run(replies, users, arguments)?,
        "GENPASS" => replies.bulk(password(first)?.as_bytes()),
        "GETUSER" => match users.find(arguments.get(2)) {
            Some(user) => describe(replies, &users.shown(&user)),
            None => replies.null(),
        },
        "LIST" => replies.bulks(users.all().iter().map(|user| users.shown(user).line())),
        "USERS" => replies.bulks(users.all().iter().map(|user| &user.name)),
        "LOG" if first.is_some_and(|word| is(word, "RESET")) => {
            users.log.clear();
            replies.ok();
        }
        "LOG" => users.log.write(first.map_or(Ok(10), integer)?.max(0) as usize, replies),
        _ => replies.bulk(context.client.user_name().as_bytes()),
    }
    Ok(())
}

/// `ACL GETUSER`.
fn describe(replies: &mut Replies, user: &User) {
    let permissions = |replies: &mut Replies, selector: &Selector| {
        let rules = [selector.commands(), selector.keys(), selector.channels()];
        for (name, rules) in ["commands", "keys", "channels"].into_iter().zip(rules) {
            replies.field(name).bulk(&rules.join(&b' '));
        }
    };
    replies.map(6);
    replies.field("flags").set(user.flags().len());
    user.flags().iter().for_each(|flag| replies.bulk(flag.as_bytes()));
    replies.field("passwords").bulks(user.hashes());
    permissions(replies, &user.selectors[0]);
    replies.field("selectors").array(user.selectors.len() - 1);
    for selector in &user.selectors[1..] {
        replies.map(3);
        permissions(replies, selector);
    }
}

/// `ACL CAT [category]`.
fn categories(replies: &mut Replies, name: Option<&[u8]>) -> Done {
    let Some(name) = name else {
        replies.bulks(CATEGORIES.iter());
        return Ok(());
    };
    let unknown = || refusal(format_args!("Unknown category '{}'", text(name)));
    let bit = names::category(name).ok_or_else(unknown)?;
    let members =
        names::entries().iter().filter(|entry| entry.is_served && entry.categories & bit != 0);
    replies.bulks(members.map(|entry| &entry.name).collect::<Vec<_>>().into_iter());
    Ok(())
}

/// `ACL DRYRUN user command argument ..`.
fn dry_run(replies: &mut Replies, users: &Users, arguments: Arguments<'_>) -> Done {
    let missing = |kind, name| refusal(format_args!("{kind} '{}' not found", text(name)));
    let (name, words) = (arguments.get(2), arguments.skip(3));
    let user = users.find(name).ok_or_else(|| missing("User", name))?;
    let command = find(words.get(0)).ok_or_else(|| missing("Command", words.get(0)))?;
    if !command.takes(words.len()) {
        return Err(CommandError::ArgumentCount { command: command.name.to_owned() });
    }
    gate::check_subcommand(command, words)?;
    match user.check(&Call::new(command, words)) {
        Err(denial) if !command.flags.contains(Flags::NO_AUTH) => {
            replies.bulk(denial.in_detail().as_bytes());
        }
        _ => replies.ok(),
    }
    Ok(())
}

/// `ACL GENPASS [bits]`.
fn password(bits: Option<&[u8]>) -> Result<String, CommandError> {
    let bits @ 1..=4096 = bits.map_or(Ok(256), integer)? else {
        return refuse(
            "ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
        );
    };
    let mut bytes = vec![0; (bits as usize).div_ceil(8)];
    OsEntropy.fill(&mut bytes);
    let mut digits = user::hex(&bytes);
    digits.truncate((bits as usize).div_ceil(4));
    Ok(digits)
}

/// Writes the change that `plan` derives from the current users. The answer is `OK`, or the count that `plan` sets.
fn change(
    context: &mut Context<'_>,
    plan: impl FnOnce(&mut Option<u64>) -> Result<Change, CommandError>,
) -> Done {
    let mut count = None;
    backend::users::write(context, || plan(&mut count))?;
    match count {
        Some(count) => context.replies.count(count),
        None => context.replies.ok(),
    }
    Ok(())
}

/// `ACL SETUSER name rule ..`.
fn set(users: &Users, arguments: Arguments<'_>) -> Result<Change, CommandError> {
    let (name, parsing) = (user::check_name(arguments.get(2)).map_err(refusal)?, users.parsing());
    let old = match users.find(name.as_bytes()) {
        Some(old) => User::clone(&old),
        None if users.all().len() >= USERS_MAX => return Err(refusal(TOO_MANY_USERS)),
        None => User::new(name, rows::random(), parsing),
    };
    let new = old.with(arguments.from(3), parsing).map_err(refusal)?;
    let opens = new.takes_any_password && arguments.from(3).any(|rule| is(rule, "nopass"));
    if name == DEFAULT && opens && users.has_secret() {
        return refuse(
            "the server's secret stays a password of the user 'default', so nopass cannot apply; resetpass removes its other passwords",
        );
    }
    let mut change = Change::default();
    change.put(&new);
    Ok(change)
}

/// `CONFIG SET requirepass password`: runs as `ACL SETUSER default resetpass >password`, or `nopass` if it is empty.
pub fn set_password(context: &mut Context<'_>, password: &[u8]) -> Done {
    let rule = if password.is_empty() {
        "nopass".to_owned()
    } else {
        format!("#{}", user::hex(&user::hash(password)))
    };
    let line = format!("ACL SETUSER default resetpass {rule}");
    let places = [(0, 3), (4, 11), (12, 19), (20, 29), (30, line.len())];
    let (arguments, server) = (Arguments::new(line.as_bytes(), &places), context.server);
    // The permission to change settings must not be enough to become `default`.
    gate::admit(context.client, find(b"acl"), arguments)?;
    let users = &server.clients.users;
    if users.has_secret() {
        return refuse(
            "CONFIG SET failed (possibly related to argument 'requirepass') - the server's secret would stay a password: change --secret-file instead",
        );
    }
    if !may_block() {
        return Err(slotcask::Error::WouldBlock.into());
    }
    change(context, |_| match password.is_empty() && users.is_default_open() {
        true => Ok(Change::default()),
        false => set(users, arguments),
    })
}

/// `ACL DELUSER name ..`.
fn delete(
    users: &Users,
    arguments: Arguments<'_>,
    count: &mut Option<u64>,
) -> Result<Change, CommandError> {
    let found = arguments.from(2).filter_map(|name| users.find(name));
    let names: BTreeSet<String> = found.map(|user| user.name.clone()).collect();
    if names.contains(DEFAULT) {
        return refuse("The 'default' user cannot be removed");
    }
    let mut change = Change::default();
    names.iter().for_each(|name| change.delete(name));
    *count = Some(names.len() as u64);
    Ok(change)
}

/// Returns the form in which a member forwards a valid `ACL LOAD`: with the text of its file.
pub fn with_file(users: &Users, arguments: Arguments<'_>) -> Option<Queue> {
    let text = (arguments.len() == 2).then(|| read_file(users).ok())??;
    let (bytes, mut queue) = ([b"ACLLOAD", &text[..]].concat(), Queue::default());
    queue.push(Arguments::new(&bytes, &[(0, 3), (3, 7), (7, bytes.len())]));
    Some(queue)
}

/// Reads the file for `ACL LOAD`.
fn read_file(users: &Users) -> Result<Vec<u8>, CommandError> {
    let Some(path) = &users.options.file else {
        return refuse(
            "This Redis instance is not configured to use an ACL file. The store keeps the users; to load them from a file, give --acl-file",
        );
    };
    file::read(path).map_err(|error| refusal(format_args!("{}: {error}", path.display())))
}

/// `ACL LOAD`. An unchanged user keeps its id, and so its connections.
fn load(users: &Users, text: &[u8]) -> Result<Change, CommandError> {
    let mut loaded = file::parse(text, users.parsing());
    for new in loaded.iter_mut().flat_map(BTreeMap::values_mut) {
        if let Some(old) = users.find(new.name.as_bytes()).filter(|old| old.line() == new.line()) {
            new.id = old.id;
        }
    }
    replace(users, loaded)
}

/// As [`load`], for the file at a server's start. Changes nothing if the store has users.
pub fn load_initial(users: &Users, text: &[u8]) -> Result<Change, CommandError> {
    if users.are_stored() { Ok(Change::default()) } else { replace(users, initial::parse(text)) }
}

fn replace(
    users: &Users,
    loaded: Result<BTreeMap<String, User>, String>,
) -> Result<Change, CommandError> {
    let loaded =
        loaded.map_err(|why| refusal(format_args!("--acl-file, {why}. No user has changed")))?;
    let mut change = Change::default();
    let gone = users.all().into_iter().filter(|user| !loaded.contains_key(&user.name));
    gone.for_each(|user| change.delete(&user.name));
    loaded.values().for_each(|user| change.put(user));
    Ok(change)
}

/// `ACL SAVE`. Without a file there is nothing to do, because each change is durable.
fn save(users: &Users) -> Done {
    let Some(path) = &users.options.file else { return Ok(()) };
    let text = users.text();
    if path.exists() {
        protect_old(users, path, &text)?;
    }
    file::write(path, &text).map_err(|error| refusal(format_args!("{}: {error}", path.display())))
}

/// Copies the file before `text` replaces it, if it may have users that the store lacks.
fn protect_old(users: &Users, path: &Path, text: &[u8]) -> Done {
    let failed = |error: std::io::Error| refusal(format_args!("{}: {error}", path.display()));
    let old_text = file::read(path).map_err(failed)?;
    let old = initial::parse(&old_text);
    if !users.are_stored() && !old.as_ref().is_ok_and(|old| users.lines(old.values()) == text) {
        return refuse(
            "the store has no users, and those of --acl-file would be lost: run ACL LOAD, or remove the file",
        );
    }
    if !old.is_ok_and(|old| old.keys().all(|name| users.find(name.as_bytes()).is_some())) {
        let mut copy = file::resolve(path).map_err(failed)?.into_os_string();
        copy.push(".old");
        file::set_aside(Path::new(&copy)).map_err(failed)?;
        file::write(Path::new(&copy), &old_text).map_err(failed)?;
        tracing::warn!(?copy, "ACL SAVE drops lines of --acl-file, and has kept a copy");
    }
    Ok(())
}
