//! The command line takes precedence over the environment, and the environment over the file. Errors name the invalid
//! line of the file.

use crate::common::{Place, Server, assert_fails, refusal, serve, slotcask};

#[test]
fn flag_before_environment_before_file() {
    let place = Place::new();
    let text =
        "clients-max = 11\nrequest_timeout = \"11s\"\ntable = \"filed\"\nidle-timeout = \"11s\"\n";
    let file = place.file("serve.toml", text);
    let mut command = serve(&place.db(), &["--config", &file, "--idle-timeout", "33s"]);
    command.env("SLOTCASK_IDLE_TIMEOUT", "22s").env("SLOTCASK_CLIENTS_MAX", "22");
    let server = Server::of(&mut command);
    let mut client = server.client();
    assert_eq!(client.ask("CONFIG GET timeout"), "['timeout' '33']");
    assert_eq!(client.ask("CONFIG GET maxclients"), "['maxclients' '22']");
    client.ask("SET a 1");
    drop(server);
    let get = slotcask(&["get", &place.db(), "filed", "a"]).output().unwrap();
    assert_eq!(get.stdout, b"1\n");
}

/// An empty variable counts as unset, because scripts and unit files often pass it on that way.
#[test]
fn an_empty_variable_counts_as_unset() {
    let place = Place::new();
    let options = slotcask(&["serve", "--help"]).output().unwrap();
    let help = String::from_utf8(options.stdout).unwrap();
    let variables = help.split("[env: ").skip(1).map(|rest| rest.split('=').next().unwrap());
    let mut command = serve(&place.db(), &[]);
    let mut count = 0;
    for variable in variables.chain(["SLOTCASK_SECRET"]) {
        // The command line already sets the port.
        command.env(variable, "");
        count += 1;
    }
    assert!(count > 20, "{help}");
    let server = Server::of(&mut command);
    assert_eq!(server.client().ask("SET a 1"), "OK", "it leads");
}

#[test]
fn a_leader_needs_a_port() {
    let place = Place::new();
    for address in ["127.0.0.1", "host:", ":7070", "host:0", "host:x", ""] {
        assert_fails(&mut serve(&place.db(), &["--leader-addr", address]), 2, &["--leader-addr"]);
    }
    assert!(!place.path("db").exists(), "nothing was created");
}

#[test]
fn what_is_wrong_in_the_file() {
    let place = Place::new();
    for (text, what, help) in [
        ("lisen = \"127.0.0.1:0\"", "there is no option \"lisen\"", "did you mean listen?"),
        ("client_max = 1", "there is no option \"client_max\"", "did you mean clients-max?"),
        ("[serve]", "there is no option", "no sections"),
        ("config = 'x'", "there is no option", "cannot include"),
        ("port = 1", "there is no option", "use listen"),
        ("zzz = 1", "there is no option \"zzz\"", "the options are listen, tls-listen"),
        ("clients-max = 0", "a whole number, at least 1", "see slotcask serve --help"),
        ("clients-max = [1]", "clients-max is of the type array", "a text or a whole number"),
        ("listen", "serve.toml", "the file is TOML"),
    ] {
        let file = place.file("serve.toml", text);
        let error = refusal(&mut serve(&place.db(), &["--config", &file]), 2);
        assert!(error.contains(what) && error.contains(help), "{text}: {error}");
        assert_eq!(error.lines().count(), 2, "{error}");
    }
}

#[test]
fn a_port_that_is_taken() {
    let place = Place::new();
    let server = Server::start(&place.db(), &[]);
    let other = place.path("other");
    let address = server.address.to_string();
    let arguments = ["serve", other.to_str().unwrap(), "--listen", &address];
    assert_fails(&mut slotcask(&arguments), 5, &["another process listens there"]);
    assert!(!other.exists(), "nothing was created");
}
