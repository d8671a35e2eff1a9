//! Founding a cluster, and joining one as an empty member.
//!
//! A cluster is founded only when all listed members answer, are empty, have the same list, and no cluster has
//! [claimed](super::claims) one of them during the founding delay. Only the member with the lowest address founds it,
//! which rules out two foundings. If a listed member already belongs to a cluster, the empty member asks to join that
//! cluster and ignores the list.
//!
//! One founder may start with an existing store. That founder begins as the only voter and adds the others, which
//! receive a copy. No request runs until all founders are voters.

use crate::cluster::change::Change;
use crate::cluster::identity::Identity;
use crate::cluster::member::Member;
use crate::cluster::options::ClusterOptions;
use crate::cluster::peers::ANSWER_TIME;
use crate::cluster::stores::{ORIGINAL, RESTORED};
use crate::cluster::wire::message::{Answer, ClusterId, Hello, Message};
use crate::consensus::Members;
use crate::error::{Error, Result};
use futures_util::future::join_all;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Interval at which the other members are polled.
const ASK_EVERY: Duration = Duration::from_millis(200);

const CLAIMED: &str = "a cluster has a member at this address, and its leader will replace that member with this one. To found a new cluster instead, stop the members of the old one, and empty this directory again";

/// Whether a member may found an empty cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permit {
    /// It may, with this id or a random one.
    Free(Option<ClusterId>),
    /// The application must ask the archive first.
    Held,
    /// As `Held`, and all other conditions are met.
    Due,
}

impl Member {
    /// Waits until the member belongs to a cluster.
    ///
    /// # Errors
    /// [`Error::Founding`] if members were started with different lists, or another cluster owns this address.
    pub(crate) async fn join(self: &Arc<Self>, options: &ClusterOptions) -> Result<()> {
        // Time since which all listed members have been answering as empty.
        let (began, mut complete_at) = (Instant::now(), None);
        loop {
            let identity = self.identity.lock().clone();
            if identity.cluster.is_some() {
                let (has_store, address) = (identity.has_store, identity.address.clone());
                self.enter(identity).await?;
                if has_store {
                    self.inherit_archive(options, self.gather()).await?;
                    self.warnings.lock().remove(&address);
                }
                self.remove_restored();
                return Ok(());
            }
            if let Some(error) = self.trouble.borrow().clone() {
                return Err(error);
            }
            let (hellos, is_complete) = self.greet(&identity).await;
            let mut members: Vec<_> = hellos.iter().filter(|it| it.1.cluster.is_some()).collect();
            let is_claimed = !identity.has_store && self.claims.lock().is_unconfirmed;
            if let Some((address, _)) = members.first().filter(|_| identity.has_store) {
                let reason = format!(
                    "{address} belongs to a cluster already, and a store can only found one: give this member an empty directory, and write the rows in {} with `slotcask cluster import`",
                    self.dir.join(ORIGINAL).display()
                );
                return Err(Error::Founding { reason });
            }
            if hellos.iter().any(|(_, hello)| hello.has_store || hello.cluster.is_some()) {
                self.hold(Permit::Held);
            }
            if is_claimed || !members.is_empty() {
                if members.is_empty() {
                    self.note(&identity.address, CLAIMED, false);
                }
                // Only a founder with a store knows that this member will be added.
                if members.iter().any(|(_, hello)| hello.has_store) {
                    members.retain(|(_, hello)| hello.has_store);
                }
                // Any of them may lag, or may have been removed.
                let asked = join_all(members.iter().map(|(address, _)| self.ask_to_join(address)));
                asked.await.into_iter().collect::<Result<()>>()?;
                complete_at = None;
            } else if !self.founders.contains(&identity.address) {
                let why = "it belongs to no cluster yet, and this member is not among the founders";
                hellos.iter().for_each(|(address, _)| self.note(address, why, false));
            } else {
                hellos.iter().for_each(|(address, _)| drop(self.warnings.lock().remove(*address)));
                // Members of a running cluster may have different lists, so give that cluster time to claim them.
                if began.elapsed() >= self.listening_time() {
                    self.compare(&identity, &hellos)?;
                }
                let is_first = self.founders.first() == Some(&identity.address)
                    && !hellos.iter().any(|(_, hello)| hello.has_store);
                let may_found = is_complete
                    && (is_first || identity.has_store)
                    && self.is_found_at(&identity).await;
                complete_at = may_found.then(|| complete_at.unwrap_or_else(Instant::now));
                if complete_at.is_some_and(|at| at.elapsed() >= self.listening_time()) {
                    self.compare(&identity, &hellos)?;
                    if identity.has_store {
                        self.listen_for_claims(Duration::ZERO).await?;
                        self.found(&hellos, None)?;
                        continue;
                    } else if let Permit::Free(id) = self.hold(Permit::Due) {
                        self.found(&hellos, id)?;
                        continue;
                    }
                }
            }
            sleep(ASK_EVERY).await;
        }
    }

