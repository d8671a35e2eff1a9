//! A Serde value is read back equal, or its write is refused. The values are random trees over Serde's data model.

use super::db::{Index, Result, Retry};
use super::shared::{HOUR, PATIENCE, futures};
use super::{open, plain};
use serde::{Deserialize, Serialize};
use slotcask::backing::Backing;
use slotcask::{AsValue, Serde, Value};
use slotcask_testing::random::Random;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::CString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)] $item)* };
}

types! {
    pub enum Node {
        Empty,
        Unit(()),
        Marker(Marker),
        Signed(i8, i16, i32, i64),
        Unsigned(Unsigned),
        Floats((f32, f64)),
        Text { flag: bool, letter: char, text: String, bytes: CString },
        Set(HashSet<u16>),
        Ip(IpAddr),
        Sockets(Ipv4Addr, SocketAddr),
        Wide(u128, i128),
        Options(Option<Option<u8>>, Option<()>),
        Seconds(#[serde(with = "two_forms")] u64),
        Skipping(Skipping),
        Even(Even),
        Guessed(Guessed),
        List(Vec<Node>),
        Keyed(HashMap<(i8, bool), Node>),
        Newtype(Newtype),
        Internal(Box<Internal>),
        Adjacent(Box<Adjacent>),
        Untagged(Box<Untagged>),
        Flat(Box<Flat>),
    }
    pub struct Marker;
    pub struct Unsigned(u8, u16, u32, u64);
    pub struct Newtype(Option<Box<Node>>);
    pub struct Inner { node: Node }
    #[serde(tag = "type")]
    pub enum Internal { Unit, Newtype(Inner), Struct { node: Node } }
    #[serde(tag = "t", content = "c")]
    pub enum Adjacent { Unit, Tuple(u8, Node), Struct { node: Node } }
    #[serde(untagged)]
    pub enum Untagged { Unit, Tuple(u8, Node), Struct { node: Node } }
    #[serde(untagged)]
    pub enum Guessed { Small(u8), Big(u64), Ip(IpAddr), Name(String), One { x: u8 }, Two { x: u8, y: u8 } }
    pub struct Flat {
        #[serde(skip_serializing_if = "Option::is_none")]
        own: Option<u8>,
        #[serde(flatten)]
        inner: Option<Inner>,
        #[serde(flatten)]
        rest: BTreeMap<String, u8>,
    }
    pub struct Skipping {
        #[serde(skip_serializing_if = "String::is_empty")]
        without_default: String,
        #[serde(skip_serializing_if = "Option::is_none", default = "seven")]
        other_default: Option<u8>,
    }
    #[serde(try_from = "u8")]
    pub struct Even(u8);
}

const fn seven() -> Option<u8> {
    Some(7)
}

impl TryFrom<u8> for Even {
    type Error = &'static str;

    fn try_from(number: u8) -> std::result::Result<Self, &'static str> {
        number.is_multiple_of(2).then_some(Self(number)).ok_or("odd")
    }
}

/// A number whose compact form is also a valid human-readable one, with another meaning.
mod two_forms {
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(seconds: &u64, to: S) -> Result<S::Ok, S::Error> {
        let scale = if to.is_human_readable() { 1 } else { 1000 };
        to.serialize_u64(seconds * scale)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        let scale = if from.is_human_readable() { 1 } else { 1000 };
        Ok(u64::deserialize(from)? / scale)
    }
}

