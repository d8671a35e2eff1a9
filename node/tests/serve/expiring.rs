//! Values expire on a server that receives no writes.

use crate::common::{Place, Server};
use crate::replicated::await_answer;

#[test]
fn values_expire_after_a_restart_without_any_write() {
    let place = Place::new();
    let server = Server::start(&place.db(), &[]);
    assert_eq!(server.client().ask("SET a 1 PX 200"), "OK");
    drop(server);
    let server = Server::start(&place.db(), &[]);
    await_answer(server.address, "DBSIZE", ":0");
}