    /// Time for which a founder waits for claims. With several founders, a cluster has several chances to be heard.
    fn listening_time(&self) -> Duration {
        self.founding_delay / if self.founders.len() > 1 { 2 } else { 1 }
    }

    /// Takes the last steps of a member that has the id of its cluster.
    async fn enter(self: &Arc<Self>, identity: Identity) -> Result<()> {
        // The process may have ended between the two steps of the founding.
        if !identity.founded.is_empty() && !self.node.is_initialized().await? {
            let members: Members = identity.founded.into_iter().collect();
            self.node.initialize(&members).await?;
        }
        self.warnings.lock().clear();
        if self.claims.lock().is_unconfirmed {
            self.listen_for_claims(self.founding_delay).await?;
            self.confirm_address()?;
        }
        if self.founders == [identity.address] && self.node.state().members.len() > 1 {
            tracing::warn!(
                "the list of this member names no other one: add them (--cluster), or an empty directory here could found a second cluster while they are down"
            );
        }
        Ok(())
    }

    #[cfg(not(feature = "archive"))]
    async fn inherit_archive<T>(&self, _: &ClusterOptions, gather: impl Future<Output = T>) -> T {
        gather.await
    }

    /// Removes the store that this member has restored, which its cluster no longer needs.
    pub(super) fn remove_restored(&self) {
        if let Err(error) = self.env.disk.remove_dir_all(&self.dir.join(RESTORED)) {
            tracing::warn!(%error, "the restored store stays until the next start");
        }
    }

    /// Changes the permit unless it is free. Returns the result.
    fn hold(&self, next: Permit) -> Permit {
        let mut permit = self.permit.lock();
        if !matches!(*permit, Permit::Free(_)) {
            *permit = next;
        }
        *permit
    }

    /// Greets the other listed members. Returns their answers, and whether all have answered.
    async fn greet(&self, identity: &Identity) -> (Vec<(&String, Hello)>, bool) {
        let others = self.founders.iter().filter(|address| **address != identity.address);
        let heard = join_all(others.map(async |address| {
            let answer = self.hello_of(address).await.and_then(|hello| {
                // Any member of a cluster can admit this one, but founders must be the listed ones.
                if hello.address == *address || hello.cluster.is_some() {
                    return Ok(hello);
                }
                Err(std::io::Error::other(format!(
                    "it leads to the member at {}: name each member once and by its own address, or wait for its DNS record",
                    hello.address
                )))
            });
            let noted = answer.inspect_err(|why| {
                self.note(address, &why.to_string(), why.kind() == ErrorKind::Other);
            });
            Some((address, noted.ok()?))
        }));
        let heard = heard.await;
        let is_complete = heard.iter().all(Option::is_some);
        (heard.into_iter().flatten().collect(), is_complete)
    }

