//! The role of the server: leader or follower. A role ends when the server changes it, or when a follower's copy is
//! replaced. Most connections then continue in the next role.

use crate::errors::Failure;
use crate::serve::args::ServeArgs;
use crate::serve::hand_over::await_leader;
use crate::serve::status::clients_of_leader;
use crate::serve::{descriptors, leader_address};
use crate::status::{NOT_PROMOTED, Replica};
use parking_lot::Mutex;
use slotcask::{
    CaskTable, Durability, Error, Follower, FollowerOptions, Leader, LeaderOptions, Options, Store,
};
use slotcask_net::Secret;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The next step after a role has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextRole {
    /// Stop the server when its followers have all records.
    End,
    /// Stop the server at once.
    EndNow,
    /// Serve the new copy, which has replaced the old one.
    Renew,
    /// Lead. First fetch missing records from the followers at these addresses.
    Lead(Vec<String>),
    /// Follow the leader at this address.
    Follow(String),
    /// Hand over to the follower with this id, and follow it at this address. If the follower does not get all records
    /// in time, continue to lead.
    HandOver { follower: String, to: String, within: Duration },
}

/// Role of the server.
#[derive(Debug, Clone)]
pub enum Role {
    /// Accepts writes, and may have followers.
    Leads {
        store: Store,
        leader: Option<Arc<Leader>>,
        /// Client address of the leader that this server followed before its promotion.
        former: Option<String>,
        /// Reason why the last request to hand over failed.
        trouble: Arc<Mutex<Option<String>>>,
    },
    /// Follows a leader, and may have followers of its own.
    Follows {
        follower: Arc<Follower>,
        address: String,
        leader: Option<Arc<Leader>>,
        /// Address on which this copy accepts its own followers.
        replicate: Option<SocketAddr>,
        /// The other followers that this server had when it handed over to its current leader; `None` if it did not
        /// lead.
        left: Option<Vec<Replica>>,
        /// Reason why the last promotion failed.
        trouble: Option<String>,
    },
    /// Has a copy but no leader. The copy can be read, and promoted.
    Rests { store: Store, leader: Option<Arc<Leader>>, trouble: Option<String> },
}

/// Data that all roles need.
struct Means<'a> {
    args: &'a ServeArgs,
    /// Address for followers. A port that the system has chosen stays the same in all roles.
    replicate: Option<SocketAddr>,
    secret: Option<&'a Secret>,
    wait: Duration,
}

/// Before a promotion, another follower that sends nothing for this time counts as unreachable.
const SIBLING_WITHIN: Duration = Duration::from_secs(5);

/// Maximum time for the archiver to start after an opening.
const HISTORY_TIME: Duration = Duration::from_secs(60);

impl Role {
    /// Opens the store as a leader's store or as a copy.
    ///
    /// # Errors
    /// Errors of the store, or an unusable address.
    pub fn begin(
        args: &ServeArgs,
        follow: Option<&str>,
        secret: Option<&Secret>,
        wait: Duration,
    ) -> Result<Self, Failure> {
        Means { args, replicate: args.replicate, secret, wait }.begin(follow)
    }

    /// Starts accepting followers for the copy in `store`.
    ///
    /// # Errors
    /// If the address cannot be used.
    pub fn serve_copy(
        &mut self,
        store: &Store,
        args: &ServeArgs,
        secret: Option<&Secret>,
    ) -> Result<(), Failure> {
        let replicate = self.replicate().or(args.replicate);
        if let Self::Follows { leader, .. } = self {
            if let Some(former) = leader.take() {
                former.stop();
            }
            *leader = followed(store, replicate, args, secret)?;
        }
        Ok(())
    }

    pub(super) const fn leader(&self) -> Option<&Arc<Leader>> {
        let (Self::Leads { leader, .. }
        | Self::Follows { leader, .. }
        | Self::Rests { leader, .. }) = self;
        leader.as_ref()
    }

    /// Returns the address for followers.
    pub fn replicate(&self) -> Option<SocketAddr> {
        let before = match self {
            Self::Follows { replicate, .. } => *replicate,
            _ => None,
        };
        self.leader().map(|leader| leader.address()).or(before)
    }

