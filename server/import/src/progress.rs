//! The interface to the user who waits for an import or export.

/// A step of an import or export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The source prepares or sends its dump.
    Download,
    /// The dump is verified.
    Check,
    /// Keys are written. From here on, a failure leaves a part of them in the target.
    Load,
    /// The writes that the source has had since its dump are replayed.
    CatchUp,
    /// The target has caught up, and new writes are replayed until the user asks to stop.
    Follow,
    /// The last writes are replayed, and times to live take effect.
    CutOver,
}

impl Stage {
    /// The words before the stage's count of bytes.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Download => "receiving",
            Self::Check => "verifying",
            Self::Load => "writing",
            Self::CatchUp => "catching up, behind by",
            Self::Follow => "following, behind by",
            Self::CutOver => "cutting over, behind by",
        }
    }
}

/// Receives progress, and tells when to stop.
pub trait Progress {
    /// A stage begins. `total` is its size in bytes, if it is known.
    fn begin(&mut self, stage: Stage, total: Option<u64>);

    /// `done` bytes of the stage are done. While following, it is the number of bytes that wait.
    fn advance(&mut self, done: u64);

    /// Reports a fact that does not end the work. The text may contain control characters from a server.
    fn notice(&mut self, text: &str);

    /// Returns whether the user has asked to stop. While following, this begins the cut-over.
    fn is_interrupted(&self) -> bool;

    /// Returns whether an import must fail for the warnings so far.
    fn objects(&self) -> bool {
        false
    }
}

/// Fails if the user objects to a warning.
pub fn heed(progress: &dyn Progress) -> Result<(), crate::ImportError> {
    if progress.objects() { Err(crate::ImportError::Warned) } else { Ok(()) }
}

/// Reports `done` bytes, and fails if the user has asked to stop.
pub fn step(progress: &mut dyn Progress, done: u64) -> Result<(), crate::Error> {
    progress.advance(done);
    if progress.is_interrupted() { Err(crate::Error::Interrupted) } else { Ok(()) }
}
