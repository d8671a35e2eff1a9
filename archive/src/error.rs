//! Errors of an archive. Each text names the fault, and after a semicolon the remedy.

use crate::names::NodeId;
use crate::time::Time;
use std::path::PathBuf;

/// Result of an operation on an archive.
pub type Result<T> = std::result::Result<T, Error>;

/// An error of an archiver, a restore or another use of an archive.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The URL or an option cannot be used.
    #[error("{reason}; {advice}")]
    Options {
        /// The fault.
        reason: String,
        /// The remedy.
        advice: &'static str,
    },
    /// A request to the directory or the object store failed. It may succeed later.
    #[error("cannot {action} {url}: {reason}; {advice}")]
    Unavailable {
        /// The request.
        action: &'static str,
        /// The object or directory.
        url: String,
        /// The answer of the system or the service.
        reason: String,
        /// The remedy.
        advice: &'static str,
    },
    /// There is no archive, or its first base is not complete yet.
    #[error(
        "{url} has no archive with a complete base; check the URL, for S3 also AWS_ENDPOINT_URL, and the status of the server that writes to it"
    )]
    Empty {
        /// The archive.
        url: String,
    },
    /// An object that the archive once had is gone.
    #[error("{object} is missing; {}", advice(*.before))]
    Missing {
        /// URL of the object.
        object: String,
        /// The latest time that a restore reaches without the object.
        before: Option<Time>,
    },
    /// An object is damaged, or is not the one that the archiver wrote under this name.
    #[error("{object} is damaged or foreign ({reason}); {}", advice(*.before))]
    Damaged {
        /// URL of the object.
        object: String,
        /// The check that failed.
        reason: String,
        /// The latest time that a restore reaches without the object.
        before: Option<Time>,
    },
    /// A newer release wrote the object.
    #[error("{object} has a format of a newer release; use that release of slotcask")]
    NewerFormat {
        /// URL of the object.
        object: String,
    },
    /// The object is encrypted, and no key was given.
    #[error("{object} is encrypted; give the key of the archive")]
    KeyNeeded {
        /// URL of the object.
        object: String,
    },
    /// None of the keys fits.
    #[error("no given key fits {object}; give the key that was the first one when it was written")]
    WrongKey {
        /// URL of the object.
        object: String,
    },
    /// A key was given for a plain archive.
    #[error(
        "{object} is not encrypted; read it without a key, and give an encrypted archive a new URL"
    )]
    NotEncrypted {
        /// URL of the object.
        object: String,
    },
    /// The archive cannot restore this time.
    #[error("the archive cannot restore {at}; {}", nearest(*.before, *.after))]
    OutOfRange {
        /// The time of the request.
        at: Time,
        /// The nearest earlier time that it can restore.
        before: Option<Time>,
        /// The nearest later time that it can restore.
        after: Option<Time>,
    },
    /// The archive belongs to another store, or to another copy of this one.
    #[error(
        "{url} {reason}; after a lost disk, run `slotcask restore` first, and after a promotion, follow the new leader. Otherwise use another URL, or, if this store replaces that one, run `slotcask archive take-over {} {node:#}{}`",
        shell_word(.url),
        if *.is_encrypted { " --archive-key-file FILE" } else { "" }
    )]
    Taken {
        /// The archive.
        url: String,
        /// Why this store may not write to it.
        reason: String,
        /// The id that a take-over must name.
        node: NodeId,
        /// The take-over needs the key of the archive.
        is_encrypted: bool,
    },
    /// The directory of a restore, or the URL of a backup, is in use.
    #[error("{} is not empty, and is never overwritten; name a new one. If an interrupted run has left it, remove it", path.display())]
    NotEmpty {
        /// The directory or URL.
        path: PathBuf,
    },
    /// The store has dropped log that the archiver still needed. The archiver takes a new base.
    #[error(
        "the log that follows the end of the archive is gone; a new base follows, and the times until its end cannot be restored"
    )]
    LogGone,
    /// The store's log grew faster than a base could upload it. The archiver begins another base after a pause.
    #[error(
        "a base was given up, because the store could not keep the log that waited for it; raise the backlog, free some space, or use a faster connection"
    )]
    BaseTooSlow,
    /// The archive did not catch up in time.
    #[error("the archive lacks the latest writes, because {reason}")]
    Behind {
        /// The last error of the archiver, or its state.
        reason: String,
    },
    /// The caller has cancelled the operation.
    #[error("the operation was interrupted; run it again")]
    Interrupted,
    /// An error of a cluster's member.
    #[error("{reason}")]
    Cluster {
        /// The text of that error.
        reason: String,
    },
    /// An error of the archived or the restored store.
    #[error(transparent)]
    Store(#[from] slotcask_shard::Error),
}

