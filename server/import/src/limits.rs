//! The limits of the target, and upper bounds on what a value needs of them.

use crate::check::PIECE_LEN;
use crate::error::{OTHER_GROUP, describe};
use crate::load::{PIECE_SIZE, WHOLE_STRING_MAX, now_ms};
use crate::{Connection, Error, Reply, Share, fields, replay};
use slotcask_groups::hash_slot;
use slotcask_rdb::{Group, Item, Key, Kind, StreamId};

/// Limits of every server.
const DATABASES: u64 = 16;
const STRING_LEN_MAX: usize = 512 << 20;
const ROW_MAX: usize = 16 << 20;

/// Maximum bytes of a large piece.
const LARGE_PIECE_MAX: usize = 32 << 20;

/// Bytes that a row, transaction or command needs besides its key and its items, at most.
const REST: usize = 1024;

/// Members of a collection share rows by a secret hash, about one or two in each if they are long. This many of the longest
/// must fit one row; more meet in fewer than one row of a million.
const NEIGHBOURS: usize = 12;

/// The limits that depend on the target's store and options.
#[derive(Debug)]
pub struct Limits {
    /// Bytes of a collection, if values cannot have parts.
    unsplit: Option<usize>,
    transaction: usize,
    request: usize,
    is_cluster: bool,
    /// Bytes of a key and of a value in the table of database 0.
    table: (usize, usize),
    /// The reason why the target takes only strings and short lists in database 0.
    no_types: Option<String>,
    /// The reason why fields cannot expire there.
    no_field_expiry: Option<String>,
    /// The time of a cluster that is ahead of its clocks, or 0. It refuses earlier dates.
    ahead_ms: i64,
    /// Set if the target has the rules of Redis Cluster.
    pub share: Option<Share>,
}

impl Limits {
    /// Asks the target. A follower refuses this, as it does any write.
    pub fn of(target: &mut Connection) -> Result<Self, Error> {
        use Reply::Integer;
        let mut answer = target.ask(&[b"SLOTCASK.EXTEND", b"limits", b""]);
        // One group owns that word as a key. The others answer in upper case, which only tools that know groups send.
        if matches!(&answer, Err(Error::Refused { answer, .. }) if answer.starts_with("MOVED")) {
            answer = target.ask(&[b"SLOTCASK.EXTEND", b"LIMITS", b""]);
        }
        let fields = match answer {
            Err(Error::Refused { answer, .. }) if answer.starts_with("READONLY") => {
                return Err(Error::ReadOnly);
            }
            Ok(Reply::Array(fields)) => fields,
            other => return Err(other.err().unwrap_or(Error::Foreign(crate::Side::Target))),
        };
        let [
            Integer(unsplit),
            Integer(transaction),
            Integer(request),
            Integer(key),
            Integer(value),
            reason,
            ..,
        ] = &fields[..]
        else {
            return Err(target.foreign());
        };
        let size = |number: &i64| usize::try_from(*number).unwrap_or(0);
        Ok(Self {
            unsplit: usize::try_from(*unsplit).ok(),
            transaction: size(transaction),
            request: size(request),
            is_cluster: target.info("cluster")?.iter().any(|(name, _)| name == "raft_role"),
            table: (size(key), size(value)),
            ahead_ms: if let Some(Integer(time)) = fields.get(7) { *time } else { 0 },
            share: Share::of(target)?,
            no_field_expiry: match fields.get(6) {
                Some(Reply::Bulk(text)) => Some(String::from_utf8_lossy(text).into_owned()),
                Some(_) => None,
                None => Some("expiry times of hash fields need a newer release".into()),
            },
            no_types: match reason {
                Reply::Bulk(text) => Some(String::from_utf8_lossy(text).into_owned()),
                _ => None,
            },
        })
    }

    /// Maximum bytes of a large piece. A cluster gets none: all its writes would wait, and a long entry can cost its
    /// leader the lead.
    pub fn large_piece_max(&self) -> usize {
        if self.is_cluster { 0 } else { LARGE_PIECE_MAX.min(self.request.saturating_sub(REST)) }
    }

    /// Returns whether any two keys fit one transaction. A target without parts may have shards without waves.
    pub const fn has_transactions(&self) -> bool {
        self.unsplit.is_none()
    }

    /// Number of databases.
    pub const fn databases(&self) -> u64 {
        if self.share.is_some() { 1 } else { DATABASES }
    }

    /// The reason why a later database is refused, as the rest of a sentence.
    pub fn no_place(&self) -> String {
        let cause = if self.share.is_some() { "with --redis-cluster, " } else { "" };
        format!("has no place: {cause}the last database is {}", self.databases() - 1)
    }

