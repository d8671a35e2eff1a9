//! Transactions. All comparisons, also nested ones, see the state before the transaction.

use crate::error::{Error, Result};
use crate::past::Detail;
use crate::rows::Entry;
use crate::span::Span;
use crate::view::View;
use crate::wire::{
    Compare, Op, OpResult, Operand, PutRequest, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use std::cmp::Ordering;

/// The branch that the comparisons of a transaction have selected.
struct Branch<'a> {
    succeeded: bool,
    /// The operations. A nested transaction is paired with its selected branch.
    steps: Vec<(&'a Op, Option<Branch<'a>>)>,
}

impl Branch<'_> {
    /// Visits all operations that will run.
    fn each(&self, visit: &mut dyn FnMut(&Op) -> Result<()>) -> Result<()> {
        self.steps.iter().try_for_each(|(op, nested)| match nested {
            Some(nested) => nested.each(visit),
            None => visit(op),
        })
    }
}

impl View<'_> {
    /// Evaluates a transaction. On a view for reads, it must have no puts and no deletes.
    ///
    /// # Errors
    /// The errors of its operations.
    pub fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse> {
        let branch = self.select(request)?;
        // Errors of puts come before those of ranges, as in etcd.
        branch.each(&mut |op| if let Op::Put(put) = op { self.admit(put) } else { Ok(()) })?;
        branch.each(&mut |op| match op {
            // Inside a transaction, a negative revision can count as compacted. A standalone range reads the current
            // revision.
            Op::Range(range) if range.revision != 0 && range.revision < self.state.compacted => {
                Err(Error::Compacted)
            }
            Op::Range(range) => self.readable(range.revision).map(drop),
            _ => Ok(()),
        })?;
        let response = self.run(&branch)?;
        Ok(TxnResponse { header: ResponseHeader::at(self.revision()), ..response })
    }

    fn admit(&self, put: &PutRequest) -> Result<()> {
        if (put.ignore_value || put.ignore_lease)
            && self.latest(&put.key)?.is_none_or(|entry| entry.version == 0)
        {
            return Err(Error::KeyNotFound);
        }
        self.require_lease(put.lease)
    }

    fn select<'a>(&self, request: &'a TxnRequest) -> Result<Branch<'a>> {
        let mut succeeded = true;
        for compare in &request.compare {
            succeeded = succeeded && self.holds(compare)?;
        }
        let ops = if succeeded { &request.success } else { &request.failure };
        let steps = ops.iter().filter_map(|op| op.request.as_ref()).map(|op| match op {
            Op::Txn(nested) => Ok((op, Some(self.select(nested)?))),
            _ => Ok((op, None)),
        });
        Ok(Branch { succeeded, steps: steps.collect::<Result<_>>()? })
    }

    fn run(&mut self, branch: &Branch<'_>) -> Result<TxnResponse> {
        let mut responses = Vec::with_capacity(branch.steps.len());
        for (op, nested) in &branch.steps {
            let response = match op {
                Op::Range(range) => Some(OpResult::Range(self.range(range)?)),
                Op::Put(put) => Some(OpResult::Put(self.put(put)?)),
                Op::Delete(delete) => Some(OpResult::Delete(self.delete(delete, false)?)),
                Op::Txn(_) => {
                    nested.as_ref().map(|it| self.run(it)).transpose()?.map(OpResult::Txn)
                }
            };
            responses.push(ResponseOp { response });
        }
        Ok(TxnResponse { header: ResponseHeader::at(0), succeeded: branch.succeeded, responses })
    }

    /// A comparison holds if it is true for every key in its range. In an empty range, all numbers count as 0 and value
    /// comparisons fail.
    fn holds(&self, compare: &Compare) -> Result<bool> {
        let mut holds = None;
        let span = Span::new(&compare.key, &compare.range_end);
        self.each(&span, self.revision(), Detail::Entry, &mut |_, entry| {
            let order = match (compare.target, &compare.operand) {
                (Compare::VALUE, Some(Operand::Value(value))) => {
                    self.record(entry.position)?.kv.value.cmp(value)
                }
                (Compare::VALUE, _) => self.record(entry.position)?.kv.value.len().cmp(&0),
                _ => compare.order_of_numbers(&entry),
            };
            Ok(*holds.insert(compare.accepts(order)))
        })?;
        let of_no_key = || compare.accepts(compare.order_of_numbers(&Entry::default()));
        Ok(holds.unwrap_or_else(|| compare.target != Compare::VALUE && of_no_key()))
    }
}

impl Compare {
    /// Compares the target field with the operand. An operand whose kind differs from the target counts as 0.
    fn order_of_numbers(&self, entry: &Entry) -> Ordering {
        let found = match self.target {
            Self::VERSION => entry.version,
            Self::CREATE => entry.create_revision,
            Self::MOD => entry.position.revision,
            Self::LEASE => entry.lease,
            _ => 0,
        };
        match (self.target, &self.operand) {
            (Self::VERSION, Some(Operand::Version(number)))
            | (Self::CREATE, Some(Operand::Create(number)))
            | (Self::MOD, Some(Operand::Mod(number)))
            | (Self::LEASE, Some(Operand::Lease(number))) => found.cmp(number),
            _ => found.cmp(&0),
        }
    }

    const fn accepts(&self, order: Ordering) -> bool {
        match self.result {
            Self::EQUAL => order.is_eq(),
            Self::GREATER => order.is_gt(),
            Self::LESS => order.is_lt(),
            Self::NOT_EQUAL => order.is_ne(),
            _ => true,
        }
    }
}
