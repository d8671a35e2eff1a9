//! Once a second, each member probes the others for their time and labels, and checks that it has not been removed from
//! the cluster.

use crate::cluster::SILENCE_MAX;
use crate::cluster::member::Member;
use crate::cluster::options::SHARED;
use crate::cluster::wire::message::{Answer, ClusterId, Message, Probed};
use crate::consensus::roster::OLD_COPY;
use crate::error::Error;
use slotcask_format::feature::Feature;
use slotcask_format::mutants;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

/// Interval of checks for new members, and of probes to members that have never answered.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Probe interval.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// Interval of probes to a leader that has not answered, which this member needs for all requests.
const LEADER_EVERY: Duration = Duration::from_millis(200);
/// Probe timeout. A new connection and a probe take four round trips.
const PROBE_TIME: Duration = Duration::from_secs(3);
/// Number of consecutive answers after which a member is reported as unable to reach this one.
const ONE_WAY_ANSWERS: u32 = 3;
/// Number of consecutive answers that must report this member as removed. The delay lets this member answer a client
/// that requested the removal through it.
const VERDICTS: u32 = 2;
/// Number of consecutive late answers after which a member is reported as too distant.
const LATE_ANSWERS: u32 = 3;

/// Key of the warning about the local clock.
pub(super) const CLOCK: &str = "clock";
/// Milliseconds by which the time of the log may be ahead of the clocks without a warning.
const AHEAD_MS: u64 = 5000;

/// Internal labels in the answer to a probe. `DISK_LOW` is present if the disk is nearly full. `LAST_INDEX` holds the
/// index of the log's last entry.
const DISK_LOW: &str = "raft-disk-low";
const LAST_INDEX: &str = "raft-last-index";
/// Internal labels with a reason: why the member takes no part, and why it cannot reach the member that asks.
const TROUBLE: &str = "raft-trouble";
const NO_WAY_BACK: &str = "raft-no-way-back";
/// Internal label of a leader that has lost its majority, with the milliseconds since it heard from one.
const NO_MAJORITY: &str = "raft-no-majority";
/// Internal label with the text of [`Cluster::report_with`](crate::Cluster::report_with).
pub(super) const REPORT: &str = "raft-report";

fn old_copy() -> String {
    format!("{OLD_COPY}: start it with an empty directory")
}

/// The source of this member's report.
pub(crate) struct Reporter(pub Box<dyn Fn() -> String + Send + Sync>);

impl std::fmt::Debug for Reporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Reporter")
    }
}

/// Another member, as of its last answer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Heard {
    pub labels: BTreeMap<String, String>,
    pub report: Option<Arc<str>>,
    /// True if the member answered the last probe.
    pub is_reachable: bool,
    /// True if the member's free disk space is below the reserve.
    pub is_disk_low: bool,
    /// The required features that the member knows; `None` before its first answer.
    features: Option<Vec<&'static Feature>>,
    /// Reason why the member takes no part.
    pub trouble: Option<String>,
    /// For how long the member has led without a majority.
    pub without_majority: Option<Duration>,
    /// Id of another member that has answered the last probe in its place.
    pub occupant: Option<u64>,
    /// Reason why the last probe has failed.
    failure: Option<String>,
    /// Number of consecutive answers in which the member could not reach this one.
    one_way_answers: u32,
    verdicts: u32,
    /// Number of consecutive answers that took longer than the heartbeat timeout.
    late_answers: u32,
}

impl Heard {
    /// Returns whether the member knows a feature; `None` before its first answer.
    pub(crate) fn knows(&self, feature: &Feature) -> Option<bool> {
        self.features.as_ref().map(|features| features.contains(&feature))
    }
}

impl Member {
    /// Runs until the member stops.
    pub(crate) async fn probe(self: Arc<Self>) {
        let mut asked: BTreeMap<u64, (Instant, JoinHandle<()>)> = BTreeMap::new();
        while !self.is_stopping.load(Ordering::Relaxed) {
            let state = self.node.state();
            // While the founders are being added, leave the voters unset. Cluster time is then unknown, so no request
            // runs.
            if !self.is_gathering() {
                self.clocks.set_voters(state.voters);
            }
            if let Some(cluster) = self.peers.cluster.get().filter(|_| !state.members.is_empty()) {
                asked.retain(|id, _| state.members.contains_key(id));
                self.heard.lock().retain(|id, _| state.members.contains_key(id));
                let is_member = |name: &String| state.members.values().any(|known| known == name);
                self.warnings.lock().retain(|name, _| name == CLOCK || is_member(name));
                self.peers.retain(is_member);
                for (id, address) in
                    state.members.into_iter().filter(|(id, _)| *id != self.node.id())
                {
                    let is_due = |(at, task): &(Instant, JoinHandle<()>)| {
                        let is_needed = state.leader == Some(id) && !self.reaches(id);
                        let interval = if is_needed { LEADER_EVERY } else { ASK_EVERY };
                        task.is_finished() && (at.elapsed() >= interval || self.is_awaited(id))
                    };
                    if asked.get(&id).is_none_or(is_due) {
                        let probe = Arc::clone(&self).ask(*cluster, id, address);
                        let task = tokio::spawn(self.node.guarded(probe));
                        asked.insert(id, (Instant::now(), task));
                    }
                }
            }
            self.check_clock();
            sleep(LOOK_EVERY).await;
        }
    }