    /// Returns whether a key belongs to the target's group.
    pub fn owns(&self, name: &[u8]) -> bool {
        self.share.as_ref().is_none_or(|it| it.hash_slots.has_key(name))
    }

    /// Fails for a key of another group.
    pub fn admit_owner(&self, database: u64, name: &[u8]) -> Result<(), Error> {
        let refusal =
            || Error::Unable { key: describe(database, name), reason: OTHER_GROUP.into() };
        self.owns(name).then_some(()).ok_or_else(refusal)
    }

    /// Returns whether one command may use both keys.
    pub fn joins(&self, one: &[u8], other: &[u8]) -> bool {
        self.share.is_none() || hash_slot::of(one) == hash_slot::of(other)
    }

    /// Maximum bytes of a key's name in a database.
    pub const fn name_max(&self, database: u64) -> usize {
        if database == 0 { self.table.0 } else { 65_535 }
    }

    /// Fails if the target would refuse a command for its sizes or its time. `key` has the source's database, and `database` is the target's.
    pub fn admit_write(
        &self,
        key: (u64, &[u8]),
        database: u64,
        words: &[Vec<u8>],
    ) -> Result<(), Error> {
        let is = |names: &[&str]| {
            words
                .first()
                .is_some_and(|name| names.iter().any(|it| name.eq_ignore_ascii_case(it.as_bytes())))
        };
        if self.ahead_ms > 0 {
            self.admit_times(key, replay::expiry_of(words).flatten())?;
        }
        let has_parts = self.unsplit.is_none()
            && is(&["SET", "SETNX", "GETSET", "MSET", "MSETNX", "APPEND", "SETRANGE", "PFADD"]);
        let (lens, row_max) = (|| words.iter().map(Vec::len), self.transaction.min(ROW_MAX));
        // The bytes that must fit one row together.
        let added = match self.unsplit {
            _ if is(&["XADD"]) => lens().skip(3).sum(),
            Some(_) if is(&["ZADD"]) => lens().skip(2).rev().step_by(2).sum(),
            Some(_) if is(&["LPUSH", "RPUSH", "SADD", "HSET", "HMSET", "HSETEX"]) => {
                lens().skip(2).sum()
            }
            _ => 0,
        };
        let sizes = [
            ("a name", key.1.len(), self.name_max(database)),
            (
                "a value",
                lens().max().unwrap_or(0),
                if has_parts { STRING_LEN_MAX } else { row_max },
            ),
            ("new elements", added, self.unsplit.unwrap_or(row_max).min(row_max)),
            ("a command", lens().sum(), self.request),
        ];
        sizes.into_iter().find(|(_, size, max)| size > max).map_or(Ok(()), |(what, size, max)| {
            let reason = format!("has {what} of {size} bytes, and the limit is {max}");
            Err(Error::Limit { key: describe(key.0, key.1), reason })
        })
    }

    /// Fails for a future expiry time that the target has passed.
    fn admit_times(
        &self,
        key: (u64, &[u8]),
        times: impl IntoIterator<Item = i64>,
    ) -> Result<(), Error> {
        if !times.into_iter().any(|at_ms| at_ms <= self.ahead_ms && at_ms > now_ms()) {
            return Ok(());
        }
        let seconds = (self.ahead_ms - now_ms()) / 1000;
        let reason = format!(
            "it would expire early, because the cluster's time is {seconds} seconds ahead of its clocks"
        );
        Err(Error::Unable { key: describe(key.0, key.1), reason })
    }

    /// Fails if no field can expire in the target.
    pub fn admit_field_expiry(&self, database: u64, name: &[u8]) -> Result<(), Error> {
        self.no_field_expiry
            .clone()
            .map_or(Ok(()), |reason| Err(Error::Unable { key: describe(database, name), reason }))
    }

