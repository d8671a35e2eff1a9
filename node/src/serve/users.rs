//! The options for users of Redis clients, and the rotation of the secret.

use crate::errors::Failure;
use crate::secrets;
use crate::serve::args::ServeArgs;
use parking_lot::Mutex;
use slotcask::SecretError;
use slotcask_net::Secret;
use slotcask_net::settings::{SecretLines, read_private};
use slotcask_redis::{UserOptions, Users};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;

/// Interval of checks whether the files of the secrets have changed.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Options for users.
#[derive(Debug, Clone, clap::Args)]
pub struct UserArgs {
    /// File with a second secret that clients and followers may send, during a rotation. It may be missing
    #[arg(long, env = "SLOTCASK_OTHER_SECRET_FILE", value_name = "FILE")]
    pub other_secret_file: Option<PathBuf>,
    /// File with the users of a store that has none yet. ACL LOAD reads it again, and ACL SAVE writes it
    #[arg(long, env = "SLOTCASK_ACL_FILE", value_name = "FILE")]
    pub acl_file: Option<PathBuf>,
    /// Give the user `default` all permissions, and only the secret as its password, whatever the store says
    #[arg(long, env = "SLOTCASK_ACL_RECOVER")]
    pub acl_recover: bool,
    /// Make the clients of --sentinel log in as users
    #[arg(long, env = "SLOTCASK_SENTINEL_AUTH")]
    pub sentinel_auth: bool,
    /// The server runs inside a verb that has opened the directory, so the users do not limit `default`.
    #[arg(skip)]
    pub is_internal: bool,
}

/// The secrets of the process, once it serves.
static SECRETS: Mutex<Option<Secrets>> = Mutex::new(None);

struct Secrets {
    current: Arc<Secret>,
    other: Option<Arc<Secret>>,
    /// The keys that were derived from them. The leader and the follower of every role share this object.
    shared: Option<slotcask::Secret>,
}

impl Secrets {
    /// Derives the keys for replication.
    fn share(&mut self) -> Result<slotcask::Secret, SecretError> {
        let derive = |secret: &Arc<Secret>| secrets::derive(secret.spellings());
        let (current, other) =
            (derive(&self.current)?, self.other.as_ref().map(derive).transpose()?);
        let shared = self.shared.get_or_insert_with(|| current.clone());
        shared.rotate(&current, other.as_ref());
        Ok(shared.clone())
    }
}

/// Returns the secret for replication. In a server, it follows the files. Otherwise it is `secret`.
pub fn for_replication(secret: &Secret) -> Result<slotcask::Secret, SecretError> {
    match &mut *SECRETS.lock() {
        Some(secrets) => secrets.shared.clone().map_or_else(|| secrets.share(), Ok),
        None => secrets::derive(secret.spellings()),
    }
}

/// Creates the users of the process, and begins to follow the files of the secrets.
///
/// # Errors
/// If the second secret or the file of users cannot be used.
pub fn start(
    args: &ServeArgs,
    secret: Option<&Arc<Secret>>,
    runtime: &Runtime,
) -> Result<Arc<Users>, Failure> {
    let UserArgs { other_secret_file, acl_file, acl_recover, is_internal, .. } = args.users.clone();
    if acl_recover {
        tracing::warn!(
            "--acl-recover: the user default may do everything on this server; repair the users, and start without the option"
        );
    }
    if secret.is_none() {
        crate::variables::warn_of_empty(
            &[slotcask_net::secret::VARIABLE, "SLOTCASK_SECRET_FILE"],
            "secret",
        );
        if acl_file.is_none() {
            crate::variables::warn_of_empty(&["SLOTCASK_ACL_FILE"], "file of users");
        }
    }
    let are_expected = has_users(&args.dir);
    let options =
        UserOptions { file: acl_file, recovers: acl_recover || is_internal, are_expected };
    let has_clients = args.has_redis_port() || args.users.sentinel_auth;
    let users = Users::new(secret.cloned(), options).with_file(has_clients);
    let users = Arc::new(users.map_err(|error| {
        let help = "correct the file: without its users, every client could do everything";
        Failure::usage(format!("--acl-file cannot be used: {error}"), help)
    })?);
    let Some(secret) = secret else {
        let help = "give the secret with --secret-file FILE";
        let alone = |_| Err(Failure::usage("--other-secret-file needs a first secret", help));
        return other_secret_file.map_or(Ok(users), alone);
    };
    if !is_internal {
        secret.warn_of_doubt();
    }
    // A pipe cannot be read again.
    let current = args.secret_file.clone().filter(|path| path.is_file());
    let files = Files { current, other: other_secret_file };
    // The file may have changed since the process has read it.
    let is_current =
        |path| std::fs::read(path).is_ok_and(|text| text.trim_ascii_end() == secret.bytes());
    let stamps = files.stamps();
    let loaded = files.current.as_ref().is_none_or(is_current).then_some(stamps);
    let other = files.other()?;
    users.set_secrets(Arc::clone(secret), other.clone());
    *SECRETS.lock() = Some(Secrets { current: Arc::clone(secret), other, shared: None });
    if files.current.is_some() || files.other.is_some() {
        runtime.spawn(Arc::new(files).follow(Arc::clone(&users), loaded));
    }
    Ok(users)
}