    /// Returns whether the member `id` is this one, or has answered its last probe.
    pub(crate) fn reaches(&self, id: u64) -> bool {
        id == self.node.id() || self.heard.lock().get(&id).is_some_and(|heard| heard.is_reachable)
    }

    /// Returns whether the member at `address` answers, and has no entry.
    pub(crate) async fn has_no_entry(&self, cluster: ClusterId, address: &str) -> bool {
        let probe = Message::Probe { cluster, from: self.node.id() };
        let answer = self.peers.ask_within(address, &probe, PROBE_TIME).await;
        matches!(answer, Ok(Answer::Probed(probed)) if !probed.labels.contains_key(LAST_INDEX))
    }

    /// Returns whether requests are blocked until the member `id` reports its time.
    fn is_awaited(&self, id: u64) -> bool {
        !self.clocks.knows(id) && self.clocks.read(0).is_none()
    }

    fn check_clock(&self) {
        let last_ms = self.node.handler().machine().time_ms();
        let offset_ms = self.clocks.read(last_ms).map_or(0, |(_, offset_ms)| offset_ms);
        let mut warnings = self.warnings.lock();
        let ahead_ms = self.clocks.read(0).map_or(0, |(now_ms, _)| last_ms.saturating_sub(now_ms));
        if offset_ms == 0 && ahead_ms > AHEAD_MS {
            let warning = format!(
                "most clocks were ahead: no value expires during the next {} s",
                ahead_ms / 1000
            );
            if warnings.insert(CLOCK.to_owned(), warning.clone()).is_none() {
                tracing::warn!("{warning}");
            }
            return;
        }
        if offset_ms == 0 {
            if warnings.remove(CLOCK).is_some() {
                tracing::info!("the clock of this member is right again");
            }
            return;
        }
        let error = Error::ClockOff { offset_ms };
        if warnings.insert(CLOCK.to_owned(), error.to_string()).is_none() {
            tracing::error!(offset_ms, "{error}");
        }
    }

    async fn ask(self: Arc<Self>, cluster: ClusterId, id: u64, address: String) {
        let (message, began) = (Message::Probe { cluster, from: self.node.id() }, Instant::now());
        let answer = self.peers.ask_within(&address, &message, PROBE_TIME).await;
        let (is_occupied, is_refused) = (answer.is_ok(), matches!(answer, Ok(Answer::Refused(_))));
        let (why, occupant) = match answer {
            Ok(Answer::Probed(probed)) if probed.id == id => {
                return self.note_answer(&address, probed, began.elapsed());
            }
            // A new, empty member answered at this address, and is waiting to replace the old one.
            Ok(Answer::Probed(probed)) => {
                ("it has an empty directory, and no vote yet".to_owned(), Some(probed.id))
            }
            Ok(Answer::Refused(why)) => (why, None),
            Ok(_) => ("it sent an unexpected answer".to_owned(), None),
            Err(_) if self.node.has_lost_log(id) => (old_copy(), None),
            Err(error) => (error.to_string(), None),
        };
        if is_refused {
            self.note(&address, &why, true);
        } else if occupant != Some(self.node.id()) {
            // Failed connections are logged where they are made. No later probe would remove a warning about this
            // member's own predecessor.
            self.warnings.lock().insert(address.clone(), format!("{address}: {why}"));
        }
        {
            let mut heard = self.heard.lock();
            let heard = heard.entry(id).or_default();
            (heard.is_reachable, heard.occupant, heard.failure) = (false, occupant, Some(why));
        }
        if occupant.is_some_and(|occupant| self.node.state().members.contains_key(&occupant)) {
            return;
        }
        if is_occupied {
            self.claim(cluster, &address).await;
        }
        // The name may have moved to another machine.
        if !mutants::active("connection_trusts_name") {
            self.peers.forget(&address);
        }
    }

