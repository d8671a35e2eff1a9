//! A link with a delay and a limited rate, between two ports of this machine.

#![forbid(unsafe_code)]

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

/// The properties of a link.
#[derive(Debug, Clone, Copy)]
pub struct Link {
    /// Time of a round trip.
    pub trip: Duration,
    /// Bytes a second of each connection and direction.
    pub rate: f64,
}

impl Link {
    /// Returns an address whose connections reach `to` over this link. Connecting itself takes no time.
    pub fn to(self, to: SocketAddr) -> std::io::Result<SocketAddr> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        spawn(move || -> std::io::Result<()> {
            loop {
                let (near, far) = (listener.accept()?.0, TcpStream::connect(to)?);
                self.carry(near.try_clone()?, far.try_clone()?)?;
                self.carry(far, near)?;
            }
        });
        Ok(address)
    }

    /// Carries one direction, until either side ends it.
    fn carry(self, mut from: TcpStream, mut to: TcpStream) -> std::io::Result<()> {
        to.set_nodelay(true)?;
        let (line, arriving) = mpsc::channel::<(Instant, Vec<u8>)>();
        spawn(move || {
            let (mut bytes, mut free_at) = (vec![0; 256 << 10], Instant::now());
            while let Ok(len @ 1..) = from.read(&mut bytes) {
                free_at =
                    free_at.max(Instant::now()) + Duration::from_secs_f64(len as f64 / self.rate);
                if line.send((free_at + self.trip / 2, bytes[..len].to_vec())).is_err() {
                    return;
                }
                // The link queues a round trip's worth of bytes, and then holds up the sender.
                sleep(free_at.saturating_duration_since(Instant::now() + self.trip));
            }
        });
        spawn(move || {
            for (due, bytes) in arriving {
                sleep(due.saturating_duration_since(Instant::now()));
                to.write_all(&bytes)?;
            }
            to.shutdown(Shutdown::Write)
        });
        Ok(())
    }
}