/// Returns whether the store in `dir`, or a store of the member in it, has users.
fn has_users(dir: &Path) -> bool {
    let of_member = std::fs::read_dir(dir.join("data")).into_iter().flatten().flatten();
    let mut dirs = of_member.map(|entry| entry.path()).chain([dir.to_owned()]);
    dirs.any(|dir| Users::are_in(&crate::opening::environment(), &dir))
}

/// The files of the secrets.
struct Files {
    current: Option<PathBuf>,
    other: Option<PathBuf>,
}

/// Inode, size and time of the last change of each file.
type Stamps = [Option<(u64, u64, i64, i64)>; 2];

impl Files {
    fn stamps(&self) -> Stamps {
        [&self.current, &self.other].map(|path| {
            let file = std::fs::metadata(path.as_ref()?).ok()?;
            Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
        })
    }

    /// Reads the second secret. A missing or blank file has none.
    fn other(&self) -> Result<Option<Arc<Secret>>, Failure> {
        let has_text = |path: &&PathBuf| std::fs::metadata(path).is_ok_and(|file| file.len() > 0);
        let Some(path) = self.other.as_ref().filter(has_text) else { return Ok(None) };
        let name = path.display().to_string();
        let secret = read_private(path, &name, |file| {
            let is_blank = SecretLines::parse(file).secrets.is_empty();
            (!is_blank).then(|| Secret::parse(file, &name)).transpose()
        })?;
        Ok(secret.inspect(Secret::warn_of_doubt).map(Arc::new))
    }

    /// Reads the files whenever they have changed, and have then stayed the same for one interval.
    async fn follow(self: Arc<Self>, users: Arc<Users>, mut loaded: Option<Stamps>) {
        let mut seen = None;
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let (files, users) = (Arc::clone(&self), Arc::clone(&users));
            let look = move || {
                let stamps = Some(files.stamps());
                if stamps != seen || stamps == loaded {
                    return (loaded, stamps);
                }
                if let Err(failure) = files.reload(&users) {
                    let what = failure.what;
                    tracing::error!(
                        "the secret was not read again: {what}; the old one stays in use"
                    );
                }
                (stamps, stamps)
            };
            let Ok(next) = tokio::task::spawn_blocking(look).await else { return };
            (loaded, seen) = next;
        }
    }

    fn reload(&self, users: &Users) -> Result<(), Failure> {
        let read = self.current.as_deref().map(|path| Secret::find(Some(path))).transpose()?;
        let other = self.other()?;
        let Some(old) = &mut *SECRETS.lock() else { return Ok(()) };
        let current = read.flatten().map_or_else(|| Arc::clone(&old.current), Arc::new);
        let others = [&other, &old.other].map(|it| it.as_deref().map(Secret::bytes));
        if current.bytes() == old.current.bytes() && others[0] == others[1] {
            return Ok(());
        }
        let mut new = Secrets { current, other, shared: old.shared.clone() };
        if new.shared.is_some() {
            new.share().map_err(|error| Failure::usage(error.to_string(), ""))?;
        }
        new.current.warn_of_doubt();
        users.set_secrets(Arc::clone(&new.current), new.other.clone());
        tracing::info!(has_other = new.other.is_some(), "the secret was read again");
        *old = new;
        Ok(())
    }
}
