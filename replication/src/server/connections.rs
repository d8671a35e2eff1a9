//! The open connections of a leader.

use crate::position::FollowerId;
use parking_lot::{Condvar, Mutex};
use slotcask_io::system::{Bell, end_connection};
use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// Maximum number of addresses for clients that wait to be taken.
const INTRODUCED_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Connections {
    open: Mutex<Open>,
    finished: Condvar,
}

#[derive(Debug, Default)]
struct Open {
    connections: BTreeMap<u64, Connection>,
    /// The addresses for clients that followers have reported since they were last taken.
    introduced: BTreeMap<FollowerId, SocketAddr>,
}

#[derive(Debug)]
struct Connection {
    stream: Option<Arc<TcpStream>>,
    /// Follower and shard, after the follower has identified itself.
    who: Option<(FollowerId, u8)>,
    /// Port on which the follower accepts clients.
    client_port: Option<u16>,
    /// The highest version of the protocol that the follower speaks, once it is known.
    protocol: Option<u16>,
    /// Ends the wait of the connection's session.
    bell: Option<Arc<Bell>>,
    thread: Option<JoinHandle<()>>,
}

impl Connections {
    /// Registers a connection under a new `number`. Returns its bell, or the reason for refusing it.
    pub(super) fn admit(
        &self,
        number: u64,
        stream: &Arc<TcpStream>,
        connections_max: usize,
        greetings_max: usize,
    ) -> Result<Arc<Bell>, &'static str> {
        let mut open = self.open.lock();
        open.reap();
        let served = open.connections.values().filter(|one| one.stream.is_some());
        let (mut known, mut greetings) = (0, 0);
        served.for_each(|one| *if one.who.is_some() { &mut known } else { &mut greetings } += 1);
        if known + greetings >= connections_max {
            return Err(
                "the leader serves as many connections as it may: raise its limit, or stop a follower",
            );
        }
        if greetings >= greetings_max {
            return Err("too many connections have not identified themselves: try again");
        }
        let bell = Arc::new(Bell::new().map_err(|_| "the leader has no descriptor left")?);
        let connection = Connection {
            stream: Some(Arc::clone(stream)),
            who: None,
            client_port: None,
            protocol: None,
            bell: Some(Arc::clone(&bell)),
            thread: None,
        };
        open.connections.insert(number, connection);
        Ok(bell)
    }

    /// Sets the thread that serves connection `number`.
    pub(super) fn run_by(&self, number: u64, thread: JoinHandle<()>) {
        if let Some(connection) = self.open.lock().connections.get_mut(&number) {
            connection.thread = Some(thread);
        }
    }

    /// Assigns connection `number` to a follower and shard. Closes an older connection of the same follower and shard,
    /// left over from before a reconnect.
    pub(super) fn claim(
        &self,
        number: u64,
        follower: FollowerId,
        shard: u8,
        client_port: Option<u16>,
    ) {
        let who = Some((follower, shard));
        let Open { connections, introduced } = &mut *self.open.lock();
        for (other, connection) in connections {
            if *other == number {
                connection.who = who;
                connection.client_port = client_port.or(connection.client_port);
                if introduced.len() < INTRODUCED_MAX {
                    introduced.extend(connection.clients().map(|address| (follower, address)));
                }
            } else if *other < number && connection.who == who {
                connection.close();
            }
        }
    }

    /// Records the highest version of the protocol that the follower of connection `number` speaks.
    pub(super) fn note_protocol(&self, number: u64, protocol: Option<u16>) {
        if let Some(connection) = self.open.lock().connections.get_mut(&number) {
            connection.protocol = protocol;
        }
    }

    /// The address of a connected follower that speaks only versions below `needed`.
    pub(super) fn older(&self, needed: u16) -> Option<SocketAddr> {
        let is_older = |one: &Connection| one.protocol.is_some_and(|protocol| protocol < needed);
        let open = self.open.lock();
        let mut older = open.connections.values().filter(|one| is_older(one) && one.who.is_some());
        older.find_map(|one| one.stream.as_ref()?.peer_addr().ok())
    }

    /// The address of a connected follower.
    pub(super) fn address_of(&self, follower: FollowerId) -> Option<SocketAddr> {
        self.find(follower, |one| one.stream.as_ref()?.peer_addr().ok())
    }

    /// The address at which a follower accepts clients.
    pub(super) fn clients_of(&self, follower: FollowerId) -> Option<SocketAddr> {
        self.find(follower, Connection::clients)
    }

    pub(super) fn take_introduced(&self) -> BTreeMap<FollowerId, SocketAddr> {
        std::mem::take(&mut self.open.lock().introduced)
    }

    fn find<T>(&self, follower: FollowerId, what: impl Fn(&Connection) -> Option<T>) -> Option<T> {
        let open = self.open.lock();
        let is_its = |one: &&Connection| one.who.is_some_and(|(id, _)| id == follower);
        open.connections.values().filter(is_its).find_map(what)
    }

    /// Marks the session of connection `number` as ended. Its thread is about to end.
    pub(super) fn finish(&self, number: u64) {
        if let Some(connection) = self.open.lock().connections.get_mut(&number) {
            (connection.stream, connection.bell) = (None, None);
        }
        self.finished.notify_all();
    }

    /// Waits until the sessions of all identified followers have ended, or until the timeout.
    pub(super) fn finish_all(&self, within: Duration) {
        let is_served = |one: &Connection| one.who.is_some() && one.stream.is_some();
        let some = |open: &mut Open| open.connections.values().any(is_served);
        self.finished.wait_while_for(&mut self.open.lock(), some, within);
    }

    pub(super) fn remove(&self, number: u64) {
        self.open.lock().connections.remove(&number);
    }

    /// Ends the waits of all sessions.
    pub(super) fn ring_all(&self) {
        self.open
            .lock()
            .connections
            .values()
            .flat_map(|one| &one.bell)
            .for_each(|bell| bell.ring());
    }

    pub(super) fn close_all(&self) {
        self.open.lock().connections.values().for_each(Connection::close);
    }

    pub(super) fn join_all(&self) {
        let connections = std::mem::take(&mut self.open.lock().connections);
        for thread in connections.into_values().filter_map(|one| one.thread) {
            // A panic of the thread was already reported.
            let _ = thread.join();
        }
    }
}

impl Open {
    /// Joins the threads that have ended.
    fn reap(&mut self) {
        self.connections.retain(|_, one| {
            // Does not block, because the thread has ended.
            let thread = one.thread.take_if(|thread| thread.is_finished());
            thread.map(JoinHandle::join).is_none()
        });
    }
}

impl Connection {
    fn clients(&self) -> Option<SocketAddr> {
        let port = self.client_port.filter(|port| *port > 0)?;
        Some(SocketAddr::new(self.stream.as_ref()?.peer_addr().ok()?.ip(), port))
    }

    fn close(&self) {
        if let Some(stream) = &self.stream {
            end_connection(stream);
        }
        // On Windows, that does not end a wait for the bell.
        self.bell.iter().for_each(|bell| bell.ring());
    }
}
