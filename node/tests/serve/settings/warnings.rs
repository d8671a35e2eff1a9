//! Settings that probably do not mean what they seem to mean get a warning, which quotes no value.

use super::{SECRET, SETTINGS, logged};
use crate::common::{Place, serve, slotcask};

#[test]
fn every_variable_is_reported_if_it_is_misspelt_or_quoted() {
    let place = Place::new();
    let names = SETTINGS.iter().filter_map(|it| it.variable.as_deref());
    let names: Vec<_> = names.filter(|name| name.starts_with("SLOTCASK_")).collect();
    assert!(names.len() > 70, "{names:?}");
    for (end, value) in [("S", "hidden"), ("", "\"hidden\""), ("", "hidden\r")] {
        let mut command =
            slotcask(&["stat", &place.db(), "--key-file", &place.file("key", SECRET)]);
        command.envs(names.iter().map(|name| (format!("{name}{end}"), value)));
        let log = String::from_utf8(command.output().unwrap().stderr).unwrap();
        for name in &names {
            assert!(
                log.contains(&format!(" {name}{end} ")) && !log.contains("hidden"),
                "{name}: {log}"
            );
        }
    }
}

#[test]
fn a_server_names_each_setting_without_an_effect() {
    let place = Place::new();
    let text = "clients-max = 9\nclients_max = 8\netcd-keep-time = \"1h\"";
    let (config, secret) = (place.file("config", text), place.file("secret", SECRET));
    let mut command =
        serve(&place.db(), &["--config", &config, "--secret-file", &secret, "--archive-keep=1d"]);
    let names = ["KEYFILE", "ARCHIVE_URL", "KEY", "SECRET", "CLUSTER_SECRET_FILE", "SERVICE_HOST"];
    command.envs(names.map(|name| (format!("SLOTCASK_{name}"), SECRET)));
    let (server, log) = logged(&place, &mut command);
    for text in [
        "SLOTCASK_KEYFILE is unknown, and has no effect; the most similar one is SLOTCASK_KEY_FILE",
        "SLOTCASK_ARCHIVE_URL is unknown",
        "SLOTCASK_KEY names the TLS key",
        "SLOTCASK_SECRET has no effect",
        "--cluster-secret-file has no effect without --cluster",
        "--archive-keep has no effect",
        "--etcd-keep-time has no effect",
        "sets clients_max twice",
    ] {
        assert!(log.contains(text), "{text}: {log}");
    }
    assert!(log.matches("no effect").count() == 6 && !log.contains(SECRET), "{log}");
    let mut client = server.client();
    client.ask(&format!("AUTH {SECRET}"));
    assert_eq!(client.ask("CONFIG GET maxclients"), "['maxclients' '8']");
}

#[test]
fn a_doubtful_secret_works_with_a_warning() {
    let place = Place::new();
    for (text, warning) in [
        ("# hidden text", "looks like a comment"),
        ("{{ hidden }}", "or placeholder"),
        ("hidden # since May", "the text after #"),
        ("SLOTCASK_SECRET=hidden", "the name of the setting"),
        ("hidden\nnew", "all lines together"),
        ("#hidden\nnew", "put it in quotes"),
        ("\u{feff}", "is blank"),
    ] {
        let (secret, other) = (place.file("secret", text), place.file("other", " \n"));
        let options = ["--secret-file", &secret, "--other-secret-file", &other];
        let (server, log) = logged(&place, &mut serve(&place.db(), &options));
        assert!(log.contains(warning) && !log.contains("hidden"), "{text}: {log}");
        assert_eq!(server.client().ask(&format!("AUTH {}", text.replace(' ', "~"))), "OK");
        assert!(server.client().ask("AUTH ~").starts_with("-WRONGPASS"));
    }
}

#[test]
fn empty_secrets_tiny_limits_and_common_names_get_advice() {
    let place = Place::new();
    let cases = [
        ("SECRET", "", "SLOTCASK_SECRET is empty"),
        ("SECRET_FILE", "", "SLOTCASK_SECRET_FILE is empty"),
        ("ACL_FILE", "", "SLOTCASK_ACL_FILE is empty"),
        ("MAXMEMORY", "512", "only 512 bytes"),
        ("PORT", "1", "use SLOTCASK_LISTEN"),
        ("PASSWORD", "x", "use SLOTCASK_SECRET"),
        ("MAXCLIENTS", "1", "use --clients-max"),
        ("COLOUR", "1", "--help lists"),
    ];
    let mut command = serve(&place.db(), &[]);
    command.envs(cases.map(|(name, value, _)| (format!("SLOTCASK_{name}"), value)));
    let (_, log) = logged(&place, &mut command);
    for (.., text) in cases {
        assert!(log.contains(text), "{text}: {log}");
    }
    let (_, log) = logged(&place, command.env("SLOTCASK_SECRET", SECRET).arg("--maxmemory=1M"));
    assert!(!log.contains("is empty") && !log.contains("is only"), "{log}");
}

#[test]
fn the_variable_of_every_flag_takes_the_usual_words() {
    let place = Place::new();
    for (off, recover, is_on) in [("0", "0", false), ("No", "1", true)] {
        let flags = SETTINGS.iter().filter(|it| it.value.is_empty());
        let mut command = serve(&place.db(), &[]);
        command.envs(flags.filter_map(|it| Some((it.variable.as_ref()?, off))));
        let (_, log) = logged(&place, command.env("SLOTCASK_ACL_RECOVER", recover));
        assert_eq!(log.contains("--acl-recover"), is_on, "{log}");
    }
}
