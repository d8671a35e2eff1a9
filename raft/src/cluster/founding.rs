//! Founding a cluster, and joining one as an empty member.
//!
//! A cluster is founded only when all listed members answer, are empty, and have the same list. Only the member with
//! the lowest address founds it, which rules out two foundings. If a listed member already belongs to a cluster, the
//! empty member asks to join that cluster and ignores the list.
//!
//! One founder may start with an existing store. That founder begins as the only voter and adds the others, which
//! receive a copy. No request runs until all founders are voters.

use crate::cluster::change::Change;
use crate::cluster::identity::Identity;
use crate::cluster::member::Member;
use crate::cluster::message::{Answer, Hello, Message};
use crate::cluster::stores::ORIGINAL;
use crate::consensus::Members;
use crate::error::{Error, Result};
use futures_util::future::join_all;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Interval at which the other members are polled.
const ASK_EVERY: Duration = Duration::from_millis(200);

impl Member {
    /// Waits until the member belongs to a cluster.
    ///
    /// # Errors
    /// [`Error::Founding`] if members were started with different lists.
    pub(crate) async fn join(self: &Arc<Self>) -> Result<()> {
        loop {
            let identity = self.identity.lock().clone();
            if identity.cluster.is_some() {
                // The process may have ended between the two steps of the founding.
                if !identity.founded.is_empty() && !self.node.is_initialized().await? {
                    let members: Members = identity.founded.into_iter().collect();
                    self.node.initialize(&members).await?;
                }
                self.warnings.lock().clear();
                return if identity.has_store { self.gather().await } else { Ok(()) };
            }
            let others = self.founders.iter().filter(|address| **address != identity.address);
            let heard = join_all(others.map(|address| async move {
                let asked = self.peers.ask(address, &Message::Hello(self.hello())).await;
                let answer = match asked {
                    Ok(Answer::Hello(hello)) => Ok(hello),
                    Ok(_) => Err(std::io::Error::other("it sent an unexpected answer")),
                    Err(silence) => Err(std::io::Error::from(silence)),
                };
                (address, answer)
            }));
            let (mut hellos, mut silent) = (Vec::new(), false);
            for (address, answer) in heard.await {
                match answer {
                    Ok(hello) => hellos.push((address, hello)),
                    Err(why) => {
                        silent = true;
                        self.note(address, &why.to_string(), why.kind() == ErrorKind::Other);
                    }
                }
            }
            // Ask the founder with the existing store first: only that founder knows that this member will be added.
            hellos.sort_by_key(|(_, hello)| !hello.has_store);
            if let Some((address, _)) = hellos.iter().find(|(_, hello)| hello.cluster.is_some()) {
                if identity.has_store {
                    let reason = format!(
                        "{address} belongs to a cluster already, and a store can only found one: give this member an empty directory, and write the rows in {} with `slotcask cluster import`",
                        self.dir.join(ORIGINAL).display()
                    );
                    return Err(Error::Founding { reason });
                }
                self.ask_to_join(address).await?;
            } else {
                self.compare(&identity, &hellos)?;
                hellos.iter().for_each(|(address, _)| drop(self.warnings.lock().remove(*address)));
                let is_first = self.founders.first() == Some(&identity.address)
                    && !hellos.iter().any(|(_, hello)| hello.has_store);
                if !silent && (is_first || identity.has_store) {
                    self.found(identity, &hellos)?;
                    continue;
                }
            }
            sleep(ASK_EVERY).await;
        }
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
        match self.peers.ask(address, &Message::Join(self.hello())).await {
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
            let reason = if hello.id == own.id {
                format!("{address} and {} are the same member: name each once", own.address)
            } else if hello.founders != self.founders {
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
    fn found(&self, identity: Identity, hellos: &[(&String, Hello)]) -> Result<()> {
        let mut cluster = [0; 16];
        self.env.entropy.fill(&mut cluster);
        let mut founded = vec![(identity.id, identity.address.clone())];
        founded.extend(hellos.iter().map(|(address, hello)| (hello.id, (*address).clone())));
        // An existing store already lists its member as the only voter.
        founded.retain(|_| !identity.has_store);
        let founder = Identity { cluster: Some(cluster), founded, ..identity };
        let mut current = self.identity.lock();
        founder.save(&self.env, &self.dir)?;
        *current = founder;
        // Cannot fail: the cluster id is set only under the identity lock.
        let _ = self.peers.cluster.set(cluster);
        tracing::info!(members = self.founders.join(","), "the cluster is founded");
        Ok(())
    }
}
