//! The writes of the tour, and their comparison with a table.
//!
//! Write `n` stores row `n % count`, so even one row keeps the leader busy. Its value begins with `n`, so an older
//! value cannot hide a lost write.

use super::Result;
use slotcask::Table;
use std::path::Path;

const NUMBER_LEN: usize = size_of::<usize>();
const FILE: &str = "tour-rows";

/// At least one row, with distinct keys. Keys and values are padded with zeros to one size each.
pub(crate) struct Rows {
    key_len: usize,
    row_len: usize,
    bytes: Vec<u8>,
}

impl Rows {
    pub(super) fn padded(pairs: &[(Vec<u8>, Vec<u8>)], key_len: usize, value_len: usize) -> Self {
        let row_len = key_len + value_len;
        let mut bytes = vec![0; pairs.len() * row_len];
        for (row, (key, value)) in bytes.chunks_mut(row_len).zip(pairs) {
            row[..key.len()].copy_from_slice(key);
            row[key_len..][..value.len()].copy_from_slice(value);
        }
        Self { key_len, row_len, bytes }
    }

    /// Saves the rows for the leader's process.
    pub(super) fn save(&self, directory: &Path) -> Result<()> {
        let parts = [&self.key_len.to_le_bytes(), &self.row_len.to_le_bytes(), &self.bytes[..]];
        Ok(std::fs::write(directory.join(FILE), parts.concat())?)
    }

    pub(super) fn load(directory: &Path) -> Result<Self> {
        let file = std::fs::read(directory.join(FILE))?;
        let (key_len, rest) = split_number(&file)?;
        let (row_len, bytes) = split_number(rest)?;
        Ok(Self { key_len, row_len, bytes: bytes.to_vec() })
    }

    pub(crate) fn count(&self) -> usize {
        self.bytes.len() / self.row_len
    }

    pub(crate) fn key_len(&self) -> usize {
        self.key_len
    }

    pub(crate) fn value_len(&self) -> usize {
        NUMBER_LEN + self.row_len - self.key_len
    }

    /// The key of write `n`.
    pub(crate) fn key(&self, n: usize) -> &[u8] {
        &self.row(n)[..self.key_len]
    }

    /// The value of write `n`.
    pub(crate) fn value(&self, n: usize) -> Vec<u8> {
        [&n.to_le_bytes(), &self.row(n)[self.key_len..]].concat()
    }

    fn row(&self, n: usize) -> &[u8] {
        &self.bytes[n % self.count() * self.row_len..][..self.row_len]
    }

    pub(crate) fn describe(&self, row: usize, value: &[u8]) -> String {
        format!("{} = {}", show(self.key(row)), show(&value[NUMBER_LEN..]))
    }

    /// Checks that `table` has the first `acknowledged` writes, any of the next `in_flight`, and nothing else.
    /// Returns its number of rows.
    pub(crate) fn check(
        &self,
        table: &Table,
        acknowledged: usize,
        in_flight: usize,
    ) -> Result<u64> {
        let mut found = 0;
        for row in 0..self.count() {
            let key = self.key(row);
            let mut first_missing = row;
            if let Some(value) = table.get(key)? {
                let (n, _) = split_number(&value)?;
                if n >= acknowledged + in_flight || key != self.key(n) || value != self.value(n) {
                    return Err(format!("{} has a value that was never written", show(key)).into());
                }
                first_missing = n + self.count();
                found += 1;
            }
            if first_missing < acknowledged {
                return Err(format!("an acknowledged write of {} is lost", show(key)).into());
            }
        }
        if table.len() != found {
            return Err(format!("the table has {} rows instead of {found}", table.len()).into());
        }
        Ok(found)
    }
}

fn split_number(bytes: &[u8]) -> Result<(usize, &[u8])> {
    let (number, rest) = bytes.split_first_chunk().ok_or("a number is cut short")?;
    Ok((usize::from_le_bytes(*number), rest))
}

/// Quotes the first 30 characters, without padding, and escapes control characters.
pub(super) fn show(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let mut characters = text.trim_end_matches('\0').chars();
    let start: String = characters.by_ref().take(30).collect();
    format!("{start:?}{}", if characters.next().is_some() { "..." } else { "" })
}