/// A tree of up to `depth` levels. An ordinary tree has nothing that a write may refuse.
fn node(random: &mut Random, depth: u64, is_ordinary: bool) -> Node {
    let n = random.below(u64::MAX).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> random.below(64);
    let (byte, choice) = (n as u8, random.below(6) as usize);
    let ip = [IpAddr::from([10, 0, 0, byte]), IpAddr::from([n as u16; 8])][choice % 2];
    if depth == 0 {
        return match random.below(if is_ordinary { 9 } else { 18 }) {
            0 => Node::Empty,
            1 => Node::Unit(()),
            2 => Node::Signed(n as i8, n as i16, n as i32, n as i64),
            3 => Node::Unsigned(Unsigned(byte, n as u16, n as u32, n)),
            4 => Node::Floats((n as f32 / 3.0, -1.0 / n as f64)),
            5 => {
                let (text, bytes) = ("é\0".repeat(byte.into()), CString::new([byte | 1]).unwrap());
                Node::Text { flag: choice < 3, letter: byte.into(), text, bytes }
            }
            6 => Node::Set((0..n as u16 % 20).collect()),
            7 => Node::Ip(ip),
            8 => Node::Sockets((n as u32).into(), (ip, n as u16).into()),
            9 => Node::Marker(Marker),
            10 => Node::Wide(u128::from(n) << (choice * 12), -i128::from(n)),
            11 => Node::Options(
                [None, Some(None), Some(Some(byte))][choice % 3],
                (choice == 5).then_some(()),
            ),
            12 => Node::Seconds(byte.into()),
            13 => Node::Skipping(Skipping {
                without_default: "x".repeat(choice % 3),
                other_default: (choice < 4).then_some(byte),
            }),
            14 => Node::Even(Even(byte)),
            _ => Node::Guessed(match choice {
                0 => Guessed::Small(byte),
                1 => Guessed::Big(n),
                2 => Guessed::Ip(ip),
                3 => Guessed::Name(format!("10.0.0.{n}")),
                4 => Guessed::One { x: byte },
                _ => Guessed::Two { x: 1, y: byte },
            }),
        };
    }
    let kind = random.below(7);
    let mut below = || {
        let depth = random.below(depth);
        node(random, depth, is_ordinary)
    };
    match (kind, choice) {
        (0, _) => Node::List((0..choice).map(|_| below()).collect()),
        (1, _) => Node::Keyed((0..choice).map(|at| ((-(at as i8), true), below())).collect()),
        (2, _) => Node::Newtype(Newtype((choice > 0).then(|| below().into()))),
        (3, 0) => Node::Internal(Internal::Unit.into()),
        (3, 1 | 2) => Node::Internal(Internal::Newtype(Inner { node: below() }).into()),
        (3, _) => Node::Internal(Internal::Struct { node: below() }.into()),
        (4, 0) => Node::Adjacent(Adjacent::Unit.into()),
        (4, 1 | 2) => Node::Adjacent(Adjacent::Tuple(byte, below()).into()),
        (4, _) => Node::Adjacent(Adjacent::Struct { node: below() }.into()),
        (5, 0) => Node::Untagged(Untagged::Unit.into()),
        (5, 1 | 2) => Node::Untagged(Untagged::Tuple(byte, below()).into()),
        (5, _) => Node::Untagged(Untagged::Struct { node: below() }.into()),
        _ => {
            let key = if is_ordinary || byte > 40 { "other" } else { "own" };
            Node::Flat(Box::new(Flat {
                own: (choice < 3).then_some(byte),
                inner: (choice > 0).then(|| Inner { node: below() }),
                rest: [(key.to_owned(), byte)].into(),
            }))
        }
    }
}

/// Passes `count` values to `write_and_read`, which returns `None` for a refusal.
pub fn check(count: u64, mut write_and_read: impl FnMut(u64, &Node) -> Option<Node>) {
    let first = std::env::var("SLOTCASK_SEED").map_or(1, |seed| seed.parse().unwrap());
    for seed in first..first + count {
        let is_ordinary = seed % 3 == 0;
        let value = node(&mut Random(seed), seed % 7, is_ordinary);
        match write_and_read(seed, &value) {
            Some(read) => assert_eq!(read, value, "SLOTCASK_SEED={seed}"),
            None => assert!(!is_ordinary, "SLOTCASK_SEED={seed}: {value:?} is refused"),
        }
    }
    let unreadable = Node::Internal(Internal::Struct { node: Node::Wide(5, 5) }.into());
    assert_eq!(write_and_read(first + count, &unreadable), None);
}

/// Encodes and decodes a value; `None` if it is refused.
pub fn recode<T: Serialize + serde::de::DeserializeOwned>(value: &T) -> Option<T> {
    let bytes = AsValue::<Serde<T>>::to_value(value).ok()?;
    Some(Serde::<T>::of_value(&bytes).unwrap())
}

/// The result of a write; `None` if it has refused the value.
pub fn accepted<T>(written: Result<T>) -> Option<T> {
    match written.map_err(plain) {
        Err(slotcask::Error::Unstorable { .. }) => None,
        written => Some(written.unwrap()),
    }
}

#[test]
fn a_value_is_decoded_equal_or_refused() {
    check(10_000, |_, value| recode(value));
}

