//! Tells the source which part of the log the watchers of each table lack. The position of a table's last watchers stays
//! when they leave, so that they can resume.

use crate::hub::Hub;
use crate::source::Source;
use crate::watching::Watching;
use std::collections::BTreeMap;

/// Laps of the front between two reports. Each four watchers add one, because a report visits them all.
const LAPS: usize = 16;
const WATCHERS_PER_LAP: usize = 4;

/// Lowers `least` to the position that the receiver of a watcher has reached.
pub(crate) fn lower<R>(least: &mut Vec<u64>, watching: &Watching<R>) {
    let places = watching.queue.passed(usize::MAX);
    least.resize(places.len(), u64::MAX);
    least.iter_mut().zip(places).for_each(|(least, place)| *least = place.sequence.min(*least));
}

impl<S: Source> Hub<S> {
    /// Reports the slowest watcher of each table, if the log has advanced far enough.
    pub(crate) fn report_lacking(&mut self) {
        let lap = self.mailbox.front.lap();
        if lap < self.reported_lap + LAPS + self.len() / WATCHERS_PER_LAP {
            return;
        }
        self.reported_lap = lap;
        if !self.source.keeps_for_watchers() {
            return;
        }
        let mut slowest = BTreeMap::<u32, Vec<u64>>::new();
        for watching in self.watchers.iter().flatten() {
            lower(slowest.entry(watching.table).or_default(), watching);
        }
        self.tables.values_mut().for_each(|table| table.left.clear());
        slowest.iter().for_each(|(table, after)| self.source.watchers_lack(*table, after, true));
    }
}
