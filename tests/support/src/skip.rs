//! Tests that this machine cannot run.

/// Reports that the check `name` does not run.
///
/// # Panics
/// If `SLOTCASK_ALLOW_SKIP` is set, as in CI, and its comma-separated list lacks `name`.
#[track_caller]
pub fn skip(name: &str, reason: &str) {
    if let Ok(allowed) = std::env::var("SLOTCASK_ALLOW_SKIP") {
        assert!(
            allowed.split(',').any(|allowed| allowed == name),
            "the check {name} cannot run: {reason}. To go on without it, add {name} to SLOTCASK_ALLOW_SKIP"
        );
    }
    eprintln!("SKIPPED {name}: {reason}");
}