    /// Asks the member at `address` for its identity.
    pub(crate) async fn hello_of(&self, address: &str) -> std::io::Result<Hello> {
        match self.peers.ask_within(address, &Message::Hello(self.hello()), ANSWER_TIME).await? {
            Answer::Hello(hello) => Ok(hello),
            _ => Err(std::io::Error::other("it sent an unexpected answer")),
        }
    }

    /// Returns whether this member's address leads to it. Until then, no cluster can claim the member.
    async fn is_found_at(&self, identity: &Identity) -> bool {
        let is_own = |hello: Hello| hello.id == identity.id;
        if !self.has_unresolved_name || self.hello_of(&identity.address).await.is_ok_and(is_own) {
            return true;
        }
        self.note(&identity.address, "this name does not lead to this member yet", false);
        false
    }

    /// Adds the other founders. Runs on the founder that started with an existing store.
    async fn gather(self: &Arc<Self>) -> Result<()> {
        let own = self.identity.lock().address.clone();
        for address in self.founders.iter().filter(|address| **address != own) {
            let add = Change::Add { address: address.clone(), votes: true };
            while let Err(error) = Arc::clone(self).change(add.clone()).await {
                if self.node.leader().is_some() {
                    self.note(address, &error.to_string(), false);
                }
                sleep(ASK_EVERY).await;
            }
        }
        let mut identity = self.identity.lock();
        let complete = Identity { has_store: false, ..identity.clone() };
        complete.save(&self.env, &self.dir)?;
        *identity = complete;
        Ok(())
    }

    async fn ask_to_join(&self, address: &str) -> Result<()> {
        match self.peers.ask_within(address, &Message::Join(self.hello()), ANSWER_TIME).await {
            Ok(Answer::Joins(cluster)) => self.adopt(cluster)?,
            Ok(Answer::Refused(why)) => self.note(address, &why, true),
            Ok(Answer::Later(why)) => self.note(address, &why, false),
            // The caller retries.
            Ok(_) | Err(_) => {}
        }
        Ok(())
    }

    /// Refuses to found a cluster with members that were started with other lists.
    fn compare(&self, own: &Identity, hellos: &[(&String, Hello)]) -> Result<()> {
        for (address, hello) in hellos {
            let reason = if hello.founders != self.founders {
                format!(
                    "the member at {address} was started with the list {}, and this one with {}: give all members the same list",
                    hello.founders.join(","),
                    self.founders.join(",")
                )
            } else if hello.has_store && own.has_store {
                format!(
                    "this member and that at {address} each hold a store, and a cluster begins with one: give one of them an empty directory. Its store is in `{ORIGINAL}`"
                )
            } else {
                continue;
            };
            return Err(Error::Founding { reason });
        }
        Ok(())
    }

    /// Chooses the cluster id and the first members, and stores them durably. `join` then initializes the cluster.
    /// No-op if a cluster has claimed or added this member meanwhile.
    fn found(&self, hellos: &[(&String, Hello)], id: Option<ClusterId>) -> Result<()> {
        let mut identity = self.identity.lock();
        if identity.cluster.is_some() || self.claims.lock().is_unconfirmed {
            return Ok(());
        }
        let mut cluster = [0; 16];
        self.env.entropy.fill(&mut cluster);
        let cluster = id.unwrap_or(cluster);
        let mut founded = vec![(identity.id, identity.address.clone())];
        founded.extend(hellos.iter().map(|(address, hello)| (hello.id, (*address).clone())));
        // An existing store already lists its member as the only voter.
        founded.retain(|_| !identity.has_store);
        let founder = Identity { cluster: Some(cluster), founded, ..identity.clone() };
        founder.save(&self.env, &self.dir)?;
        *identity = founder;
        // Cannot fail: the cluster id is set only under the identity lock.
        let _ = self.peers.cluster.set(cluster);
        tracing::info!(members = self.founders.join(","), "the cluster is founded");
        Ok(())
    }
}
