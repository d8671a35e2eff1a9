//! A user, and the rules of `ACL SETUSER` that describe it.

use crate::error::denial::{Denial, Reason};
use crate::rules::call::{Call, Need};
use crate::rules::selector::Selector;
use sha2::{Digest, Sha256};
use std::fmt;
use subtle::{Choice, ConstantTimeEq};

/// The name of the user that clients have without a name.
pub const DEFAULT: &str = "default";

/// Maximum bytes of a name.
const NAME_MAX: usize = 256;
/// Maximum number of passwords of a user.
const PASSWORDS_MAX: usize = 16;
/// Maximum number of selectors in parentheses.
const SELECTORS_MAX: usize = 32;
/// Maximum number of the rules that describe a user, and of those in one command.
const RULES_MAX: usize = 2048;
/// Maximum bytes of these rules.
const SIZE_MAX: usize = 64 << 10;

const TOO_MANY: &str = "a user has at most 2048 rules, with 64 KiB in all";

/// The reason why a rule is refused.
pub type Fault = &'static str;

/// The SHA-256 of a password, as in Redis.
pub type Hash = [u8; 32];

/// How rules are read.
#[derive(Debug, Clone, Copy, Default)]
pub struct Parsing {
    /// `acl-pubsub-default`: new users and selectors may use all channels.
    pub has_all_channels: bool,
    /// The rules come from the store.
    pub is_stored: bool,
}

/// A user.
#[derive(Clone)]
pub struct User {
    pub name: String,
    /// Tells the user from an earlier one of the same name. That of `default` is 0.
    pub id: u64,
    pub is_on: bool,
    /// `nopass`: any password is right.
    pub takes_any_password: bool,
    /// Only reported: `RESTORE` checks every payload.
    skips_sanitizing: bool,
    passwords: Vec<Hash>,
    /// The user's own permissions, and then those in parentheses.
    pub selectors: Vec<Selector>,
}

impl fmt::Debug for User {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Returns whether a word has white space or a null byte.
pub fn has_spaces(word: &[u8]) -> bool {
    word.iter().any(|byte| matches!(byte, 0 | b' ' | b'\t'..=b'\r'))
}

/// Hashes a password.
pub fn hash(password: &[u8]) -> Hash {
    Sha256::digest(password).into()
}

/// Encodes bytes as hex digits.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

fn parse_hash(digits: &[u8]) -> Result<Hash, Fault> {
    let value = |digit: &u8| b"0123456789abcdef".iter().position(|it| it == digit);
    let byte = |pair: &[u8]| u8::try_from(value(&pair[0])? << 4 | value(pair.get(1)?)?).ok();
    let bytes = digits.chunks(2).map(byte).collect::<Option<Vec<u8>>>();
    bytes.and_then(|bytes| bytes.try_into().ok()).ok_or(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters",
    )
}

/// Checks the name of a user.
pub fn check_name(name: &[u8]) -> Result<&str, Fault> {
    if has_spaces(name) {
        return Err("Usernames can't contain spaces or null characters");
    }
    let is_valid =
        |name: &&str| (1..=NAME_MAX).contains(&name.len()) && !name.contains(char::is_control);
    let name = std::str::from_utf8(name).ok().filter(is_valid);
    name.ok_or("a user's name has 1 to 256 bytes of UTF-8, without control characters")
}

/// A rule for an error message, without passwords and hashes.
fn shown(rule: &[u8]) -> String {
    let end = rule.iter().position(|byte| b"><#!".contains(byte));
    let start = String::from_utf8_lossy(&rule[..end.map_or(rule.len(), |at| at + 1).min(128)]);
    if end.is_some() { format!("{start}(redacted)") } else { start.into_owned() }
}

/// A refused rule.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mistake {
    #[error("Error in ACL SETUSER modifier '{0}': {1}")]
    Rule(String, Fault),
    /// The selector that begins with this word has no end.
    #[error("{reason} starting at '{0}'.", reason = self.reason())]
    Unclosed(String),
    #[error("{TOO_MANY}")]
    TooMany,
}

impl Mistake {
    /// The reason, without any word of the rules.
    pub const fn reason(&self) -> Fault {
        match self {
            Self::Rule(_, fault) => fault,
            Self::Unclosed(_) => "Unmatched parenthesis in acl selector",
            Self::TooMany => TOO_MANY,
        }
    }
}

fn check_size<'a>(mut rules: impl Iterator<Item = &'a [u8]>) -> Result<(), Mistake> {
    let (mut count, mut size) = (0, 0);
    let fits = rules.all(|rule| {
        size += rule.len() + 1;
        count += if size <= SIZE_MAX { rule.split(|byte| *byte == b' ').count() } else { 0 };
        size <= SIZE_MAX && count <= RULES_MAX
    });
    if fits { Ok(()) } else { Err(Mistake::TooMany) }
}

impl User {
    /// A user that is off, and may do nothing.
    pub fn new(name: &str, id: u64, parsing: Parsing) -> Self {
        Self {
            name: name.to_owned(),
            id,
            is_on: false,
            takes_any_password: false,
            skips_sanitizing: false,
            passwords: Vec::new(),
            selectors: vec![Selector::new(parsing)],
        }
    }

    /// The user `default` before its first change.
    pub fn initial(id: u64) -> Self {
        let (rules, parsing) = ("on nopass ~* &* +@all".split(' '), Parsing::default());
        let user = Self::new(DEFAULT, id, parsing).with(rules.map(str::as_bytes), parsing);
        user.expect("the rules are valid")
    }

