//! A table of any kind.

use super::model::{Pair, Span};
use slotcask::{
    CaskOptions, CaskTable, Compression, LargeOptions, LargeTable, Result, Snapshot, Store, Table,
    TableOptions,
};

pub type Pairs = Box<dyn Iterator<Item = Result<Pair>>>;

/// Fixed tables have these lengths of keys and values. Packed tables are compressed, if the build can do that.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    Fixed(usize, usize),
    OrderedFixed(usize, usize),
    Cask,
    PackedCask,
    OrderedCask,
    Large,
    PackedLarge,
}

impl Kind {
    pub fn is_large(self) -> bool {
        matches!(self, Self::Large | Self::PackedLarge)
    }

    pub fn is_ordered(self) -> bool {
        self.is_large() || matches!(self, Self::OrderedFixed(..) | Self::OrderedCask)
    }

    pub fn open_or_create(self, store: &Store, name: &str) -> Any {
        let packs = cfg!(feature = "lz4") && matches!(self, Self::PackedCask | Self::PackedLarge);
        let compression = if packs { Compression::Lz4 } else { Compression::None };
        let table = match self {
            Self::Fixed(key_len, value_len) | Self::OrderedFixed(key_len, value_len) => {
                let options = TableOptions::fixed(key_len, value_len).deadlines(true);
                store.table_or_create(name, options.ordered(self.is_ordered())).map(Any::Fixed)
            }
            Self::Cask | Self::PackedCask | Self::OrderedCask => {
                let options = CaskOptions::new().compression(compression);
                store.cask_or_create(name, options.ordered(self.is_ordered())).map(Any::Cask)
            }
            Self::Large | Self::PackedLarge => {
                let options = LargeOptions::new().compression(compression);
                store.large_or_create(name, options).map(Any::Large)
            }
        };
        table.unwrap()
    }
}

#[derive(Clone)]
pub enum Any {
    Fixed(Table),
    Cask(CaskTable),
    Large(LargeTable),
}

/// Runs the same code for each kind of table. `Fixed | Cask:` in front names the only kinds that can occur. With
/// `table at snapshot`, the code gets the table's view if that option has a snapshot.
macro_rules! on {
    ($($kind:ident)|+: $any:expr, $table:ident => $call:expr) => {
        match &$any {
            $(Any::$kind($table) => $call,)+
            #[allow(unreachable_patterns)]
            _ => unreachable!("this kind of table lacks the call"),
        }
    };
    ($($kind:ident)|+: $any:expr, $table:ident at $snapshot:expr => $call:expr) => {
        match $snapshot {
            None => on!($($kind)|+: $any, $table => $call),
            Some(snapshot) => on!($($kind)|+: $any, table => {
                let $table = table.at(snapshot);
                $call
            }),
        }
    };
    ($any:expr, $($rest:tt)+) => { on!(Fixed | Cask | Large: $any, $($rest)+) };
}
pub(crate) use on;

impl Any {
    pub fn len(&self) -> u64 {
        match self {
            Self::Large(table) => table.len().unwrap(),
            _ => on!(Fixed | Cask: self, table => table.len()),
        }
    }

    /// All pairs of one moment, in any order.
    pub fn iter(&self, snapshot: Option<&Snapshot>) -> Pairs {
        match self {
            Self::Large(_) => {
                on!(Large: self, table at snapshot => Box::new(table.scan().unwrap()))
            }
            _ => on!(Fixed | Cask: self, table at snapshot => Box::new(table.iter())),
        }
    }

    pub fn range(&self, snapshot: Option<&Snapshot>, span: &Span, descends: bool) -> Pairs {
        on!(self, table at snapshot => {
            let range = table.range(span.clone()).unwrap();
            Box::new(if descends { range.descending() } else { range })
        })
    }
}
