//! TCP relays between the members of a cluster, which cut and delay their links.
//!
//! Member `n` listens on `127.0.0.(n + 2)` and connects from that address, so a relay can identify both ends of a
//! connection.

use crate::addresses::reserve;
use std::io::{Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::{Arc, Condvar, Mutex, Weak};
use std::time::Duration;

/// State of the link between two members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Link {
    /// Data passes at once.
    Open,
    /// Each chunk of data is delayed by this duration.
    Slow(Duration),
    /// Data is held until the link is open again, like lost packets that TCP retransmits.
    Cut,
}

#[derive(Default)]
struct State {
    /// Indexed by the connecting member, then by the listening member.
    links: Vec<Vec<Link>>,
    /// Both ends of each connection, with the member that began it.
    streams: Vec<(usize, Weak<[TcpStream; 2]>)>,
    /// Number of places by which each relay is off; see [`Relays::redirect`].
    shift: usize,
    /// The addresses on which the members listen.
    targets: Vec<SocketAddr>,
    is_over: bool,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

/// One relay in front of each member.
pub struct Relays {
    shared: Arc<Shared>,
    /// For each member, the address of its relay and the address on which it listens.
    pub addresses: Vec<(SocketAddr, SocketAddr)>,
    _reservations: Vec<UdpSocket>,
}

fn spawn(work: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().spawn(work).expect("there are threads");
}

fn close(streams: &[TcpStream; 2]) {
    // A stream may be closed already.
    streams.iter().for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
}

impl Relays {
    /// Starts the relays of `count` members, with open links.
    pub fn new(count: usize) -> Self {
        let shared = Arc::<Shared>::default();
        shared.state.lock().unwrap().links = vec![vec![Link::Open; count]; count];
        let relay = |to: usize| {
            let host = IpAddr::from([127, 0, 0, to as u8 + 2]);
            let listener = TcpListener::bind((host, 0)).unwrap();
            let (own, reservation) = reserve(host);
            let (shared, address) = (Arc::clone(&shared), listener.local_addr().unwrap());
            shared.state.lock().unwrap().targets.push(own);
            spawn(move || shared.accept(&listener, to));
            ((address, own), reservation)
        };
        let (addresses, _reservations) = (0..count).map(relay).unzip();
        Self { shared, addresses, _reservations }
    }

    /// Sets the links for which `which` returns true, given the member that connects and the one that listens.
    pub fn set(&self, link: Link, which: impl Fn(usize, usize) -> bool) {
        let mut state = self.shared.state.lock().unwrap();
        for (from, links) in state.links.iter_mut().enumerate() {
            links
                .iter_mut()
                .enumerate()
                .filter(|(to, _)| which(from, *to))
                .for_each(|(_, old)| *old = link);
        }
        self.shared.changed.notify_all();
    }

    /// Cuts all links of a member.
    pub fn isolate(&self, member: usize) {
        self.set(Link::Cut, |from, to| from == member || to == member);
    }

    /// Opens all links.
    pub fn heal(&self) {
        self.set(Link::Open, |_, _| true);
    }

    /// Leads new connections for each member to the member `shift` places after it, like stale DNS records.
    pub fn redirect(&self, shift: usize) {
        self.shared.state.lock().unwrap().shift = shift;
    }

    /// Closes the connections that a member has opened.
    pub fn reset(&self, member: usize) {
        let state = self.shared.state.lock().unwrap();
        let own = state.streams.iter().filter(|(from, _)| *from == member);
        own.filter_map(|(_, streams)| streams.upgrade()).for_each(|streams| close(&streams));
    }
}

impl Drop for Relays {
    fn drop(&mut self) {
        self.shared.state.lock().unwrap().is_over = true;
        self.heal();
        // Wake the threads that wait in `accept`.
        self.addresses.iter().for_each(|(relay, _)| drop(TcpStream::connect(relay)));
    }
}

impl Shared {
    fn accept(self: Arc<Self>, listener: &TcpListener, to: usize) {
        while let Ok((near, peer)) = listener.accept() {
            let mut state = self.state.lock().unwrap();
            if state.is_over {
                return;
            }
            let IpAddr::V4(host) = peer.ip() else { continue };
            let from = usize::from(host.octets()[3]).wrapping_sub(2);
            let target = state.targets[(to + state.shift) % state.targets.len()];
            let far = (from < state.links.len()).then(|| TcpStream::connect(target));
            let Some(Ok(far)) = far else { continue };
            let streams = Arc::new([near, far]);
            state.streams.retain(|(_, streams)| streams.strong_count() > 0);
            state.streams.push((from, Arc::downgrade(&streams)));
            for side in 0..2 {
                let (shared, streams) = (Arc::clone(&self), Arc::clone(&streams));
                spawn(move || {
                    // A failed connection ends like a closed one.
                    drop(shared.copy((from, to), &streams[side], &streams[1 - side]));
                    close(&streams);
                });
            }
        }
    }

    fn copy(
        &self,
        (from, to): (usize, usize),
        mut input: &TcpStream,
        mut output: &TcpStream,
    ) -> std::io::Result<()> {
        output.set_nodelay(true)?;
        let mut buffer = vec![0; 64 << 10];
        loop {
            let len = input.read(&mut buffer)?;
            let is_cut = |state: &mut State| state.links[from][to] == Link::Cut;
            let link = self.changed.wait_while(self.state.lock().unwrap(), is_cut).unwrap().links
                [from][to];
            if let Link::Slow(delay) = link {
                std::thread::sleep(delay);
            }
            if len == 0 {
                return Ok(());
            }
            output.write_all(&buffer[..len])?;
        }
    }
}
