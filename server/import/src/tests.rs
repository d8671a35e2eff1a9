//! Passes over small dumps, without a server.

use crate::target::Target;
use crate::{Connection, Error, Progress, Side, Stage, Wire, load};
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// A user who has asked to stop.
struct Interrupted;

impl Progress for Interrupted {
    fn begin(&mut self, _: Stage, _: Option<u64>) {}

    fn advance(&mut self, _: u64) {}

    fn notice(&mut self, _: &str) {}

    fn is_interrupted(&self) -> bool {
        true
    }
}

impl Wire for UnixStream {
    fn set_timeout(&self, timeout: Duration) -> std::io::Result<()> {
        self.set_read_timeout(Some(timeout))
    }
}

fn dump(bytes: &[u8]) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    file
}

#[test]
fn expired_keys_delay_neither_pings_nor_an_interruption() {
    let file = dump(b"REDIS0004\xfd\x01\0\0\0\x00\x01k\x01v\xff");
    let (near, mut far) = UnixStream::pair().unwrap();
    far.write_all(b"+PONG\r\n").unwrap();
    let mut connection = Connection::new(Side::Target, Box::new(near)).unwrap();
    connection.sent_at -= Duration::from_secs(1);
    let loaded =
        load::load(&file, |_| Some(0), &mut [], &mut Target::new(connection, 0), &mut Interrupted);
    assert!(matches!(loaded, Err(Error::Interrupted)), "{loaded:?}");
    let mut sent = String::new();
    far.read_to_string(&mut sent).unwrap();
    assert_eq!(sent, "*1\r\n$4\r\nPING\r\n");
}

/// The files end after the length of the node, so an accepted length gives the error of a truncated file.
#[test]
fn a_node_may_have_100_of_the_largest_entries() {
    for (len, expected) in [(b"\x65\0\0\0", "truncated"), (b"\x80\0\0\x01", "the limit is")] {
        let bytes = [&b"REDIS0011\x15\x01k\x01\x10"[..], &[0; 16], b"\x80", len].concat();
        let error = crate::verify(&dump(&bytes), &mut Interrupted).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
