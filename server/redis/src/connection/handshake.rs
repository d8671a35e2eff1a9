//! TLS handshakes. Each runs as an async task. It is aborted at the authentication timeout, or when another client
//! needs its connection slot.

use crate::client::{Client, Ended};
use crate::connection::clients::{Clients, Transfer};
use slotcask_net::Stream;
use slotcask_net::tls::Tls;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// First byte of a TLS connection.
const FIRST_BYTE: u8 = 0x16;

/// Error for a client without TLS.
pub const TLS_ONLY: &str = "this port is for connections with TLS (--tls-listen)";

/// Reason why a connection was closed before its first command.
enum Refusal {
    /// The client disconnected without sending anything, as a port check does.
    Left,
    /// The client speaks no TLS.
    Plain,
    /// The handshake failed.
    Failed(std::io::Error),
    /// The handshake took too long, or another client needed the connection slot.
    Unfinished,
}

impl Clients {
    /// Completes the handshake of a new connection, which the current role of the server then serves.
    pub fn shake_hands(self: &Arc<Self>, client: Arc<Client>, stream: TcpStream, tls: &Arc<Tls>) {
        let (clients, tls) = (Arc::clone(self), Arc::clone(tls));
        let stream = stream.into_std();
        self.runtime_of(&client).spawn(async move {
            client.register_waker().await;
            let shaken = match stream.and_then(TcpStream::from_std) {
                Ok(stream) => within_its_time(&client, handshake(stream, &tls)).await,
                Err(error) => Err(Refusal::Failed(error)),
            };
            match shaken {
                Ok(stream) => clients.transfer(Transfer::new(client, stream)),
                Err(refusal) => {
                    clients.report(&client, &refusal);
                    clients.remove(&client);
                }
            }
        });
    }

    fn report(&self, client: &Client, refusal: &Refusal) {
        if matches!(refusal, Refusal::Left) {
            return;
        }
        self.counters.failed_handshakes.fetch_add(1, Ordering::Relaxed);
        if !self.may_log() {
            return;
        }
        let address = client.address;
        match refusal {
            Refusal::Left => {}
            Refusal::Plain => {
                tracing::warn!(client = %address, "connection refused: the client does not use TLS, and --tls-listen is for TLS alone");
            }
            Refusal::Failed(error) => {
                let help = slotcask_net::tls::advice_for_server(error);
                tracing::warn!(client = %address, %error, help, "connection refused: the TLS handshake failed");
            }
            Refusal::Unfinished if client.ended() == Ended::Secret => {
                let limit = self.settings.patience.request;
                tracing::warn!(client = %address, ?limit, "connection closed: the TLS handshake was not complete in time (--request-timeout)");
            }
            Refusal::Unfinished => {
                tracing::warn!(client = %address, "connection closed during its TLS handshake, to admit another client (--clients-max)");
            }
        }
    }
}

async fn handshake(stream: TcpStream, tls: &Tls) -> Result<Stream, Refusal> {
    let mut first = [0];
    match stream.peek(&mut first).await {
        Ok(1..) if first[0] == FIRST_BYTE => {}
        Ok(1..) => {
            // The buffer of a new socket has room for this line.
            let _ = stream.try_write(format!("-ERR {TLS_ONLY}\r\n").as_bytes());
            Stream::Plain(stream).close().await;
            return Err(Refusal::Plain);
        }
        _ => return Err(Refusal::Left),
    }
    match TlsAcceptor::from(tls.config()).accept(stream).into_fallible().await {
        Ok(stream) => Ok(Stream::Tls(Box::new(stream))),
        Err((error, stream)) => {
            // The client may have sent a command already, and must still get the reason.
            Stream::Plain(stream).close().await;
            Err(Refusal::Failed(error))
        }
    }
}

/// Runs the handshake until it completes, or until the server ends the connection.
async fn within_its_time(
    client: &Client,
    handshake: impl Future<Output = Result<Stream, Refusal>>,
) -> Result<Stream, Refusal> {
    let mut handshake = pin!(handshake);
    poll_fn(|context| {
        match client.ended() {
            Ended::Not => {}
            // The next role of the server takes the connection.
            Ended::Drain => client.resume(),
            _ => return Poll::Ready(Err(Refusal::Unfinished)),
        }
        handshake.as_mut().poll(context)
    })
    .await
}