#[test]
fn every_way_of_writing_stores_a_value_whole_or_not_at_all() {
    let (store, _dir) = open();
    let map = store.map::<u64, Serde<Node>>("map").unwrap();
    type Write<'a> = &'a dyn Fn(u64, &Node) -> Result<()>;
    let ways: [Write<'_>; 8] = [
        &|key, value| map.put(&key, value),
        &|key, value| map.put_many(&[(key, value.clone())]),
        &|key, value| map.put_if_absent(&key, value).map(drop),
        &|key, value| map.update(&key, |_| Some(value.clone())).map(drop),
        &|key, value| map.compare_and_swap(&key, None, Some(value)).map(drop),
        &|key, value| store.transact(|tx| tx.put(&map, &key, value)),
        &|key, value| futures::run(map.put_async(&key, value)),
        &|key, value| {
            let mut batch = store.batch();
            map.put_in(&mut batch, &key, value).and_then(|()| batch.commit())
        },
    ];
    for write in ways {
        check(30, |key, value| {
            let (written, read) = (accepted(write(key, value)), map.get(&key).unwrap());
            assert_eq!(written.is_some(), read.is_some());
            read
        });
        map.clear().unwrap();
    }
    const ALL: Index<Node, u8> = Index::new("all", 1, |_| vec![0]);
    let indexed = store.indexed_map::<u64, Serde<Node>>("indexed", &[&ALL]).unwrap();
    indexed.build_indexes().unwrap();
    check(30, |_, value| {
        accepted(indexed.put(&0, value)).map(|()| indexed.get(&0).unwrap().unwrap())
    });
    let queue = store.queue::<Serde<Node>>("queue", Retry::attempts(1)).unwrap();
    let take = |_| queue.take(1, HOUR, PATIENCE).unwrap()[0].body.clone();
    check(30, |_, value| accepted(queue.push(value)).map(take));
    check(30, |_, value| accepted(store.transact(|tx| tx.push(&queue, value))).map(take));
}

macro_rules! release {
    ($name:ident: $($plan:ident),*) => {
        mod $name {
            use super::*;
            types! {
                pub enum Plan { $($plan),* }
                pub struct User(pub u64, pub Plan);
            }
            pub const PHONE: Index<User, u64> = Index::unique("phone", 1, |user| vec![user.0]);
            pub const AREA: Index<User, u64> = Index::new("area", 1, |user| vec![user.0 / 100]);
        }
    };
}
release!(old: Free);
release!(new: Free, Pro);

#[test]
fn rows_that_an_older_program_cannot_decode_leave_no_entries() {
    let (store, _dir) = open();
    let users =
        store.indexed_map::<u64, Serde<new::User>>("users", &[&new::PHONE, &new::AREA]).unwrap();
    users.build_indexes().unwrap();
    let pro = |phone| new::User(phone, new::Plan::Pro);
    users.put_many(&(0..300_u64).map(|id| (id, pro(id))).collect::<Vec<_>>()).unwrap();
    let older =
        store.indexed_map::<u64, Serde<old::User>>("users", &[&old::PHONE, &old::AREA]).unwrap();
    let check = |rows: u64| {
        assert_eq!(users.verify_indexes().unwrap(), 2 * rows);
        older.build_indexes().unwrap();
        assert_eq!(users.verify_indexes().unwrap(), 2 * rows);
        users.build_indexes().unwrap();
        assert_eq!(users.verify_indexes().unwrap(), 2 * rows);
        let (table, snapshot) =
            (users.table().rows(), Backing::snapshot(users.table().rows()).unwrap());
        let guard = table.indexes_at(&snapshot, None).unwrap().unwrap().into_owned();
        assert_eq!(
            super::db::Map::<Vec<u8>, Vec<u8>>::new(guard).iter().count() as u64,
            1 + 2 * rows,
            "the list and the entries"
        );
    };
    store.transact(|tx| tx.delete(&older, &0)).unwrap();
    check(299);
    older.put(&1, &old::User(1001, old::Plan::Free)).unwrap();
    older.put(&2, &old::User(2, old::Plan::Free)).unwrap();
    check(299);
    assert_eq!(older.delete_range(10..20).unwrap(), 10);
    users.put(&10, &pro(11)).and(users.put(&500, &pro(12))).unwrap();
    check(291);
    let unread = plain(older.get(&30).unwrap_err()).to_string();
    assert_eq!(plain(older.expire_in(&30, HOUR).unwrap_err()).to_string(), unread);
    assert_eq!(plain(older.remove(&30).unwrap_err()).to_string(), unread);
    assert_eq!((older.delete(&30).unwrap(), older.delete(&30).unwrap()), (true, false));
    check(290);
    older.clear().unwrap();
    check(0);
}
