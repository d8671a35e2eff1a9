//! Tests of rules, their limits and their rows.

use crate::acl::login::Failures;
use crate::acl::{UserOptions, Users, catalogue};
use crate::commands::find;
use crate::rules::call::Call;
use crate::rules::rows;
use crate::rules::user::{Mistake, Parsing, User};
use slotcask_resp::Arguments;

fn user(rules: &str) -> Result<User, Mistake> {
    catalogue::install();
    let parsing = Parsing::default();
    User::new("u", 7, parsing).with(rules.split(' ').map(str::as_bytes), parsing)
}

fn allows(user: &User, line: &str) -> bool {
    let (mut places, mut at) = (Vec::new(), 0);
    for word in line.split(' ') {
        places.push((at, at + word.len()));
        at += word.len() + 1;
    }
    let arguments = Arguments::new(line.as_bytes(), &places);
    user.check(&Call::new(find(arguments.get(0)).unwrap(), arguments)).is_ok()
}

#[test]
fn each_key_of_a_call_needs_its_own_access() {
    let user = user("+@all %R~r* %W~w*").unwrap();
    for line in [
        "sort r store w",
        "georadius r 0 0 1 m storedist w",
        "zunionstore w 2 r r",
        "bitop and w r r",
        "eval_ro x 1 r",
        "eval x 0 other",
        "exists r w",
        "bitfield r overflow sat get u4 0",
    ] {
        assert!(allows(&user, line), "{line}");
    }
    for line in [
        "sort r store r",
        "sort w store w",
        "georadius r 0 0 1 m store w store r",
        "zunionstore w 2 r w",
        "eval x 1 r",
        "rename r w",
        "lpop w",
        "exists r other",
        "bitfield r get u4 0 set u4 0 1",
    ] {
        assert!(!allows(&user, line), "{line}");
    }
}

#[test]
fn later_rules_override_earlier_ones() {
    let user =
        user("~* +@all -@dangerous +client|list -select +select|1 +ping|a -@fast +get").unwrap();
    let lines =
        ["client list", "client kill x", "client id", "select 1", "ping a", "get k", "incr k"];
    assert_eq!(
        lines.map(|line| allows(&user, line)),
        [true, false, true, false, false, true, false]
    );
}

#[test]
fn a_user_has_limits() {
    type Rule = fn(usize) -> String;
    let many = |count, rule: Rule| (0..count).map(rule).collect::<Vec<_>>().join(" ");
    let cases: [(usize, Rule); 4] = [
        (16, |at| format!(">{at}")),
        (32, |_| "(+get)".to_owned()),
        (2044, |at| format!("~{at}")),
        (127, |at| format!("~{at:0512}")),
    ];
    for (max, rule) in cases {
        let full = user(&many(max, rule)).unwrap();
        assert!(rows::decode("u", &rows::encode(&full)).is_some(), "{max}");
        assert!(
            full.with([rule(max).as_bytes()].into_iter(), Parsing::default()).is_err(),
            "{max}"
        );
    }
    assert!(user(&format!("~{}", "a".repeat(513))).is_err());
    let stars = user(&format!("+get ~{}b", "*a".repeat(255))).unwrap();
    assert!(!allows(&stars, &format!("get {}", "a".repeat(4000))));
}

#[test]
fn a_row_keeps_patterns_that_look_like_the_end_of_a_selector() {
    let user = user("on").unwrap().with([&b"(~a) +get)"[..]].into_iter(), Parsing::default());
    let stored = rows::decode("u", &rows::encode(&user.unwrap())).unwrap();
    assert!(allows(&stored, "get a)") && !allows(&stored, "get a"));
}

#[test]
fn a_damaged_row_allows_nothing() {
    let users = Users::new(None, UserOptions::default());
    let row = rows::encode(&User::initial(0));
    users.replace(vec![("default".to_owned(), row[..row.len() - 1].to_vec())]);
    let default = users.find(b"default").unwrap();
    assert!(!default.is_on && !default.is_unlimited() && !allows(&default, "ping"));
}

#[test]
fn the_delay_of_failed_logins_doubles_up_to_a_second() {
    let delay = |count| Failures { count, is_due: true, is_named: false }.take_delay().as_millis();
    assert_eq!([1, 2, 6, 7, 255].map(delay), [25, 50, 800, 1000, 1000]);
}
