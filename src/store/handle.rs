//! The counted reference by which tables, batches and iterators keep their store open.

use super::{Store, StoreInner};
use slotcask_io::Handle;
use std::ops::Deref;

/// A reference to a store. Dropping the last one closes the store.
#[derive(Debug, Clone)]
pub(crate) struct StoreHandle(pub(super) Handle<StoreInner>);

impl StoreHandle {
    /// See [`Handle::local`].
    #[inline]
    pub(crate) fn local(&self) -> Self {
        Self(self.0.local())
    }

    /// The public handle of the same store.
    pub(crate) fn to_store(&self) -> Store {
        Store { inner: self.clone() }
    }

    /// Returns whether both refer to the same opening of a store.
    #[inline]
    pub(crate) fn is(&self, other: &Self) -> bool {
        Handle::ptr_eq(&self.0, &other.0)
    }
}

impl Deref for StoreHandle {
    type Target = StoreInner;

    #[inline(always)]
    fn deref(&self) -> &StoreInner {
        &self.0
    }
}
