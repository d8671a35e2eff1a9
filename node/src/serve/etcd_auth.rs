//! Options of `serve` for etcd's users.

use crate::errors::Failure;
use crate::text::parse_duration;
use slotcask_etcd::AuthOptions;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Bytes of a password file that are read. They exceed the longest password.
const FILE_LEN_MAX: u64 = 4096;

/// Options of `serve` for etcd's users.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Options for etcd's users (docs/operating/ETCD_USERS.md)")]
pub struct EtcdAuthArgs {
    /// Accept clients from other machines only while authentication is enabled (`etcdctl auth enable`)
    #[arg(long, env = "SLOTCASK_ETCD_REQUIRE_AUTH")]
    pub etcd_require_auth: bool,
    /// Time for which a token is valid after its login, and on each member after its last use there
    #[arg(long, env = "SLOTCASK_ETCD_AUTH_TOKEN_TTL", value_name = "TIME", default_value = "5m", value_parser = parse_ttl)]
    etcd_auth_token_ttl: Duration,
    /// Cost of the hashes of new passwords, from 4 to 15. Each step doubles the time of a login
    #[arg(long, env = "SLOTCASK_ETCD_BCRYPT_COST", value_name = "N", default_value = "10", value_parser = clap::value_parser!(u32).range(4..=i64::from(AuthOptions::COST_MAX)))]
    etcd_bcrypt_cost: u32,
    /// At the start, give the user root the password in this file. Use it once, if root's password is lost
    #[arg(long, env = "SLOTCASK_ETCD_RESET_ROOT_PASSWORD_FILE", value_name = "FILE")]
    etcd_reset_root_password_file: Option<PathBuf>,
}

/// Parses a time. A plain number counts seconds, as in etcd.
fn parse_ttl(text: &str) -> Result<Duration, String> {
    let time = text.parse().map(Duration::from_secs).or_else(|_| parse_duration(text))?;
    let fits = (Duration::from_secs(1)..=Duration::from_secs(365 * 86_400)).contains(&time);
    if fits { Ok(time) } else { Err("a time from 1s to 365 days".to_owned()) }
}

/// Reads the password in the first line of a file.
///
/// # Errors
/// If the file cannot be read, or the line is empty or no text.
pub fn read_password(path: &Path) -> Result<String, Failure> {
    let (name, mut bytes) = (path.display().to_string(), Vec::new());
    let read =
        std::fs::File::open(path).and_then(|it| it.take(FILE_LEN_MAX).read_to_end(&mut bytes));
    read.map_err(|error| Failure::stream(&name, &error))?;
    let line = std::str::from_utf8(&bytes).ok().and_then(|text| text.lines().next());
    line.filter(|line| !line.is_empty()).map(str::to_owned).ok_or_else(|| {
        Failure::usage(format!("{name} has no password"), "write it in the first line, as UTF-8")
    })
}

impl EtcdAuthArgs {
    /// Builds the server's options.
    ///
    /// # Errors
    /// If the file with root's password is unsuitable.
    pub fn options(&self) -> Result<AuthOptions, Failure> {
        let file = self.etcd_reset_root_password_file.as_deref();
        let mut options = AuthOptions::default();
        options.root_password = file.map(read_password).transpose()?;
        if options.root_password.as_ref().is_some_and(|it| it.len() > AuthOptions::PASSWORD_LEN_MAX)
        {
            return Err(Failure::usage(
                "the password in --etcd-reset-root-password-file is too long",
                format!("choose one of at most {} bytes", AuthOptions::PASSWORD_LEN_MAX),
            ));
        }
        options.token_ttl = self.etcd_auth_token_ttl;
        options.bcrypt_cost = self.etcd_bcrypt_cost;
        options.is_required = self.etcd_require_auth;
        Ok(options)
    }
}