    /// Records the answer to a probe, which `took` this long.
    fn note_answer(&self, address: &str, mut probed: Probed, took: Duration) {
        // Ignore a late answer: if this process was paused, the reported time is stale.
        if took <= ASK_EVERY {
            self.clocks.note(probed.id, probed.wall_ms);
        }
        probed.labels.remove(LAST_INDEX);
        let no_way_back = probed.labels.remove(NO_WAY_BACK);
        let mut heard = self.heard.lock();
        let heard = heard.entry(probed.id).or_default();
        let in_a_row = |holds: bool, before: u32| if holds { before.saturating_add(1) } else { 0 };
        *heard = Heard {
            is_reachable: true,
            is_disk_low: probed.labels.remove(DISK_LOW).is_some(),
            features: Some(
                Feature::ALL
                    .iter()
                    .filter(|it| it.label.and_then(|label| probed.labels.remove(label)).is_some())
                    .collect(),
            ),
            trouble: probed.labels.remove(TROUBLE),
            without_majority: probed
                .labels
                .remove(NO_MAJORITY)
                .and_then(|ms| ms.parse().ok())
                .map(Duration::from_millis),
            report: probed.labels.remove(REPORT).map(Arc::from),
            occupant: None,
            failure: None,
            one_way_answers: in_a_row(no_way_back.is_some(), heard.one_way_answers),
            verdicts: in_a_row(probed.is_stranger, heard.verdicts),
            late_answers: in_a_row(took > self.heartbeat, heard.late_answers),
            labels: probed.labels,
        };
        if heard.verdicts >= VERDICTS {
            self.end_as_stranger();
        }
        let why = if self.node.has_lost_log(probed.id) {
            old_copy()
        } else if let Some(why) = self.difference(&heard.labels) {
            why
        } else if let Some(why) = no_way_back.filter(|_| heard.one_way_answers >= ONE_WAY_ANSWERS) {
            format!("it cannot connect to this member, and reports: {why}")
        } else if heard.late_answers >= LATE_ANSWERS {
            format!(
                "a round trip takes more than {} ms: raise the heartbeat interval of all members (--cluster-heartbeat)",
                self.heartbeat.as_millis()
            )
        } else {
            return drop(self.warnings.lock().remove(address));
        };
        self.note(address, &why, true);
    }

    /// Describes the first shared setting that has another value in the labels of a member.
    fn difference(&self, labels: &BTreeMap<String, String>) -> Option<String> {
        labels.iter().find_map(|(label, theirs)| {
            let (name, own) = (label.strip_prefix(SHARED)?, self.labels.get(label)?);
            let why = || {
                format!("it has {name} {theirs}, and this member {own}: give all members the same")
            };
            (own != theirs).then(why)
        })
    }

    fn end_as_stranger(&self) {
        self.end_with(format!(
            "it was removed from its cluster. To bring it back, start it with an empty directory and run `slotcask cluster add`; `slotcask cluster leave` copies the data in {}",
            self.dir.display()
        ));
    }

    /// Builds the answer to a probe from the member `from`.
    pub(crate) async fn probed(&self, from: u64) -> Probed {
        let is_stranger = self.node.knows_as_stranger(from).await;
        let (wall_ms, mut labels) = (self.env.clock.wall_ms(), self.labels.clone());
        labels.extend(
            Feature::ALL.iter().filter_map(|it| Some((it.label?.to_owned(), String::new()))),
        );
        labels.extend(self.reporter.get().map(|report| (REPORT.to_owned(), report.0())));
        let trouble = self.trouble.borrow().as_ref().map(ToString::to_string);
        labels.extend(trouble.map(|trouble| (TROUBLE.to_owned(), trouble)));
        let failure = self.heard.lock().get(&from).and_then(|heard| heard.failure.clone());
        labels.extend(failure.map(|failure| (NO_WAY_BACK.to_owned(), failure)));
        let leads = self.node.leader().is_some_and(|(id, _)| id == self.node.id());
        let silence = self.node.leader_silent_for().filter(|time| leads && *time >= SILENCE_MAX);
        labels.extend(silence.map(|time| (NO_MAJORITY.to_owned(), time.as_millis().to_string())));
        if self.evaluator.is_disk_low() {
            labels.insert(DISK_LOW.to_owned(), String::new());
        }
        labels.extend(crate::cluster::health::Health::of(&self.node, 0).labels());
        let no_room = self.node.handler().lack_of_room();
        labels.extend(no_room.map(|reason| (crate::cluster::health::NO_ROOM.to_owned(), reason)));
        // The log may be empty after a snapshot was installed.
        let last = self.node.log().state().last.max(self.node.handler().last_applied());
        labels.extend(last.map(|last| (LAST_INDEX.to_owned(), last.index.to_string())));
        Probed { id: self.node.id(), wall_ms, labels, is_stranger }
    }
}