    /// Fails if the target could refuse a key in `database`.
    pub fn admit(&self, key: &Key, database: u64, needs: &Needs) -> Result<(), Error> {
        let name = || describe(key.database, &key.name);
        let refuse = |reason: String| Err(Error::Limit { key: name(), reason });
        let within = |what: &str, size: usize, max: usize| match size > max {
            true => refuse(format!("has {what} of {size} bytes, and the limit is {max}")),
            false => Ok(()),
        };
        if database >= self.databases() {
            return refuse(self.no_place());
        }
        self.admit_owner(key.database, &key.name)?;
        let (key_max, value_max) =
            (self.name_max(database), if database == 0 { self.table.1 } else { ROW_MAX });
        // A transaction has the name in the key's row, in that of its parts' owner, and in a keyspace event.
        within("a name", key.name.len(), key_max.min(self.transaction / 4))?;
        let (is_string, row_max) =
            (key.kind == Kind::String, self.transaction.min(ROW_MAX).saturating_sub(REST));
        if is_string {
            within("a value", needs.item, STRING_LEN_MAX)?;
            if value_max < ROW_MAX {
                within("a value", needs.item, value_max)?;
            }
        } else {
            within("an element", needs.item, row_max)?;
            within(
                "its longest members, which may share a row,",
                needs.names.iter().sum(),
                row_max,
            )?;
        }
        if let Some(answer) = &self.no_types
            && (database > 0 || !is_string && key.kind != Kind::List)
        {
            return Err(Error::Unable { key: name(), reason: answer.clone() });
        }
        if needs.has_field_expiry {
            self.admit_field_expiry(key.database, &key.name)?;
        }
        // A replayed `RESTORE` has a postponed time.
        let times = key.expires_at_ms.map(|it| replay::original(it).unwrap_or(it));
        self.admit_times(
            (key.database, &key.name),
            times.into_iter().chain(needs.first_expiry_ms),
        )?;
        if let Some(collection_max) = self.unsplit {
            let room = row_max.saturating_sub(2 * key.name.len());
            let max = if is_string { room } else { collection_max.min(room) };
            if needs.items.max(needs.groups) > max {
                return Err(Error::Unsplit { key: name(), max });
            }
        }
        let (whole, piece) = (needs.items + needs.groups, PIECE_SIZE + 64 * PIECE_LEN);
        let payload = match needs.item {
            item if is_string && item > WHOLE_STRING_MAX => PIECE_SIZE,
            item => item.max(whole.min(piece)),
        };
        match payload + key.name.len() + REST / 4 {
            size if size > self.request => Err(Error::Unable {
                key: name(),
                reason: format!("a command of {size} bytes exceeds its --request-max"),
            }),
            _ => Ok(()),
        }
    }
}

/// Upper bounds on the stored bytes of a value.
#[derive(Debug, Default)]
pub struct Needs {
    pub has_field_expiry: bool,
    /// A replay would move the expiry time of a field.
    pub has_distant_time: bool,
    /// The earliest future expiry time of a field.
    first_expiry_ms: Option<i64>,
    /// The largest item.
    item: usize,
    /// All items but consumer groups.
    items: usize,
    groups: usize,
    /// The longest members, fields, and names of groups and consumers, in ascending order.
    names: [usize; NEIGHBOURS],
}

impl Needs {
    pub fn add(&mut self, kind: Kind, item: Item<'_>, expires_at_ms: Option<u64>) {
        if let Some(at_ms) = expires_at_ms.map(|it| i64::try_from(it).unwrap_or(i64::MAX)) {
            let postponed = fields::postponed(at_ms);
            self.has_field_expiry = true;
            self.has_distant_time |= postponed != at_ms && fields::may_be_moved(postponed);
            if self.first_expiry_ms.is_none_or(|first| at_ms < first) && at_ms > now_ms() {
                self.first_expiry_ms = Some(at_ms);
            }
        }
        // A length takes one more byte for each seven bits.
        let longer = |bytes: &[u8]| bytes.len().max(1).ilog2() as usize / 7;
        let rest = match item {
            Item::String(_) => 0,
            Item::Element(_) if kind == Kind::List => 4,
            Item::Element(name) | Item::Scored(name, _) => {
                self.add_name(name);
                5 + longer(name)
            }
            Item::Field(name, value) => {
                self.add_name(name);
                // A field that expires is stored again, with its time, in the order of times.
                let again = expires_at_ms.map_or(0, |_| name.len() + 32);
                5 + longer(name) + longer(value) + again
            }
            Item::Entry(_, words) => 7 + words.iter().map(|word| longer(word)).sum::<usize>(),
            Item::State(_) => return,
            Item::Group(group) => return self.add_group(group),
        };
        self.item = self.item.max(item.size() + rest);
        self.items += item.size() + rest;
    }

    fn add_name(&mut self, name: &[u8]) {
        let size = name.len() + 32;
        if size > self.names[0] {
            self.names[0] = size;
            self.names.sort_unstable();
        }
    }

    /// A consumer and a pending entry are stored twice each.
    fn add_group(&mut self, group: &Group) {
        let len = |number: u64| 9 - number.leading_zeros() as usize / 8;
        let id_len = |id: StreamId| len(id.ms) + len(id.sequence);
        self.add_name(&group.name);
        self.groups += group.name.len() + 48;
        for consumer in &group.consumers {
            self.add_name(&consumer.name);
            self.item = self.item.max(group.name.len() + consumer.name.len());
            self.groups += 2 * consumer.name.len() + 48;
            self.groups += consumer.pending.iter().map(|it| 28 + 2 * id_len(it.id)).sum::<usize>();
        }
    }
}
