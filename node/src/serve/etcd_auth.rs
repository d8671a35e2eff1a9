//! Options of `serve` for etcd's users.

use crate::errors::Failure;
use crate::secrets::Password;
use crate::text::parse_seconds;
use slotcask_etcd::AuthOptions;
use std::path::PathBuf;
use std::time::Duration;

/// Options of `serve` for etcd's users.
#[derive(Debug, Clone, clap::Args)]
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
    let time = parse_seconds(text)?;
    let fits = (Duration::from_secs(1)..=Duration::from_secs(365 * 86_400)).contains(&time);
    if fits { Ok(time) } else { Err("a time from 1s to 365 days".to_owned()) }
}

impl EtcdAuthArgs {
    /// Builds the server's options.
    ///
    /// # Errors
    /// If the file with root's password is unsuitable.
    pub fn options(&self) -> Result<AuthOptions, Failure> {
        let file = self.etcd_reset_root_password_file.as_deref();
        let mut options = AuthOptions::default();
        let password = file.map(Password::read).transpose()?;
        if password.as_ref().is_some_and(|password| password.literal.is_some()) {
            tracing::warn!(
                "comments, outer quotes and blanks in --etcd-reset-root-password-file are not part of the password"
            );
        }
        options.root_password = password.map(|password| password.meant);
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
