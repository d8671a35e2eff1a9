//! Searches the pages for rows that their owner wants to remove.

use super::table::Pages;
use crate::keys::Keys;
use crate::scan::Direction;

impl Pages {
    /// Appends keys to `found`, beginning with the page that holds `from`. With `expired_by`, appends only the keys of
    /// rows that expire by that time, and skips pages without such rows. Stops after the page at which `work`, a number
    /// of rows and pages, is used up. Returns the key to continue from, or `None` at the end of the table.
    pub fn sweep(
        &self,
        from: &[u8],
        expired_by: Option<u64>,
        work: &mut usize,
        found: &mut Keys,
    ) -> Option<Vec<u8>> {
        let (mut next, mut is_first) = (None, true);
        self.shared().visit(Some(from), Direction::Ascending, &mut |page| {
            let page = page.read();
            if *work == 0 && page.len() > 0 && !is_first {
                next = Some(page.row(0).key.to_vec());
                return false;
            }
            is_first = false;
            let is_read = expired_by.is_none_or(|time| page.soonest() <= time);
            *work = work.saturating_sub(if is_read { page.len() + 1 } else { 1 });
            if !is_read {
                return true;
            }
            let mut soonest = u64::MAX;
            for row in (0..page.len()).map(|at| page.row(at)) {
                let expires_ms = row.expires_ms.unwrap_or(u64::MAX);
                soonest = soonest.min(expires_ms);
                if expired_by.is_none_or(|time| expires_ms <= time) {
                    found.push(row.key);
                }
            }
            page.set_soonest(soonest);
            true
        });
        next
    }
}
