//! Serde values: bulk loads, values of earlier releases, and types that change a value on purpose.

use super::open;
use super::shared_values::{Internal, Node, Untagged, accepted, check, recode};
use crate::alone::alone;
use serde::{Deserialize, Deserializer, Serialize};
use slotcask::{AsValue, Serde, Value};
use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};
use std::io::{Read, Seek};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

#[test]
fn a_load_stores_a_value_whole_or_not_at_all() {
    let (store, _dir) = open();
    check(20, |key, value| {
        let loaded = store.load_map::<u64, Serde<Node>>(&key.to_string(), [(key, value.clone())]);
        accepted(loaded).map(|map| map.get(&key).unwrap().unwrap())
    });
}

#[test]
fn variants_count_as_levels_inside_a_tagged_enum() {
    let run = || {
        for (levels, is_stored) in [(500, true), (600, false)] {
            let node = (0..levels).fold(Node::Empty, |node, _| Node::List(vec![node]));
            let value = Internal::Struct { node };
            assert!(recode(&value) == is_stored.then_some(value));
        }
    };
    std::thread::Builder::new().stack_size(64 << 20).spawn(run).unwrap().join().unwrap();
}

#[test]
fn compact_addresses_in_tagged_enums_are_read() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "t")]
    enum Event {
        A { ip: IpAddr, n: [u8; 4] },
        B { ip: Ipv4Addr, to: SocketAddr },
    }
    let read = |bytes: &[u8]| Serde::<Event>::of_value(bytes).unwrap();
    let ip = Ipv4Addr::LOCALHOST;
    assert_eq!(
        read(b"\x83\xa1t\xa1A\xa2ip\x81\xa2V4\x94\x7f\0\0\x01\xa1n\x94\x01\x02\x03\x04"),
        Event::A { ip: ip.into(), n: [1, 2, 3, 4] }
    );
    assert_eq!(
        read(b"\x83\xa1t\xa1B\xa2ip\x94\x7f\0\0\x01\xa2to\x81\xa2V4\x92\x94\x7f\0\0\x01\x50"),
        Event::B { ip, to: (ip, 80).into() }
    );
    let compact = AsValue::<Serde<Ipv4Addr>>::to_value(&ip).unwrap();
    assert_eq!(compact, b"\x94\x7f\0\0\x01", "a readable value keeps its bytes");
    assert!(Serde::<String>::of_value(&compact).is_err());
}

#[test]
fn an_untagged_variant_that_an_earlier_one_hides_is_refused() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Id {
        User(u64),
        Group(u64),
    }
    assert_eq!((recode(&Id::User(1)), recode(&Id::Group(1))), (Some(Id::User(1)), None));
    assert_eq!(recode(&Cow::Borrowed("text")).unwrap(), "text");
}

#[test]
fn a_borrowed_value_may_come_back_owned() {
    assert_eq!(*recode(&Cow::Borrowed(&Internal::Unit)).unwrap(), Internal::Unit);
    assert_eq!(*recode(&Cow::Borrowed(&Untagged::Unit)).unwrap(), Untagged::Unit);
}

#[test]
fn a_type_may_skip_and_tidy_its_own_fields() {
    fn distinct<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        let mut all = Vec::deserialize(from)?;
        all.dedup();
        Ok(all)
    }
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Row {
        #[serde(skip)]
        cache: u8,
        #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
        peer: Option<IpAddr>,
        #[serde(deserialize_with = "distinct")]
        tags: Vec<u8>,
    }
    let row = Row { cache: 1, peer: Some([1; 4].into()), tags: vec![3, 3] };
    assert_eq!(recode(&row), Some(Row { tags: vec![3], ..Row::default() }));
    assert!(recode(&f64::NAN).unwrap().is_nan());
}

#[test]
fn a_field_that_is_read_under_another_name_is_refused() {
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all(serialize = "camelCase"), default)]
    struct Row {
        user_name: String,
        user_id: Option<u64>,
        total_cents: u64,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Computed {
        #[serde(rename(serialize = "n"), alias = "n")]
        count: u8,
        #[serde(skip_deserializing)]
        total: u8,
        #[serde(skip_serializing, default)]
        legacy: u8,
    }
    for row in [
        Row { user_name: "ann".into(), ..Row::default() },
        Row { user_id: Some(7), ..Row::default() },
        Row { total_cents: 5, ..Row::default() },
    ] {
        assert_eq!(recode(&row), None);
        assert_eq!(recode(&vec![Row::default(), row]), None);
    }
    assert_eq!(recode(&Computed { count: 1, total: 2, legacy: 3 }).unwrap().count, 1);
}

#[test]
fn a_change_that_may_be_on_purpose_is_logged_once() {
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Inner {
        #[serde(rename(serialize = "n"), default)]
        count: u8,
    }
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        inner: Inner,
    }
    alone(|| {
        let mut file = tempfile::tempfile().unwrap();
        tracing_subscriber::fmt().with_writer(file.try_clone().unwrap()).init();
        let mut log = || {
            let mut text = String::new();
            file.rewind().and_then(|()| file.read_to_string(&mut text)).unwrap();
            text
        };
        check(1000, |_, value| recode(value));
        assert!(recode(&Flattened::default()).is_some());
        assert_eq!(log(), "", "equal values need no warning");
        (1..3).for_each(|count| assert!(recode(&Flattened { inner: Inner { count } }).is_some()));
        assert!(log().lines().count() == 1 && log().contains("Flattened"), "{}", log());
    });
}

#[test]
fn a_list_that_is_read_as_a_set_is_refused() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Items<S> {
        Set(S),
        List(Vec<u8>),
    }
    assert_eq!(recode(&[Items::<BTreeSet<u8>>::List(vec![3, 1, 2])]), None);
    assert_eq!(recode(&[Items::<HashSet<u8>>::List(vec![3, 3])]), None);
    assert!(recode(&[Items::Set(HashSet::from([3, 1, 2]))]).is_some());
}

#[test]
fn a_hash_set_may_be_written_as_one_string() {
    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    #[serde(from = "String", into = "String")]
    struct Letters(HashSet<char>);
    impl From<String> for Letters {
        fn from(text: String) -> Self {
            Self(text.chars().collect())
        }
    }
    impl From<Letters> for String {
        fn from(letters: Letters) -> Self {
            letters.0.into_iter().collect()
        }
    }
    assert!((0..100).all(|_| recode(&Letters::from("ab".to_owned())).is_some()));
}
