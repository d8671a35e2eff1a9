//! Sends cluster clients that use TLS to the TLS ports of members that have both kinds.
//!
//! The state of the groups has one port for each member, in a format that earlier releases read too. So members show their
//! TLS ports in a label, and each leader sends those of its group to the members of all others.

use crate::effects::notice::Notice;
use crate::server::Server;
use crate::words::text;
use parking_lot::Mutex;
use slotcask_resp::client::number;
use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::{Duration, Instant};

/// Name of the label with the TLS port of a member that reports its plain one.
pub const TLS_PORT: &str = "tls-port";

/// Interval of a leader's messages.
const SEND_EVERY: Duration = Duration::from_secs(1);
/// A port is forgotten after this time without a message, because its member may have closed it.
const KEEP_FOR: Duration = Duration::from_secs(10);

/// TLS ports by the plain addresses of their members, each with the time of its last message.
#[derive(Debug, Default)]
pub struct TlsPorts(Mutex<BTreeMap<String, (u16, Instant)>>);

impl TlsPorts {
    /// Notes the TLS port of the member with this plain address.
    pub fn note(&self, plain: &[u8], port: u16) {
        self.0.lock().insert(text(plain), (port, Instant::now()));
    }

    /// The TLS port of the member with this plain address.
    pub fn of(&self, plain: &str) -> Option<u16> {
        self.0.lock().get(plain).filter(|(_, at)| at.elapsed() < KEEP_FOR).map(|(port, _)| *port)
    }

    /// Replaces the port at the end of a `MOVED` error.
    pub fn redirect(&self, moved: String) -> String {
        let port = moved.rsplit(' ').next().and_then(|plain| self.of(plain));
        let changed = moved.rsplit_once(':').zip(port);
        changed.map(|((start, _), port)| format!("{start}:{port}")).unwrap_or(moved)
    }

    /// As [`TlsPorts::redirect`], for all errors among encoded answers. The leader does not know the kind of a connection.
    pub fn redirect_all(&self, answers: Vec<u8>) -> Vec<u8> {
        let (mut changed, mut copied, mut at) = (Vec::new(), 0, 0);
        while let Some(line) = answers.get(at..).and_then(|it| it.split(|it| *it == b'\r').next()) {
            if line.starts_with(b"-MOVED ") {
                changed.extend(&answers[copied..at]);
                changed.extend(self.redirect(text(line)).bytes());
                copied = at + line.len();
            } else if let [b'$' | b'=', digits @ ..] = line {
                at += number::<u32>(digits).map_or(0, |len| len as usize + 2);
            }
            at += line.len() + 2;
        }
        if copied == 0 { answers } else { [&changed, &answers[copied..]].concat() }
    }
}

impl Server {
    /// The TLS ports of this member's group, as notices.
    pub(crate) fn own_tls_ports(&self) -> Vec<u8> {
        let (mut notices, nodes) = (Vec::new(), self.host.nodes().0);
        for member in self.cluster.iter().flat_map(|cluster| cluster.status().members) {
            let port = member.labels.get(TLS_PORT).and_then(|port| port.parse().ok());
            if let Some((node, port)) = nodes.iter().find(|node| node.id == member.id).zip(port) {
                let plain = format!("{}:{}", node.host, node.port);
                Notice::TlsPort(plain.as_bytes(), port).add_to(&mut notices);
            }
        }
        notices
    }
}

/// Sends the TLS ports to the other groups while this member leads. Runs until the server is dropped.
pub async fn share(server: Weak<Server>) {
    while let Some(server) = server.upgrade() {
        let leads = server.cluster.as_ref().is_some_and(|cluster| cluster.leads_in().is_some());
        if leads && server.keyspace.has_stored_ownership() {
            server.tell_groups(server.own_tls_ports());
        }
        drop(server);
        tokio::time::sleep(SEND_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_redirections_to_known_members_change() {
        let ports = TlsPorts::default();
        ports.note(b"::1:7", 8000);
        let answers = |port| {
            let value = "$18\r\n\r\n-MOVED 1 ::1:7\r\n\r\n";
            format!(
                "-MOVED 1 ::1:{port}\r\n$-1\r\n*1\r\n{value}-MOVED 2 ::1:{port}\r\n-MOVED 3 b:7\r\n"
            )
        };
        assert_eq!(text(&ports.redirect_all(answers(7).into())), answers(8000));
    }
}
