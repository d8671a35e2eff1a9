//! A client without a socket, for simulations that run a server on a simulated disk.

use crate::client::Client;
use crate::commands::{self, Context, Ran, Session};
use crate::keyspace::view::{Evaluation, View};
use crate::lanes;
use crate::server::Server;
use crate::settings::{Patience, Policy, Settings};
use crate::stats::counters::Tally;
use slotcask_net::Address;
use slotcask_resp::{Arguments, Replies, RequestLimits};
use std::sync::Arc;
use std::time::Duration;

impl Settings {
    /// Settings without ports and timeouts, for a server whose clients are all [`Direct`].
    pub fn without_ports() -> Self {
        let (size, never) = (64 << 20, Duration::ZERO);
        Self {
            maxmemory: 0,
            maxmemory_policy: Policy::default(),
            address: ([127, 0, 0, 1], 0).into(),
            ports: [0; 2],
            unix_socket: None,
            replicate_port: None,
            request: RequestLimits { arguments: size, size, trusted: true },
            answer_max: size,
            answers_max: size,
            buffers_max: size,
            script_time: Duration::from_secs(5),
            script_memory: size,
            patience: Patience { request: never, answer: never, idle: never },
        }
    }
}

/// A client that runs commands on its own thread. Its writes are durable only after the next sync of the store.
#[derive(Debug)]
pub struct Direct {
    server: Arc<Server>,
    client: Arc<Client>,
    session: Session,
}

impl Direct {
    /// Creates a trusted client of a server that is no member of a cluster.
    pub fn new(server: &Arc<Server>) -> Self {
        let client = Arc::new(Client::new(u64::MAX, (Address::Unix(""), None), false, 0, true));
        Self { server: Arc::clone(server), client, session: Session::default() }
    }

    /// Runs a command. Returns its encoded answer, or `None` if it would have to wait for anything but a lock.
    pub fn run(&mut self, words: &[&[u8]]) -> Option<Vec<u8>> {
        let (bytes, mut end) = (words.concat(), 0);
        let place = |word: &&[u8]| {
            end += word.len();
            (end - word.len(), end)
        };
        let places: Vec<_> = words.iter().map(place).collect();
        let arguments = Arguments::new(&bytes, &places);
        let (mut replies, mut evaluation) =
            (Replies::new(self.server.settings.answer_max), Evaluation::default());
        let mut context = Context {
            server: &self.server,
            client: &self.client,
            session: &mut self.session,
            replies: &mut replies,
            view: View::new(&self.server.keyspace, &mut evaluation),
            tally: &mut Tally::default(),
        };
        let command = commands::find(arguments.get(0));
        let ran = lanes::run(|| {
            loop {
                context.view.restart();
                let ran = commands::run(&mut context, command, arguments, true);
                match (&ran, &mut context.session.lock) {
                    (Ran::Locked, Some(lock)) => lock.wait(),
                    _ => break ran,
                }
            }
        });
        context.session.lock = None;
        matches!(ran, Ran::Done { .. }).then(|| replies.buffer().to_vec())
    }
}
