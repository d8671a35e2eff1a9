//! The errors for refused commands and logins.

use std::fmt;

/// Maximum bytes that are kept of a name.
const NAME_MAX: usize = 256;

/// The kind of a denial.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Auth,
    Command,
    Key,
    Channel,
}

/// Where a refused command stood.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    Alone,
    /// It was to be queued.
    Multi,
    /// It was allowed when it was queued.
    Exec,
    Script,
}

/// A refused command or login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denial {
    pub(crate) reason: Reason,
    pub(crate) place: Place,
    /// The command, key or channel.
    pub(crate) object: Vec<u8>,
    pub(crate) user: Vec<u8>,
}

impl Denial {
    pub(crate) fn new(reason: Reason, object: &[u8], user: &[u8]) -> Self {
        let kept = |name: &[u8]| name[..name.len().min(NAME_MAX)].to_vec();
        Self { reason, place: Place::Alone, object: kept(object), user: kept(user) }
    }

    /// The answer of `ACL DRYRUN`.
    pub(crate) fn in_detail(&self) -> String {
        let (user, object) =
            (String::from_utf8_lossy(&self.user), String::from_utf8_lossy(&self.object));
        match self.reason {
            Reason::Key => format!("User {user} has no permissions to access the '{object}' key"),
            Reason::Channel => {
                format!("User {user} has no permissions to access the '{object}' channel")
            }
            _ => format!("User {user} has no permissions to run the '{object}' command"),
        }
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self.place {
            Place::Script => "ERR ACL failure in script: ",
            Place::Exec => "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed for the following reason: ",
            Place::Alone | Place::Multi => "NOPERM ",
        })?;
        match (self.reason, self.place) {
            (Reason::Key, Place::Exec) => {
                out.write_str("no permission to touch the specified keys")
            }
            (Reason::Channel, Place::Exec) => {
                out.write_str("no permission to access one of the channels used as arguments")
            }
            (_, Place::Exec) => out.write_str("no permission to execute the command or subcommand"),
            (Reason::Key, _) => out.write_str("No permissions to access a key"),
            (Reason::Channel, _) => out.write_str("No permissions to access a channel"),
            _ => out.write_str(&self.in_detail()),
        }
    }
}
