//! Finds old bases that have lost their object `done`, and so look like bases that were never completed.
//!
//! Two things prove that such a base has existed: a chunk says that its writer knew of a base, or a mark of retention
//! names it.

use crate::error::{Error, Result};
use crate::names::{ChunkName, DONE, GROUP, LineId};
use crate::survey::{Chain, Survey};
use std::collections::BTreeSet;

impl Survey {
    /// Returns the errors of the small objects that cannot be read, and of the old bases that are gone.
    pub(crate) fn losses(&self) -> Result<Vec<Error>> {
        let mut lost = self.lost_chains()?;
        for chain in &self.chains {
            lost.extend(self.lost_start(chain)?);
        }
        let troubles = self.troubles.iter().map(|(_, error)| error.clone());
        Ok(troubles.chain(lost.into_iter().map(|line| self.missing_base(line))).collect())
    }

    pub(crate) fn missing_base(&self, line: LineId) -> Error {
        self.bucket.missing(&format!("{}/*/{DONE}", line.bases()))
    }

    /// Returns a line of the chain that had a base before the chain's oldest one, unless retention has retired that base.
    fn lost_start(&self, chain: &Chain) -> Result<Option<LineId>> {
        let (line, number, _) = chain.bases[0];
        // The earlier base may belong to a line that cannot be read, which is a trouble already.
        if self.floor().is_some_and(|floor| (floor.line, floor.base) >= (line, number))
            || self.troubles.iter().any(|(id, _)| *id <= line)
        {
            return Ok(None);
        }
        let first = self.base(line, number).first;
        for (owner, until) in chain.links.iter().filter(|(owner, _)| *owner <= line) {
            let Some(last) = first.min(*until).checked_sub(1) else { continue };
            let chunks = self.bucket.chunks_in(*owner, last / GROUP)?;
            if self
                .knew_a_base(chunks.iter().map(|(name, _)| *name).find(|it| it.number == last))?
            {
                return Ok(Some(*owner));
            }
        }
        Ok(None)
    }

    /// Returns one line for each older chain that has lost all its bases.
    fn lost_chains(&self) -> Result<BTreeSet<LineId>> {
        let (mut lost, floor) = (BTreeSet::new(), self.floor());
        let Some(newest) = self.chains.first().map(Chain::head) else { return Ok(lost) };
        let links = self.chains.iter().flat_map(|chain| &chain.links);
        let used: BTreeSet<LineId> = links.map(|(id, _)| *id).collect();
        for (head, found) in self.lines.range(..newest) {
            if used.contains(head) || self.chain_of(*head).is_some() {
                continue;
            }
            let links = self.links_of(*head);
            let (root, has) = (links[0].0, |line| links.iter().any(|(id, _)| *id == line));
            if self.troubles.iter().any(|(id, _)| has(*id)) {
                continue;
            }
            if let Some(floor) = floor.filter(|floor| floor.line >= root) {
                let is_marked = |(number, _): &(u64, _)| *number == floor.base;
                if has(floor.line) && !self.lines[&floor.line].bases.iter().any(is_marked) {
                    lost.insert(floor.line);
                }
            } else if self.lines[&root].line.parent.is_none() && self.knew_a_base(found.end.last)? {
                lost.insert(root);
            }
        }
        Ok(lost)
    }

    /// Returns whether the chunk can be read, and says that its writer knew of a base.
    fn knew_a_base(&self, chunk: Option<ChunkName>) -> Result<bool> {
        match chunk.map(|name| self.bucket.head_of(name)) {
            Some(Err(error @ Error::Unavailable { .. })) => Err(error),
            head => Ok(matches!(head, Some(Ok(head)) if head.has_base)),
        }
    }
}
