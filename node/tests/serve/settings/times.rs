//! All options read durations and times as people type them.

use super::{Kind, SETTINGS};
use crate::common::{Place, Server, slotcask};
use slotcask::archive::{InvalidTime, Time};

const MOMENT: Time = Time::from_ms(1_796_306_460_000);

/// Texts for 2026-12-03T14:01Z.
const TIMES: [&str; 22] = [
    "Thu Dec  3 14:01:00 UTC 2026",
    "@1796306460",
    "Thu, 03 Dec 2026 15:01:00 +0100",
    "Thu, 03 Dec 2026 14:01:00 GMT",
    "Thu Dec  3 02:01:00 PM UTC 2026",
    "Thu 03 Dec 2026 02:01:00 PM UTC",
    "Thu  3 Dec 14:01:00 GMT 2026",
    "Thu Dec  3 11:01:00 -03 2026",
    "Thu Dec 3 15:01:00 2026 +0100",
    "Thursday, December 3, 2026 2:01 PM UTC",
    "Thu 2026-12-03 14:01:00 UTC",
    "2026-12-03T14:01:00,000000000+00:00",
    "2026-12-03 15:01:00.0 +0100 CET",
    "2026-12-03 14:01:00 +0000 UTC",
    "2026-12-03 15:01:00+01",
    "2026/12/03 14:01 utc",
    "20261203T140100Z",
    "@1796306460.000999",
    "1796306460",
    "2026-12-03 16:01 UTC+2",
    "2026-12-03 10:31 GMT-3:30",
    "Thu Dec 03 2026 15:01:00 GMT+0100",
];

#[test]
fn each_time_names_its_moment_or_is_refused() {
    for text in TIMES {
        assert_eq!(Time::parse(text, MOMENT), Ok(MOMENT), "{text}");
    }
    assert_eq!(Time::parse("5M ago", MOMENT), Ok(Time::from_ms(MOMENT.ms() - 300_000)));
    assert_eq!(Time::parse("Thu Dec  3 14:01:00 CST 2026", MOMENT), Err(InvalidTime::NamedZone));
    assert_eq!(Time::parse("Thu Dec  3 02:01:00 PM 2026", MOMENT), Err(InvalidTime::NoZone));
    for text in [
        "Fri 2026-12-03 14:01Z",
        "2026-12-03 14:01 UTC+",
        "03/12/2026 14:01Z",
        "03/12/26 14:01Z",
        "20261203",
        "2026120314",
        "@",
        "@-1",
    ] {
        assert!(Time::parse(text, MOMENT).is_err(), "{text}");
    }
}

#[test]
fn each_duration_has_its_length_or_is_refused() {
    let ms = |text| Time::parse_duration(text).map(|it| it.as_millis());
    for text in
        ["1w", "7d", "+7d", "7 Days", "168h0m0s", "6.5d 12H", "10080m", "604800s", "604800000ms"]
    {
        assert_eq!(ms(text), Some(604_800_000), "{text}");
    }
    assert_eq!(ms("18446744073709551615ms"), Some(u64::MAX.into()));
    for text in [
        "",
        "0",
        "5",
        "s",
        ".s",
        "-1s",
        "1h30",
        "1M",
        "1y",
        "0.5ms",
        "1,5h",
        "1.2.3s",
        "99999999999999999d",
    ] {
        assert_eq!(ms(text), None, "{text}");
    }
}

#[test]
fn every_option_takes_these_forms() {
    // Options have different ranges.
    let families = [
        &["0h0m30s", "0.5 minutes"],
        &["0h0m0.2s", "200 ms"],
        &["168h0m0s", "2 weeks"],
        &[TIMES[0], TIMES[1]],
    ];
    let settings: Vec<_> = SETTINGS.iter().filter(|it| it.kind() == Kind::Time).collect();
    assert!(settings.len() > 20, "{settings:?}");
    let wrong = settings.iter().filter(|setting| {
        // The value is checked before the help is printed.
        let takes = |text: &&str| {
            let words = [&format!("{}={text}", setting.name), "--help"];
            slotcask(&[]).args(&setting.verb).args(words).output().unwrap().status.success()
        };
        takes(&"1M") || !families.iter().any(|texts| texts.iter().all(takes))
    });
    let wrong: Vec<_> = wrong.map(|setting| &setting.name).collect();
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn the_idle_timeout_is_rounded_up_to_seconds_and_zero_needs_no_unit() {
    let place = Place::new();
    for (time, shown) in [("0", 0), ("60500ms", 61)] {
        let server = Server::start(&place.db(), &["--idle-timeout", time]);
        assert_eq!(server.client().ask("CONFIG GET timeout"), format!("['timeout' '{shown}']"));
    }
}
