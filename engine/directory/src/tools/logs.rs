//! Opens the logs of all shards as an opening does, so that the tools drop the same last flushes.

use crate::tools::check::Finding;
use slotcask_format::flush::FlushHeader;
use slotcask_format::mutants;
use slotcask_format::record::Record;
use slotcask_log::recovery::{LogVisitor, Opening, ScanReport, agree};
use slotcask_shard::{Error, Result, ShardContext, open_log};
use std::collections::BTreeMap;
use std::path::Path;

/// Opens the log of each shard. If the logs contradict each other, also returns that error, and they drop no wave.
pub(super) fn open_logs(context: &ShardContext) -> (Vec<Result<Opening>>, Option<Error>) {
    let open = || Vec::from_iter((0..context.shard_count).map(|at| open_log(context, at as u8)));
    let mut logs = open();
    if mutants::active("tools_keep_partial_wave") {
        return (logs, None);
    }
    let mut readable = Vec::from_iter(logs.iter_mut().map(|log| log.as_mut().ok()));
    match agree(&mut readable, &context.history, false) {
        Ok(()) => (logs, None),
        Err(error) => (open(), Some(Error::of_log(error, 0))),
    }
}

/// Returns whether a scan has dropped an intact flush, because other parts of its wave are missing.
pub(super) fn drops_wave(scan: &ScanReport) -> bool {
    scan.passed.contains(&"partial-wave")
}

/// The end of the accepted flushes, by the generation of their segment.
#[derive(Debug, Default)]
pub(super) struct Accepted(pub BTreeMap<u64, u64>);

impl LogVisitor for Accepted {
    type Error = Error;

    fn flush(&mut self, _: &Path, header: &FlushHeader) -> Result<()> {
        self.0.insert(header.generation.get(), header.offset.get() + header.size() as u64);
        Ok(())
    }

    fn record(&mut self, _: &Record<'_>) -> Result<()> {
        Ok(())
    }
}

/// Where an opening would end the logs of a store with waves.
#[derive(Debug, Default)]
pub struct LogEnds {
    /// By shard. Empty if an opening would refuse a log.
    pub(super) shards: Vec<Accepted>,
    /// The last flushes that are dropped because they are torn.
    pub torn: Vec<Finding>,
    /// A log that lacks its part of a durable wave.
    pub short: Option<Finding>,
}

impl LogEnds {
    /// Scans the logs of all shards.
    #[must_use]
    pub fn find(context: &ShardContext) -> Self {
        let (logs, contradiction) = open_logs(context);
        let mut ends = Self::default();
        for (log, number) in logs.into_iter().zip(0..) {
            let Ok(mut log) = log else { return Self::default() };
            let mut accepted = Accepted(log.state().segments.iter().map(|it| (*it, 0)).collect());
            let Ok(scan) = log.scan(u64::MAX, &mut accepted) else { return Self::default() };
            if scan.truncated_flushes > 0 && !drops_wave(&scan) {
                let reason = "the last flush is damaged or incomplete; its whole wave is dropped";
                ends.torn.push(Finding::damage(&context.ident(number).dir, 0, reason));
            }
            ends.shards.push(accepted);
        }
        let short = match contradiction {
            None => return ends,
            Some(Error::Corrupt { path, at, reason }) => Finding::damage(&path, at, reason),
            Some(error) => Finding::damage(&context.root, 0, error.to_string()),
        };
        Self { short: Some(short), ..Self::default() }
    }
}
