//! The subcommands of `CLIENT` for tracking.

use crate::client::Client;
use crate::client::login::Grant;
use crate::client::pushes::Key;
use crate::commands::options::{integer, is, text};
use crate::commands::{CommandError, Context, Done, refuse};
use crate::connection::tracking::{Mode, Scope};
use slotcask_resp::Arguments;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Maximum bytes of a client's prefixes.
const PREFIXES_MAX: usize = 1 << 20;

/// Estimated bytes of a prefix in addition to its text.
const PREFIX_REST: usize = 256;

/// The options of `CLIENT TRACKING`.
#[derive(Default)]
struct Options<'a> {
    receiver: Option<Arc<Client>>,
    prefixes: Vec<&'a [u8]>,
    is_broadcast: bool,
    opts_in: bool,
    opts_out: bool,
    ignores_own: bool,
}

impl<'a> Options<'a> {
    fn parse(context: &Context<'_>, arguments: Arguments<'a>) -> Result<Self, CommandError> {
        let (mut options, mut words) = (Self::default(), arguments.from(3));
        while let Some(word) = words.next() {
            match &*word.to_ascii_uppercase() {
                b"BCAST" => options.is_broadcast = true,
                b"OPTIN" => options.opts_in = true,
                b"OPTOUT" => options.opts_out = true,
                b"NOLOOP" => options.ignores_own = true,
                b"PREFIX" => options.prefixes.push(words.next().ok_or(CommandError::Syntax)?),
                b"REDIRECT" => {
                    let id = words.next().ok_or(CommandError::Syntax)?;
                    if options.receiver.is_some() {
                        return refuse("A client can only redirect to a single other client");
                    }
                    options.receiver = context.server.clients.find(integer(id)?.cast_unsigned());
                    if options.receiver.is_none() {
                        return refuse("The client ID you want redirect to does not exist");
                    }
                }
                _ => return Err(CommandError::Syntax),
            }
        }
        Ok(options)
    }

    /// Checks the options against each other, and against the current scope.
    fn scope(&self, current: Option<Scope>) -> Result<Scope, CommandError> {
        const AGAIN: &str = "before disabling tracking for this client, and then re-enabling it with a different mode.";
        if !self.is_broadcast && !self.prefixes.is_empty() {
            return refuse("PREFIX option requires BCAST mode to be enabled");
        }
        if current.is_some_and(|current| (current == Scope::Prefixes) != self.is_broadcast) {
            return refuse(&format!("You can't switch BCAST mode on/off {AGAIN}"));
        }
        match (self.is_broadcast, self.opts_in, self.opts_out, current) {
            (true, false, false, _) => Ok(Scope::Prefixes),
            (true, ..) => refuse("OPTIN and OPTOUT are not compatible with BCAST"),
            (_, true, true, _) => refuse("You can't specify both OPTIN mode and OPTOUT mode"),
            (_, true, _, Some(Scope::OptOut)) | (_, _, true, Some(Scope::OptIn)) => {
                refuse(&format!("You can't switch OPTIN/OPTOUT mode {AGAIN}"))
            }
            (_, true, ..) => Ok(Scope::OptIn),
            (_, _, true, _) => Ok(Scope::OptOut),
            _ => Ok(Scope::Reads),
        }
    }
}

/// `CLIENT TRACKING ON | OFF [REDIRECT id] [BCAST] [PREFIX prefix ..] [OPTIN] [OPTOUT] [NOLOOP]`.
pub fn tracking(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let mut options = Options::parse(context, arguments)?;
    if is(arguments.get(2), "OFF") {
        context.session.tracking = None;
        context.client.end_grants(|grant| grant == Grant::Tracking);
        context.replies.ok();
        return Ok(());
    }
    if !is(arguments.get(2), "ON") {
        return Err(CommandError::Syntax);
    }
    let (current, none) = (context.session.tracking.as_ref(), BTreeSet::new());
    let scope = options.scope(current.map(|mode| mode.scope))?;
    let known = current.map_or(&none, |mode| &mode.prefixes);
    let is_for_all_keys = options.is_broadcast && options.prefixes.is_empty();
    if context.view.is_in_transaction() {
        // The transaction may be running a second time.
        options.prefixes.retain(|prefix| !known.contains(*prefix));
    }
    let mut prefixes = check_prefixes(known, &options.prefixes)?;
    prefixes.extend(is_for_all_keys.then(Key::default));
    prefixes.iter().for_each(|prefix| context.client.grant(Grant::Tracking, prefix));
    let new = || Box::new(Mode::new(context.server, context.client));
    let mode = context.session.tracking.get_or_insert_with(new);
    mode.configure(scope, options.receiver, options.ignores_own, prefixes);
    context.replies.ok();
    Ok(())
}