    /// Returns the store and the table of keys. A leader creates the table. Returns `None` while a follower has no copy
    /// of the table.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn keys(&self, table: &str) -> Result<Option<(Store, CaskTable)>, Error> {
        match self {
            // In a cluster, an entry of the leader may create the table at the same time.
            Self::Leads { store, .. } => {
                Ok(Some((store.clone(), slotcask::driven::opening(|| store.cask(table))?)))
            }
            Self::Follows { follower, .. } => {
                let Some(store) = follower.store() else { return Ok(None) };
                match store.open_cask(table) {
                    Ok(keys) => Ok(Some((store, keys))),
                    // The leader has not created the table yet, or the copy is being replaced.
                    Err(Error::NoSuchTable { .. } | Error::Closed) => Ok(None),
                    Err(error) => Err(error),
                }
            }
            Self::Rests { store, .. } => Ok(Some((store.clone(), store.open_cask(table)?))),
        }
    }

    /// Ends this role and begins the next one.
    ///
    /// # Errors
    /// As [`Role::begin`], and if the store cannot be closed.
    pub fn change(
        self,
        next_role: &NextRole,
        args: &ServeArgs,
        secret: Option<&Secret>,
        wait: Duration,
    ) -> Result<Self, Failure> {
        let means = Means { args, replicate: self.replicate().or(args.replicate), secret, wait };
        match next_role {
            NextRole::End | NextRole::EndNow | NextRole::Renew => Ok(self),
            NextRole::HandOver { follower, to, within } => {
                let mut left = self.replicas();
                left.retain(|one| one.id != *follower);
                match self.hand_over(follower, *within) {
                    Ok(heir) => {
                        self.end()?;
                        tracing::info!(leader = to, "handed over: the server follows from now on");
                        let following = means.following()?.handed_over_to(heir);
                        await_leader(&args.dir, to, &following)?;
                        means.follow(to, following, Some(left))
                    }
                    Err(why) => {
                        self.stay(&why);
                        Ok(self)
                    }
                }
            }
            NextRole::Follow(address) => {
                // During a first copy, the command is answered without asking the leader.
                let is_asked =
                    !matches!(&self, Self::Follows { follower, .. } if follower.store().is_none());
                let named = if is_asked { None } else { leader_address::for_followers(address) };
                let address = named.as_ref().unwrap_or(address);
                // Check again, because the address for followers was unknown while the store was opened.
                if let Err(why) = leader_address::check(address, means.replicate, args.listen) {
                    tracing::error!("REPLICAOF failed: {why}");
                    return Ok(self);
                }
                self.end()?;
                match means.begin(Some(address)) {
                    Err(why) if matches!(self, Self::Leads { .. }) => {
                        tracing::error!("REPLICAOF failed: {}", why.what);
                        means.begin(None)
                    }
                    role => {
                        tracing::info!(leader = address, "the server follows from now on");
                        role
                    }
                }
            }
            NextRole::Lead(siblings) => means.promote(self, siblings),
        }
    }

    /// Closes the store.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn end(&self) -> Result<(), Failure> {
        if let Some(leader) = self.leader() {
            leader.stop();
        }
        match self {
            Self::Leads { store, .. } | Self::Rests { store, .. } => {
                slotcask::driven::writing(|| store.close())?;
            }
            Self::Follows { follower, .. } => follower.stop(),
        }
        Ok(())
    }
}

