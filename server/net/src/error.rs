//! Errors of addresses, files and secrets that an operator has given.

/// Reason why a socket, a file or a secret cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is wrong. The second text is the advice.
    #[error("{0}")]
    Invalid(String, String),
    /// Another process listens on the address. The second text is the advice.
    #[error("{0}")]
    AddressInUse(String, &'static str),
    /// The system has refused the file or socket of this name.
    #[error("{0}: {1}")]
    Io(String, std::io::Error),
}

impl Error {
    pub(crate) fn invalid(what: impl Into<String>, help: impl Into<String>) -> Self {
        Self::Invalid(what.into(), help.into())
    }

    /// Advice on the next step.
    pub fn help(&self) -> &str {
        match self {
            Self::Invalid(_, help) => help,
            Self::AddressInUse(_, help) => help,
            Self::Io(..) => "name a file that can be used here",
        }
    }
}
