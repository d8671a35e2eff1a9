//! Values decode to the value that was encoded, and invalid bytes give an error.

use slotcask_typed::{AsValue, Plain, Value};
use zerocopy::{FromBytes, Immutable, IntoBytes};

#[derive(Debug, PartialEq, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
struct Point {
    x: i32,
    y: i32,
}

#[test]
fn plain_layouts() {
    let bytes = AsValue::<Plain<Point>>::to_value(&Point { x: 1, y: -2 }).unwrap();
    assert_eq!(bytes.len(), 8);
    assert_eq!(Plain::<Point>::of_value(&bytes).unwrap(), Point { x: 1, y: -2 });
    let error = Plain::<Point>::of_value(&bytes[1..]).unwrap_err().to_string();
    assert_eq!(error, "no Plain<Point> of 8 bytes: 7 bytes");
}

#[cfg(feature = "serde")]
mod with_serde {
    use serde::{Deserialize, Serialize};
    use slotcask_typed::{AsValue, Serde, Value};
    use std::collections::BTreeMap;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Role {
        Guest,
        Member { since: u64 },
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct User {
        name: String,
        role: Role,
        visits: Option<BTreeMap<String, u32>>,
    }

    /// The same type with one field added, one removed, and the others reordered.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Later {
        role: Role,
        #[serde(default)]
        tags: Vec<String>,
        name: String,
    }

    #[test]
    fn structs_may_change() {
        let visits = Some(BTreeMap::from([("home".to_owned(), 3)]));
        let user = User { name: "ann".to_owned(), role: Role::Member { since: 9 }, visits };
        let bytes = AsValue::<Serde<User>>::to_value(&user).unwrap();
        let later = Serde::<Later>::of_value(&bytes).unwrap();
        let name = "ann".to_owned();
        assert_eq!(later, Later { role: Role::Member { since: 9 }, tags: Vec::new(), name });
        assert_eq!(Serde::<User>::of_value(&bytes).unwrap(), user);
        for len in 0..bytes.len() {
            assert!(Serde::<User>::of_value(&bytes[..len]).is_err(), "{len} bytes are no user");
        }
        assert!(Serde::<User>::of_value(&[&bytes[..], &[0]].concat()).is_err());
        assert_eq!(<Serde<User> as Value>::value_name(), "Serde<User>");
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Tree {
        below: Vec<Tree>,
    }

    #[test]
    fn a_value_that_is_stored_can_be_read_however_deep_it_is() {
        let deep = |levels: usize| {
            let leaf = Tree { below: Vec::new() };
            (1..levels).fold(leaf, |tree, _| Tree { below: vec![tree] })
        };
        let bytes = AsValue::<Serde<Tree>>::to_value(&deep(511)).unwrap();
        assert_eq!(Serde::<Tree>::of_value(&bytes).unwrap(), deep(511));
        let refused = AsValue::<Serde<Tree>>::to_value(&deep(512)).unwrap_err();
        assert!(refused.to_string().contains("1023 levels"), "{refused}");
    }

    #[test]
    fn options_that_would_be_read_as_none_are_refused() {
        type Patch = Option<Option<u32>>;
        for patch in [None, Some(Some(7))] {
            let bytes = AsValue::<Serde<Vec<Patch>>>::to_value(&vec![patch]).unwrap();
            assert_eq!(Serde::<Vec<Patch>>::of_value(&bytes).unwrap(), [patch]);
        }
        let refused = AsValue::<Serde<Vec<Patch>>>::to_value(&vec![Some(None)]).unwrap_err();
        assert!(refused.to_string().contains("Some(None)"), "{refused}");
        assert!(AsValue::<Serde<Option<()>>>::to_value(&Some(())).is_err());
    }
}