impl Means<'_> {
    fn options(&self) -> Options {
        let options =
            crate::keys::options().durability(Durability::Buffered).lock_timeout(self.wait);
        let history =
            if self.args.archive.archive.is_some() { HISTORY_TIME } else { Duration::ZERO };
        // Keys can expire before the server listens for followers, whose subscribers need their names.
        let options = options.name_expired_keys(self.replicate.is_some());
        let mut options = options.sync_level(self.args.sync_level);
        if let Some(size) = self.args.history_size {
            options = options.history_size(size);
        }
        if let Some(limit) = self.args.history_limit {
            options = options.history_limit(limit.0);
        }
        self.args.with_cache(options).history_time(history).converts_dates(true)
    }

    fn begin(&self, follow: Option<&str>) -> Result<Role, Failure> {
        let Some(address) = follow else {
            refuse_unfinished(&self.args.dir)?;
            let store = self.options().open(&self.args.dir)?;
            if !store.is_copy() {
                return self.lead(store, None);
            }
            tracing::warn!(
                "the store is a copy without a leader, and takes no writes: --leader-addr lets it follow. `slotcask promote {} --accept-loss` makes it lead, without the writes that it lacks",
                self.args.address_for_others()
            );
            let leader = followed(&store, self.replicate, self.args, self.secret)?;
            return Ok(Role::Rests { store, leader, trouble: None });
        };
        leader_address::check(address, self.replicate, self.args.listen)
            .map_err(|what| Failure::usage(what, "see `slotcask serve --help`"))?;
        self.follow(address, self.following()?, None)
    }

    fn following(&self) -> Result<FollowerOptions, Failure> {
        let following = following(self.secret)?.store(self.options());
        Ok(following
            .client_port(self.args.address_for_others().port())
            .replace_copy(self.args.replace_copy))
    }

    fn follow(
        &self,
        address: &str,
        following: FollowerOptions,
        left: Option<Vec<Replica>>,
    ) -> Result<Role, Failure> {
        let follower = Arc::new(Follower::start(&self.args.dir, address, following)?);
        crate::serve::foreign_server::examine(&follower, address);
        let (address, replicate) = (address.to_owned(), self.replicate);
        Ok(Role::Follows { follower, address, leader: None, replicate, left, trouble: None })
    }

    fn lead(&self, store: Store, former: Option<String>) -> Result<Role, Failure> {
        // Begin the epoch now. Otherwise expired values would be removed only after the first write.
        if let Err(error) = store.begin_epoch() {
            tracing::warn!(%error, "expired values are removed after the first write");
        }
        let leader = followed(&store, self.replicate, self.args, self.secret)?;
        Ok(Role::Leads { store, leader, former, trouble: Arc::default() })
    }

    /// Promotes a copy. If this fails, logs the reason and continues as before.
    fn promote(&self, role: Role, siblings: &[String]) -> Result<Role, Failure> {
        if let Role::Leads { .. } = role {
            return Ok(role);
        }
        if let Some(leader) = role.leader() {
            leader.stop();
        }
        let (former, promoted, address) = match &role {
            Role::Follows { follower, address, .. } => (
                clients_of_leader(&follower.status()),
                follower.promote_with(siblings, SIBLING_WITHIN).map_err(Failure::from),
                Some(address),
            ),
            _ => {
                role.end()?;
                let options = self.options();
                (None, promote_directory(&self.args.dir, options, siblings, self.secret), None)
            }
        };
        let why = match promoted {
            Ok(store) => {
                tracing::info!(epoch = store.history().last(), "promoted: the server leads");
                return self.lead(store, former);
            }
            Err(error) => format!("{NOT_PROMOTED}: {}", error.what),
        };
        tracing::error!("{why}; the server remains a follower");
        let mut role = self.begin(address.map(String::as_str))?;
        if let Role::Follows { trouble, .. } | Role::Rests { trouble, .. } = &mut role {
            *trouble = Some(why);
        }
        Ok(role)
    }
}

/// Promotes the closed copy in `dir`. First fetches missing records from `siblings`.
///
/// # Errors
/// Errors of the store, or a sibling that does not send its records.
pub fn promote_directory(
    dir: &Path,
    options: Options,
    siblings: &[String],
    secret: Option<&Secret>,
) -> Result<Store, Failure> {
    refuse_unfinished(dir)?;
    let Some(first) = siblings.first() else {
        return Ok(options.create(false).promote_copy(true).open(dir)?);
    };
    let following = following(secret)?.store(options.create(false));
    let follower = Follower::start(dir, first, following)?;
    Ok(follower.promote_with(siblings, SIBLING_WITHIN)?)
}

/// Returns an error for an incomplete first copy, which only a follower can open.
fn refuse_unfinished(dir: &Path) -> Result<(), Failure> {
    if Follower::is_unfinished(dir) { Err(Failure::unfinished(dir)) } else { Ok(()) }
}

/// Converts the clients' secret for use in replication, which shares it.
fn shared(secret: Option<&Secret>) -> Result<Option<slotcask::Secret>, Failure> {
    let key = secret.map(super::users::for_replication).transpose();
    key.map_err(|error| {
        Failure::usage("the secret is not suitable for replication", error.to_string())
    })
}

/// Options for following a leader with this secret.
///
/// # Errors
/// If the secret is unsuitable for replication.
pub fn following(secret: Option<&Secret>) -> Result<FollowerOptions, Failure> {
    let following = FollowerOptions::new().store(crate::keys::options());
    let following = following.complete_aside(slotcask_redis::offline::Family::complete);
    Ok(match shared(secret)? {
        Some(secret) => following.secret(secret),
        None => following,
    })
}

/// Listens for followers of `store`, if there is an address for them.
fn followed(
    store: &Store,
    replicate: Option<SocketAddr>,
    args: &ServeArgs,
    secret: Option<&Secret>,
) -> Result<Option<Arc<Leader>>, Failure> {
    let Some(address) = replicate else { return Ok(None) };
    let mut leading = LeaderOptions::new(address).client_port(args.address_for_others().port());
    leading = leading.connections_max(descriptors::connections_max(descriptors::Port::Followers));
    if let Some(secret) = shared(secret)? {
        leading = leading.secret(secret);
    }
    Ok(Some(Arc::new(Leader::start(store, leading)?)))
}
