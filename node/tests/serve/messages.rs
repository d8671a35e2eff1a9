//! Published messages: their receivers, their order, and the handling of subscribers that do not read.

use crate::common::{Client, Server, encode, wait_until};

#[test]
fn messages_reach_channels_patterns_and_shard_channels() {
    let (_server, [mut publisher, mut one, mut all]) = Server::with_clients(&[]);
    assert_eq!(one.ask("SUBSCRIBE news"), "['subscribe' 'news' :1]");
    assert_eq!(one.ask("SSUBSCRIBE news"), "['ssubscribe' 'news' :1]");
    assert_eq!(all.ask("PSUBSCRIBE n*"), "['psubscribe' 'n*' :1]");
    assert_eq!(all.ask("SUBSCRIBE news"), "['subscribe' 'news' :2]");
    publisher.check(&[
        ("PUBLISH news first", ":3"),
        ("SPUBLISH news second", ":1"),
        ("PUBLISH other nothing", ":0"),
        ("PUBLISH nobody third", ":1"),
        ("PUBSUB CHANNELS", "['news']"),
        ("PUBSUB CHANNELS o*", "[]"),
        ("PUBSUB SHARDCHANNELS", "['news']"),
        ("PUBSUB NUMSUB news other", "['news' :2 'other' :0]"),
        ("PUBSUB SHARDNUMSUB news", "['news' :1]"),
        ("PUBSUB NUMPAT", ":1"),
        ("PUBLISH news", "-ERR wrong number of arguments for 'publish' command"),
    ]);
    let expect = |client: &mut Client, messages: &[&str]| {
        messages.iter().for_each(|message| assert_eq!(client.text(), *message));
    };
    expect(&mut one, &["['message' 'news' 'first']", "['smessage' 'news' 'second']"]);
    expect(
        &mut all,
        &[
            "['message' 'news' 'first']",
            "['pmessage' 'n*' 'news' 'first']",
            "['pmessage' 'n*' 'nobody' 'third']",
        ],
    );
    let refused = "-ERR Can't execute 'publish'";
    assert!(one.ask("PUBLISH news x").starts_with(refused));
    assert_eq!(one.ask("UNSUBSCRIBE"), "['unsubscribe' 'news' :0]");
    assert!(one.ask("PUBLISH news x").starts_with(refused));
    assert_eq!(one.ask("SUNSUBSCRIBE"), "['sunsubscribe' 'news' :0]");
    assert_eq!(one.ask("PUBLISH news x"), ":2");
    drop(all);
    wait_until("the end of the subscriptions", || {
        one.ask("PUBSUB CHANNELS") == "[]" && one.ask("PUBSUB NUMPAT") == ":0"
    });
}

#[test]
fn a_client_of_version_3_subscribes_publishes_and_runs_commands() {
    let (_server, mut client) = Server::with_client(&[]);
    assert!(client.ask("HELLO 3").starts_with('{'));
    assert_eq!(client.ask("SUBSCRIBE a"), ">['subscribe' 'a' :1]");
    assert_eq!(client.ask("SET k v"), "OK");
    assert_eq!(client.ask("PUBLISH a hello"), ":1");
    assert_eq!(client.text(), ">['message' 'a' 'hello']");
    assert_eq!(client.ask("GET k"), "'v'");
}

#[test]
fn messages_before_the_end_of_a_subscription_arrive() {
    let (_server, mut client) = Server::with_client(&[]);
    client.ask("HELLO 3");
    let commands = [&b"SUBSCRIBE"[..], b"PUBLISH", b"UNSUBSCRIBE"];
    let words = [&[commands[0], b"a"][..], &[commands[1], b"a", b"x"], &[commands[2], b"a"]];
    client.raw(&words.map(encode).concat());
    for answer in [">['subscribe' 'a' :1]", ":1", ">['message' 'a' 'x']", ">['unsubscribe' 'a' :0]"]
    {
        assert_eq!(client.text(), answer);
    }
}

/// With concurrent publishers, each message arrives once, and each publisher's messages arrive in order.
#[test]
fn messages_of_a_publisher_keep_their_order() {
    let server = Server::fresh(&[]);
    const PUBLISHERS: usize = 4;
    const EACH: usize = 5000;
    let mut subscribers: Vec<Client> = (0..3).map(|_| server.client()).collect();
    subscribers.iter_mut().for_each(|client| {
        client.ask("SUBSCRIBE c");
    });
    std::thread::scope(|scope| {
        for publisher in 0..PUBLISHERS {
            let mut client = server.client();
            scope.spawn(move || {
                let publish = |number| {
                    encode(&[b"PUBLISH", b"c", format!("{publisher} {number}").as_bytes()])
                };
                client.raw(&(0..EACH).flat_map(publish).collect::<Vec<u8>>());
                (0..EACH).for_each(|_| assert_eq!(client.text(), ":3"));
            });
        }
        for mut client in subscribers {
            scope.spawn(move || {
                let mut next = [0; PUBLISHERS];
                for _ in 0..PUBLISHERS * EACH {
                    let message = client.text();
                    let text = message.strip_prefix("['message' 'c' '").expect("a message");
                    let (publisher, number) = text.trim_end_matches("']").split_once(' ').unwrap();
                    let next = &mut next[publisher.parse::<usize>().unwrap()];
                    assert_eq!(number, next.to_string());
                    *next += 1;
                }
                assert_eq!(next, [EACH; PUBLISHERS]);
            });
        }
    });
}

#[test]
fn a_subscriber_that_does_not_read_is_disconnected_and_others_are_not() {
    let (_server, [mut slow, mut quick, mut publisher]) = Server::with_clients(&[]);
    slow.ask("SUBSCRIBE c");
    quick.ask("SUBSCRIBE c");
    let message = encode(&[b"PUBLISH", b"c", &vec![b'x'; 1 << 20]]);
    wait_until("the server to disconnect the slow subscriber", || {
        publisher.raw(&message);
        assert!(quick.text().len() > 1 << 20);
        publisher.text() == ":1"
    });
    while slow.receive().is_some() {}
    assert_eq!(quick.ask("PING"), "['pong' '']");
}
