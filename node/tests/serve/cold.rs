//! Commands that must read values from disk run on other threads. Their answers still arrive in order.

use crate::common::{Server, field};

#[test]
fn commands_on_values_that_are_not_in_memory() {
    let (_server, mut client) = Server::with_client(&["--value-cache", "0"]);
    client.all_ok((0..200).map(|number| format!("SET key{number} {number}")));
    let before = client.ask("INFO stats");
    for number in 0..200 {
        for (command, answer) in [
            (format!("GET key{number}"), format!("'{number}'")),
            ("PING".to_owned(), "PONG".to_owned()),
            (format!("MGET none key{number}"), format!("[nil '{number}']")),
            (format!("INCR key{number}"), format!(":{}", number + 1)),
            (format!("APPEND key{number} 0"), format!(":{}", (number + 1).to_string().len() + 1)),
            (format!("TTL key{number}"), ":-1".to_owned()),
            (format!("EXISTS key{number} none"), ":1".to_owned()),
            (format!("GETDEL key{number}"), format!("'{}0'", number + 1)),
            (format!("GET key{number}"), "nil".to_owned()),
        ] {
            client.raw(format!("{command}\r\n").as_bytes());
            assert_eq!(client.text(), answer, "{command}");
        }
    }
    // A command that was moved to another thread is counted once.
    let count = |info: &str| field::<u64>(info, "total_commands_processed");
    assert_eq!(count(&client.ask("INFO stats")) - count(&before), 200 * 9 + 1);
}