fn advice(before: Option<Time>) -> String {
    let other = "`slotcask archive verify` checks all objects";
    match before {
        Some(time) => format!("put it back from a copy, or restore to {time} or earlier. {other}"),
        None => format!("put it back from a copy, or restore another time. {other}"),
    }
}

fn nearest(before: Option<Time>, after: Option<Time>) -> String {
    match (before, after) {
        (Some(before), Some(after)) => {
            format!("it has a gap there, and the nearest times are {before} and {after}")
        }
        (Some(before), None) => {
            format!("its newest time is {before}, which a restore takes by default")
        }
        (None, Some(after)) => format!("its oldest time is {after}"),
        (None, None) => "it has no complete base".to_owned(),
    }
}

impl Error {
    /// Returns whether only an operator can end the error.
    #[must_use]
    pub const fn is_refusal(&self) -> bool {
        self.is_about_keys()
            || matches!(self, Self::Options { .. } | Self::Taken { .. } | Self::NewerFormat { .. })
    }

    pub(crate) const fn is_about_keys(&self) -> bool {
        matches!(self, Self::KeyNeeded { .. } | Self::WrongKey { .. } | Self::NotEncrypted { .. })
    }

    /// Returns whether the service or the file system has refused a request for lack of a permission, or of a link's target.
    pub(crate) fn is_denial(&self) -> bool {
        const ANSWERS: [&str; 6] = [
            "accessdenied",
            "invalidaccesskeyid",
            "signaturedoesnotmatch",
            "403 forbidden",
            "permission denied",
            "is a broken link",
        ];
        let Self::Unavailable { reason, .. } = self else { return false };
        let reason = reason.to_ascii_lowercase();
        ANSWERS.iter().any(|answer| reason.contains(answer))
    }

    /// Returns whether one object is lost, while others may be whole.
    #[must_use]
    pub const fn is_loss(&self) -> bool {
        matches!(self, Self::Missing { .. } | Self::Damaged { .. })
    }

    /// Adds the latest time that does not need the lost object.
    pub(crate) fn after(mut self, time_ms: u64) -> Self {
        if let Self::Missing { before, .. } | Self::Damaged { before, .. } = &mut self {
            *before = Some(Time::from_ms(time_ms));
        }
        self
    }
}

impl From<slotcask_io::IoError> for Error {
    fn from(error: slotcask_io::IoError) -> Self {
        Self::Store(error.into())
    }
}

impl From<slotcask_io::NoMemory> for Error {
    fn from(error: slotcask_io::NoMemory) -> Self {
        Self::Store(error.into())
    }
}

/// Quotes the URL or path of an archive for a POSIX shell if necessary.
fn shell_word(url: &str) -> String {
    match url.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./:".contains(&byte)) {
        true => url.to_owned(),
        false => format!("'{}'", url.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_take_over_command_quotes_its_path() {
        for (url, word) in [("s3://a/b", "s3://a/b"), ("/Ann's db", r"'/Ann'\''s db'")] {
            let (url, reason, node) = (url.to_owned(), String::new(), NodeId([0; 16]));
            let text = Error::Taken { url, reason, node, is_encrypted: false }.to_string();
            assert!(text.contains(&format!("take-over {word} 0000")), "{text}");
        }
    }
}