/// Returns the new prefixes, unless one begins with another or they are too many.
fn check_prefixes(known: &BTreeSet<Key>, given: &[&[u8]]) -> Result<Vec<Key>, CommandError> {
    let all = known.iter().map(|prefix| &**prefix).chain(given.iter().copied());
    if all.map(|prefix| PREFIX_REST + prefix.len()).sum::<usize>() > PREFIXES_MAX {
        return refuse(
            "the prefixes of a client have at most 1 MiB, with 256 bytes extra for each; use fewer and shorter ones",
        );
    }
    let overlap = |prefix: &[u8], kind: &str, other: &[u8]| {
        let (prefix, other) = (text(prefix), text(other));
        refuse(&format!(
            "Prefix '{prefix}' overlaps with {kind} prefix '{other}'. Prefixes for a single client must not overlap."
        ))
    };
    let mut new = BTreeSet::new();
    for prefix in given {
        if let Some(other) = overlapping(known, prefix) {
            return overlap(prefix, "an existing", other);
        }
        if let Some(earlier) = overlapping(&new, prefix) {
            return overlap(earlier, "another provided", prefix);
        }
        new.insert(Key::from(*prefix));
    }
    Ok(new.into_iter().collect())
}

/// Finds a member that begins with `prefix`, or with which `prefix` begins. Only the empty member may overlap others.
fn overlapping<'a>(set: &'a BTreeSet<Key>, prefix: &[u8]) -> Option<&'a Key> {
    let before = set.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(prefix))).next_back();
    let after = set.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded)).next();
    let mut candidates = [set.first(), before, after].into_iter().flatten();
    candidates.find(|other| prefix.starts_with(other) || other.starts_with(prefix))
}

/// `CLIENT CACHING YES | NO`.
pub fn caching(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let Some(mode) = &mut context.session.tracking else {
        return refuse(
            "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        );
    };
    let (word, scope, name) = match arguments.get(2) {
        word if is(word, "YES") => ("YES", Scope::OptIn, "OPTIN"),
        word if is(word, "NO") => ("NO", Scope::OptOut, "OPTOUT"),
        _ => return Err(CommandError::Syntax),
    };
    if mode.scope != scope {
        return refuse(&format!(
            "CLIENT CACHING {word} is only valid when tracking is enabled in {name} mode."
        ));
    }
    mode.is_exception = true;
    context.replies.ok();
    Ok(())
}

/// `CLIENT GETREDIR`.
pub fn redirect(context: &mut Context<'_>) {
    context.replies.integer(context.client.pushes.redirect.load(Ordering::Relaxed));
}

/// `CLIENT TRACKINGINFO`.
pub fn info(context: &mut Context<'_>) {
    let (mode, pushes) = (context.session.tracking.as_deref(), &context.client.pushes);
    let has = |scope| mode.is_some_and(|mode| mode.scope == scope);
    let is_exception = mode.is_some_and(|mode| mode.is_exception);
    let flags = [
        (true, if mode.is_some() { "on" } else { "off" }),
        (has(Scope::Prefixes), "bcast"),
        (has(Scope::OptIn), "optin"),
        (has(Scope::OptIn) && is_exception, "caching-yes"),
        (has(Scope::OptOut), "optout"),
        (has(Scope::OptOut) && is_exception, "caching-no"),
        (mode.is_some_and(|mode| mode.ignores_own), "noloop"),
        (mode.is_some() && pushes.is_broken.load(Ordering::Relaxed), "broken_redirect"),
    ];
    let flags = flags.iter().filter(|(is_set, _)| *is_set);
    let replies = &mut *context.replies;
    replies.map(3);
    replies.field("flags").set(flags.clone().count());
    flags.for_each(|(_, flag)| replies.bulk(flag.as_bytes()));
    replies.field("redirect").integer(pushes.redirect.load(Ordering::Relaxed));
    replies.field("prefixes").array(mode.map_or(0, |mode| mode.prefixes.len()));
    mode.iter().flat_map(|mode| &mode.prefixes).for_each(|prefix| replies.bulk(prefix));
}
