//! The Raft transport over the connections between members.

use crate::cluster::peers::{Peers, decode};
use crate::cluster::wire::channel::{Channel, Incoming, Outgoing};
use crate::cluster::wire::message::{Answer, Message};
use crate::consensus::{Call, Connection, Transport};
use bytes::Bytes;
use futures_util::future::{Either, ready};
use slotcask_format::field::Field;
use std::io;
use std::sync::Arc;
use tokio::sync::oneshot;

pub(crate) struct Wires(pub Arc<Peers>);

impl Wires {
    fn line(&self, target: u64, address: &str) -> Line {
        Line { peers: Arc::clone(&self.0), target, address: address.into(), halves: None }
    }
}

impl Transport for Wires {
    fn call(&self, target: u64, address: &str, request: Bytes) -> Call {
        let mut line = self.line(target, address);
        Box::pin(async move { line.call(request).await })
    }

    fn connect(&self, target: u64, address: &str) -> Option<Box<dyn Connection>> {
        Some(Box::new(self.line(target, address)))
    }
}

/// Calls that share a channel. Each gets the two halves from the call before it, so requests and answers stay in order.
/// A call that fails or is dropped closes its halves, which fails all later calls.
struct Line {
    peers: Arc<Peers>,
    target: u64,
    address: Arc<str>,
    /// The halves, once the last call is done with them.
    halves: Option<(oneshot::Receiver<Outgoing>, oneshot::Receiver<Incoming>)>,
}

impl Connection for Line {
    fn call(&mut self, request: Bytes) -> Call {
        let ((sent, outgoing), (received, incoming)) = (oneshot::channel(), oneshot::channel());
        let before = self.halves.replace((outgoing, incoming));
        let (peers, target, address) =
            (Arc::clone(&self.peers), self.target, Arc::clone(&self.address));
        Box::pin(async move {
            let Some(cluster) = peers.cluster.get().copied() else {
                return Err(io::Error::other("this member belongs to no cluster yet"));
            };
            let broken = |_| io::Error::other("an earlier request has failed");
            let (mut outgoing, incoming) = match before {
                Some((outgoing, incoming)) => {
                    (outgoing.await.map_err(broken)?, Either::Left(incoming))
                }
                None => {
                    let Channel { incoming, outgoing } =
                        peers.channel_to(&address, false).await?.channel;
                    (outgoing, Either::Right(ready(Ok(incoming))))
                }
            };
            outgoing.send(&Message::Raft { cluster, target, request }.encode()).await?;
            drop(sent.send(outgoing));
            let mut incoming = incoming.await.map_err(broken)?;
            let answer = incoming.receive().await?;
            drop(received.send(incoming));
            match decode(&answer)? {
                Answer::Raft(answer) => Ok(answer),
                Answer::Refused(why) => Err(io::Error::other(why)),
                _ => Err(io::Error::other("the answer does not match the request")),
            }
        })
    }
}

impl Drop for Line {
    /// Returns the channel for reuse, if all calls have their answers.
    fn drop(&mut self) {
        if let Some((outgoing, incoming)) = &mut self.halves
            && let (Ok(outgoing), Ok(incoming)) = (outgoing.try_recv(), incoming.try_recv())
        {
            self.peers.keep(&self.address, Channel { incoming, outgoing });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::leader::job::Kind;
    use crate::cluster::wire::message::Outcome;
    use crate::cluster::{Application, Cluster, ClusterOptions, Evaluated};
    use parking_lot::Mutex;
    use slotcask::{Secret, Store};
    use std::sync::mpsc;
    use std::time::Duration;

    const PATIENCE: Duration = Duration::from_secs(60);

    /// Answers with the next broadcast that the member hears.
    struct Listens(Mutex<mpsc::Receiver<Bytes>>);

    impl Application for Listens {
        fn run(&self, _: &Store, _: &[Bytes], _: usize) -> Evaluated {
            let heard = self.0.lock().recv_timeout(PATIENCE).unwrap_or_default();
            Evaluated { answers: vec![heard], ..Evaluated::default() }
        }
    }

    #[test]
    fn a_member_begins_a_message_before_it_answers_the_last_and_answers_in_order() {
        let (dir, (hear, heard)) = (tempfile::tempdir().unwrap(), mpsc::channel());
        hear.send(Bytes::new()).unwrap();
        let secret = Secret::new(b"the secret of this test").unwrap();
        let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let options = ClusterOptions::new([free.to_string()], secret)
            .on_broadcast(move |it| drop(hear.send(Bytes::copy_from_slice(it))));
        let sole = Cluster::start(dir.path(), &options, Arc::new(Listens(heard.into()))).unwrap();
        sole.wait_ready(PATIENCE).unwrap();
        let member = &sole.link.member;
        let (cluster, address) = (*member.peers.cluster.get().unwrap(), member.hello().address);
        let answers = sole.link.runtime.block_on(async {
            // A new leader may refuse a request, and only `run` repeats it.
            sole.run("?").await.unwrap();
            let mut channel = member.peers.channel_to(&address, true).await.unwrap().channel;
            let run = Message::Run { cluster, requests: vec![(Kind::Application, "?".into())] };
            channel.outgoing.send(&run.encode()).await.unwrap();
            let tell = Message::Tell { cluster, messages: vec!["news".into()] };
            [channel.ask(&tell.encode()).await, channel.incoming.receive().await]
        });
        let [Answer::Ran(ran), Answer::Done] = answers.map(|it| decode(&it.unwrap()).unwrap())
        else {
            panic!("the answers are out of order");
        };
        assert!(matches!(&ran[..], [Outcome::Done(heard, _)] if heard == "news"), "{ran:?}");
        sole.stop().unwrap();
    }
}