    /// Applies rules. A selector may be spread over several words.
    pub fn with<'a>(
        mut self,
        mut words: impl Iterator<Item = &'a [u8]> + Clone,
        parsing: Parsing,
    ) -> Result<Self, Mistake> {
        check_size(words.clone())?;
        while let Some(word) = words.next() {
            let mut rule = word.to_vec();
            while rule.starts_with(b"(") && !rule.ends_with(b")") {
                rule.push(b' ');
                rule.extend(words.next().ok_or_else(|| Mistake::Unclosed(shown(word)))?);
            }
            self.apply(&rule, parsing).map_err(|fault| Mistake::Rule(shown(&rule), fault))?;
        }
        check_size(self.describe().iter().map(Vec::as_slice))?;
        self.selectors.iter_mut().for_each(Selector::compile);
        Ok(self)
    }

    fn apply(&mut self, rule: &[u8], parsing: Parsing) -> Result<(), Fault> {
        match &rule.to_ascii_lowercase()[..] {
            b"" => {}
            b"on" => self.is_on = true,
            b"off" => self.is_on = false,
            b"skip-sanitize-payload" => self.skips_sanitizing = true,
            b"sanitize-payload" => self.skips_sanitizing = false,
            b"nopass" => (self.takes_any_password, self.passwords) = (true, Vec::new()),
            b"resetpass" => (self.takes_any_password, self.passwords) = (false, Vec::new()),
            b"reset" => *self = Self::new(&self.name, self.id, parsing),
            b"clearselectors" => self.selectors.truncate(1),
            [b'>', ..] => self.add_password(hash(&rule[1..]))?,
            [b'#', ..] => self.add_password(parse_hash(&rule[1..])?)?,
            [b'<', ..] => self.remove_password(hash(&rule[1..]))?,
            [b'!', ..] => self.remove_password(parse_hash(&rule[1..])?)?,
            [b'(', .., b')'] if self.selectors.len() > SELECTORS_MAX => {
                return Err("a user has at most 32 selectors");
            }
            [b'(', .., b')'] => {
                let mut selector = Selector::new(parsing);
                let words = rule[1..rule.len() - 1].split(u8::is_ascii_whitespace);
                words.filter(|it| !it.is_empty()).try_for_each(|it| selector.apply(it, parsing))?;
                self.selectors.push(selector);
            }
            _ => self.selectors[0].apply(rule, parsing)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: Hash) -> Result<(), Fault> {
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
        self.takes_any_password = false;
        (self.passwords.len() <= PASSWORDS_MAX)
            .then_some(())
            .ok_or("a user has at most 16 passwords")
    }

    fn remove_password(&mut self, hash: Hash) -> Result<(), Fault> {
        let at = self.passwords.iter().position(|known| *known == hash);
        let at = at.ok_or("The password you are trying to remove from the user does not exist")?;
        self.passwords.remove(at);
        Ok(())
    }

    /// Returns whether a user has this password. The time depends neither on the user nor on its passwords.
    pub fn has_password(user: Option<&Self>, given: &Hash) -> bool {
        let passwords = user.map_or(&[][..], |user| &user.passwords);
        let is_at = |at: usize| {
            Choice::from(u8::from(at < passwords.len()))
                & passwords.get(at).unwrap_or(&[0; 32]).ct_eq(given)
        };
        (0..PASSWORDS_MAX).fold(Choice::from(0), |found, at| found | is_at(at)).into()
    }

    /// Returns whether the user may make every call.
    pub fn is_unlimited(&self) -> bool {
        self.selectors.iter().any(|selector| selector.is_unlimited)
    }

    /// Checks a call. One selector must allow all of it.
    pub fn check(&self, call: &Call<'_>) -> Result<(), Box<Denial>> {
        let mut refusal = (Reason::Command, 0);
        for selector in &self.selectors {
            match selector.check(call) {
                Ok(()) => return Ok(()),
                Err(other) => refusal = refusal.max(other),
            }
        }
        let object = match call.needs.get(refusal.1).filter(|_| refusal.0 != Reason::Command) {
            Some(Need::Key(name, _) | Need::Channel(name) | Need::Channels(name)) => name,
            Some(Need::Prefix(prefix)) => &[prefix, &b"*"[..]].concat()[..],
            None => call.entry.name.as_bytes(),
        };
        Err(Box::new(Denial::new(refusal.0, object, self.name.as_bytes())))
    }

    /// The flags of `ACL GETUSER`.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_on { "on" } else { "off" }];
        flags.extend(self.takes_any_password.then_some("nopass"));
        flags.push(if self.skips_sanitizing {
            "skip-sanitize-payload"
        } else {
            "sanitize-payload"
        });
        flags
    }

    /// The hashes of the passwords, in hex digits.
    pub fn hashes(&self) -> impl ExactSizeIterator<Item = String> {
        self.passwords.iter().map(|hash| hex(hash))
    }

    /// Rules that give an equal user. Each selector in parentheses is one of them.
    pub fn describe(&self) -> Vec<Vec<u8>> {
        let mut rules: Vec<Vec<u8>> = self.flags().into_iter().map(Vec::from).collect();
        rules.extend(self.hashes().map(|hash| format!("#{hash}").into_bytes()));
        rules.extend(self.selectors[0].describe());
        let enclosed = |it: &Selector| [b"(", &it.describe().join(&b' ')[..], b")"].concat();
        rules.extend(self.selectors[1..].iter().map(enclosed));
        rules
    }

    /// The line of `ACL LIST`.
    pub fn line(&self) -> Vec<u8> {
        [b"user ", self.name.as_bytes(), b" ", &self.describe().join(&b' ')].concat()
    }
}
