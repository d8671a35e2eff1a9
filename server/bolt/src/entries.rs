//! The scan of one tree.

use crate::meta::Meta;
use crate::node::Node;
use crate::{Error, NODE_LEN_MAX, Result, number};
use std::collections::HashMap;
use std::io::{Read, Seek, SeekFrom};

/// The entries of a bucket.
#[derive(Debug)]
pub struct Entries<'a, R> {
    file: &'a mut R,
    meta: Meta,
    /// Pages that are still to be read, the next one last. Each has the hash of the first key that its parent names.
    ahead: Vec<(u64, Option<u64>)>,
    /// One bit for each page that was reached, in words by `page / 64`. So a cycle ends the scan.
    reached: HashMap<u64, u64>,
    leaf: Node,
    /// Index of the next element of the leaf.
    next: usize,
    last_key: Vec<u8>,
}

pub(crate) struct Entry<'a> {
    pub page: u64,
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub is_bucket: bool,
}

impl<'a, R: Read + Seek> Entries<'a, R> {
    pub(crate) fn of(file: &'a mut R, meta: Meta, leaf: Node) -> Self {
        let (ahead, reached, last_key) = Default::default();
        Self { file, meta, ahead, reached, leaf, next: 0, last_key }
    }

    pub(crate) fn at(file: &'a mut R, meta: Meta, root: u64) -> Self {
        Self { ahead: vec![(root, None)], ..Self::of(file, meta, Node::default()) }
    }

    /// Returns the next key with its value; `None` after the last.
    ///
    /// # Errors
    /// [`Error::Io`], and [`Error::Damaged`], also for a nested bucket.
    pub fn next_pair(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        match self.advance()? {
            Some(Entry { page, is_bucket: true, .. }) => {
                Err(Error::Damaged { page, reason: "it has a bucket in the place of a value" })
            }
            entry => Ok(entry.map(|entry| (entry.key, entry.value))),
        }
    }

    pub(crate) fn advance(&mut self) -> Result<Option<Entry<'_>>> {
        while self.next == self.leaf.elements.len() {
            let Some((page, first)) = self.ahead.pop() else { return Ok(None) };
            (self.leaf, self.next) = (Node::default(), 0);
            let node = self.read(page)?;
            let mut keys =
                node.elements.iter().map(|it| crate::meta::checksum(&node.bytes[it.key.clone()]));
            if first.is_some() && first != keys.clone().next() {
                return Err(Error::Damaged { page, reason: "its parent names another first key" });
            }
            if node.is_leaf {
                self.leaf = node;
                continue;
            }
            if (self.ahead.len() + node.elements.len()) as u64 > self.meta.pages {
                return Err(Error::Damaged { page, reason: "it has more children than the file" });
            }
            self.ahead.extend(node.elements.iter().rev().map(|it| (it.child, keys.next_back())));
        }
        let (Node { page, bytes, .. }, element) = (&self.leaf, &self.leaf.elements[self.next]);
        let (key, value) = (&bytes[element.key.clone()], &bytes[element.value.clone()]);
        if *key <= *self.last_key {
            return Err(Error::Damaged { page: *page, reason: "its keys are out of order" });
        }
        key.clone_into(&mut self.last_key);
        self.next += 1;
        Ok(Some(Entry { page: *page, key, value, is_bucket: element.is_bucket }))
    }

    fn read(&mut self, page: u64) -> Result<Node> {
        let (Meta { page_len, pages, .. }, damaged) =
            (self.meta, |reason| Err(Error::Damaged { page, reason }));
        if !(2..pages).contains(&page) {
            return damaged("a tree refers to it, but the file has no such page");
        }
        let mut bytes = vec![0; page_len as usize];
        self.file.seek(SeekFrom::Start(page * page_len))?;
        self.file.read_exact(&mut bytes)?;
        let count = 1 + number::<4>(&bytes, 12);
        if number::<8>(&bytes, 0) != page {
            return damaged("it has the number of another page");
        }
        if count > pages - page || count * page_len > NODE_LEN_MAX {
            return damaged("it reaches beyond the file, or has more than 128 MiB");
        }
        for page in page..page + count {
            let (word, bit) = (self.reached.entry(page / 64).or_default(), 1 << (page % 64));
            if std::mem::replace(word, *word | bit) & bit != 0 {
                return damaged("a tree refers to it twice");
            }
        }
        bytes.resize((count * page_len) as usize, 0);
        self.file.read_exact(&mut bytes[page_len as usize..])?;
        Node::parse(page, bytes)
    }
}
