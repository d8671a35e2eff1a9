//! Clients that request large answers and do not read them. The memory for answers stays near its limit, and every client
//! that reads gets its answer.

use crate::common::{Client, Place, Server, wait_until};

const VALUE: usize = 8 << 20;

/// A server with a value of 8 MiB, which it has to read from disk.
fn server(place: &Place, answer_timeout: &str) -> Server {
    let options = ["--value-cache", "0", "--buffers-max", "16M", "--answer-timeout"];
    let server = Server::start(&place.db(), &[&options[..], &[answer_timeout]].concat());
    assert_eq!(server.client().ask(&format!("SET k {}", "v".repeat(VALUE))), "OK");
    server
}

/// Sends `GET` on new connections. Returns when every command either has an unread answer or is waiting for memory.
fn request(server: &Server, count: usize) -> Vec<Client> {
    let mut clients: Vec<Client> = (0..count).map(|_| server.client()).collect();
    clients.iter_mut().for_each(|client| client.raw(b"GET k\r\n"));
    let mut watcher = server.client();
    wait_until("all commands to be received", || {
        let list = watcher.ask("CLIENT LIST");
        let holds = |line: &&str| !line.contains(" qbuf=0 ") || !line.contains(" omem=0 ");
        list.lines().filter(holds).count() >= count
    });
    clients
}

/// Highest memory of the server so far, in MiB.
fn peak(server: &Server) -> usize {
    server.figure("status", "VmHWM") as usize >> 10
}

#[test]
fn large_answers_wait_for_memory() {
    let place = Place::new();
    let server = server(&place, "1h");
    // The value stays in database 0, but leaves the first table.
    let mut client = server.client();
    assert_eq!([client.ask("MOVE k 1"), client.ask("SWAPDB 0 1")], [":1", "OK"]);
    let before = peak(&server);
    let clients = request(&server, 40);
    assert_eq!(server.client().ask("STRLEN none"), ":0", "small answers do not wait");
    std::thread::scope(|scope| {
        for mut client in clients {
            scope.spawn(move || assert_eq!(client.text().len(), VALUE + 2));
        }
    });
    let grown = peak(&server) - before;
    assert!(grown < 100, "{grown} MiB for answers of 320 MiB with a limit of 16 MiB");
}

#[test]
fn a_client_that_never_reads_does_not_keep_others_out() {
    let place = Place::new();
    let server = server(&place, "6s");
    let _silent = request(&server, 6);
    assert_eq!(server.client().ask("GET k").len(), VALUE + 2);
}
