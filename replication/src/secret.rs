//! The shared secret of a leader and its followers, and the encryption based on it.
//!
//! Uses Noise with the pattern `NNpsk0`: both sides prove that they know the secret, and each session has its own keys,
//! which cannot be recovered from the secret. An attacker can replay a first message, but cannot use the answer.
//! Therefore the leader does no work for a follower before it has received a frame encrypted with the new keys.

use crate::wire::{HANDSHAKE_LEN_MAX, OPENING_VERSION};
use parking_lot::RwLock;
use slotcask_io::Entropy;
pub use snow::TransportState;
use snow::params::{CipherChoice, DHChoice, HashChoice};
use snow::resolvers::{CryptoResolver, DefaultResolver, FallbackResolver};
use snow::types::{Cipher, Dh, Hash, Random};
use snow::{Builder, HandshakeState};
use std::fmt;
use std::sync::Arc;

const PATTERN: &str = "Noise_NNpsk0_25519_ChaChaPoly_BLAKE2s";
/// Minimum length of a secret in bytes.
pub const SECRET_LEN_MIN: usize = 16;

/// The secret that a leader and its followers share. Never included in logs, errors or `Debug` output.
#[derive(Clone)]
pub struct Secret(Arc<RwLock<Keys>>);

/// The keys in use, at least one, and further ones that a leader accepts.
type Keys = (Vec<[u8; 32]>, Vec<[u8; 32]>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The reason why a secret is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The secret is too short to be random.
    #[error(
        "a shared secret has {SECRET_LEN_MIN} bytes or more; make one with `openssl rand -base64 32`"
    )]
    Short,
    /// There is not enough memory for the key derivation.
    #[error("the key derivation of the shared secret needs 19 MiB of memory")]
    Memory,
}

impl Secret {
    /// Derives the key with Argon2id (RFC 9106), using 19 MiB and two passes; takes some tens of milliseconds. This
    /// limits the rate at which an attacker can test secrets against a recorded session.
    ///
    /// # Errors
    /// [`SecretError`] when the secret is too short, or memory is insufficient.
    pub fn new(secret: &[u8]) -> Result<Self, SecretError> {
        if secret.len() < SECRET_LEN_MIN {
            return Err(SecretError::Short);
        }
        let mut key = [0; 32];
        let derived =
            argon2::Argon2::default().hash_password_into(secret, b"slotcask replication", &mut key);
        derived.map_err(|_| SecretError::Memory)?;
        Ok(Self::of(vec![key]))
    }

    fn of(keys: Vec<[u8; 32]>) -> Self {
        Self(Arc::new(RwLock::new((keys, Vec::new()))))
    }

    /// Returns a secret that matches both this one and `fallback`. A follower or member that is refused with this one
    /// connects again with `fallback`.
    #[must_use]
    pub fn or(&self, fallback: &Self) -> Self {
        Self::of([self.keys(), fallback.keys()].concat())
    }

    /// Replaces this secret and all its clones by `new`. A leader also accepts followers with `other`. Open connections
    /// continue.
    pub fn rotate(&self, new: &Self, other: Option<&Self>) {
        let keys = (new.keys(), other.map(Self::keys).unwrap_or_default());
        *self.0.write() = keys;
    }

    fn keys(&self) -> Vec<[u8; 32]> {
        self.0.read().0.clone()
    }

    /// The secrets with which to connect, in order.
    #[doc(hidden)]
    #[must_use]
    pub fn offered(&self) -> Vec<Self> {
        self.keys().into_iter().map(|key| Self::of(vec![key])).collect()
    }

    /// The secrets that a leader accepts.
    pub(crate) fn accepted(&self) -> impl Iterator<Item = Self> {
        let (keys, others) = self.0.read().clone();
        keys.into_iter().chain(others).map(|key| Self::of(vec![key]))
    }

    /// Begins a key exchange. `follower` is true on the follower's side, which writes first.
    pub(crate) fn exchange(
        &self,
        entropy: &Arc<dyn Entropy>,
        follower: bool,
    ) -> Result<Exchange, snow::Error> {
        let mut protocol = b"slotcask replication ".to_vec();
        protocol.extend_from_slice(&OPENING_VERSION.to_le_bytes());
        self.exchange_for(&protocol, entropy, follower)
    }

    /// Begins a key exchange for another protocol. Both sides must pass the same `protocol`. `initiator` is true on the
    /// side that writes first.
    #[doc(hidden)]
    pub fn exchange_for(
        &self,
        protocol: &[u8],
        entropy: &Arc<dyn Entropy>,
        initiator: bool,
    ) -> Result<Exchange, snow::Error> {
        let random = Box::new(EnvRandom(Arc::clone(entropy)));
        let resolver = FallbackResolver::new(random, Box::new(DefaultResolver));
        let key = self.0.read().0[0];
        let builder = Builder::with_resolver(PATTERN.parse()?, Box::new(resolver))
            .prologue(protocol)?
            .psk(0, &key)?;
        let state = if initiator { builder.build_initiator() } else { builder.build_responder() };
        Ok(Exchange(state?))
    }
}

/// A running key exchange.
#[doc(hidden)]
pub struct Exchange(HandshakeState);

impl Exchange {
    /// Returns the next message to send.
    pub fn write(&mut self) -> Result<Vec<u8>, snow::Error> {
        let mut message = vec![0; HANDSHAKE_LEN_MAX];
        let length = self.0.write_message(&[], &mut message)?;
        message.truncate(length);
        Ok(message)
    }

    /// Processes a message of the other side. Fails if that side's secret, version or protocol differs.
    pub fn read(&mut self, message: &[u8]) -> Result<(), snow::Error> {
        self.0.read_message(message, &mut [0; HANDSHAKE_LEN_MAX]).map(drop)
    }

    /// Returns the keys of the session.
    pub fn finish(self) -> Result<TransportState, snow::Error> {
        self.0.into_transport_mode()
    }
}

/// Provides the environment's entropy to the Noise library.
struct EnvRandom(Arc<dyn Entropy>);

impl Random for EnvRandom {
    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), snow::Error> {
        self.0.fill(out);
        Ok(())
    }
}

impl CryptoResolver for EnvRandom {
    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        Some(Box::new(Self(Arc::clone(&self.0))))
    }

    fn resolve_dh(&self, _: &DHChoice) -> Option<Box<dyn Dh>> {
        None
    }

    fn resolve_hash(&self, _: &HashChoice) -> Option<Box<dyn Hash>> {
        None
    }

    fn resolve_cipher(&self, _: &CipherChoice) -> Option<Box<dyn Cipher>> {
        None
    }
}
