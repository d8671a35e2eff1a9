//! The entries that a row has in some indexes.

use super::declared::Declarations;
use super::stored::Stored;
use slotcask_typed::Malformed;

/// Bytes that most rows need for their entries.
const USUAL_LEN: usize = 256;

/// Some indexes: their stored forms, and their positions among the declared ones.
#[derive(Default)]
pub(super) struct Indexes {
    pub stored: Vec<Stored>,
    pub declared: Vec<usize>,
}

/// The distinct entries of a row, sorted.
#[derive(Default)]
pub(super) struct Entries {
    bytes: Vec<u8>,
    /// Start and end of each key in `bytes`, and the position of its index in [`Indexes`].
    places: Vec<(usize, usize, usize)>,
}

/// The key of an entry, and the position of its index in [`Indexes`].
pub(super) type Entry<'a> = (&'a [u8], usize);

impl Indexes {
    pub(super) fn one(stored: &Stored, declared: usize) -> Self {
        Self { stored: vec![stored.clone()], declared: vec![declared] }
    }

    pub(super) fn entries(
        &self,
        declared: &Declarations,
        row: &[u8],
        value: &[u8],
    ) -> Result<Entries, Malformed> {
        let (mut bytes, mut places) =
            (Vec::with_capacity(USUAL_LEN), Vec::with_capacity(self.stored.len()));
        (declared.keys)(value, &self.declared, &mut |at, write_key| {
            let (index, start) = (&self.stored[at], bytes.len());
            bytes.push(index.number);
            write_key(&mut bytes);
            if !index.is_unique {
                bytes.extend_from_slice(row);
            }
            places.push((start, bytes.len(), at));
        })?;
        let key = |(start, end, _): &(usize, usize, usize)| &bytes[*start..*end];
        places.sort_unstable_by_key(key);
        places.dedup_by_key(|place| key(place));
        Ok(Entries { bytes, places })
    }
}

impl Entries {
    pub(super) fn iter(&self) -> impl Iterator<Item = Entry<'_>> + Clone {
        self.places.iter().map(|(start, end, at)| (&self.bytes[*start..*end], *at))
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.places.binary_search_by_key(&key, |(start, end, _)| &self.bytes[*start..*end]).is_ok()
    }
}
