//! Turns gossip messages into datagrams and back. With a cluster secret, it accepts only messages
//! that come from a member, are new, and were sent from the address that they claim.
//!
//! Without a secret, the encoded message is the datagram. With a secret, it is encrypted, and three
//! rules hold:
//!
//! - **No datagram is accepted twice.** Each process draws a random id and numbers its datagrams.
//!   For each process id, a [`window`](super::window) remembers which numbers were received.
//! - **No old datagram is accepted.** A message carries a *token*, which proves that its sender
//!   receives our answers at the address it sends from. A token is a keyed hash of that address.
//!   Its key is drawn when this process starts. So an attacker cannot replay a recorded message to
//!   a process that started later, to another node, or from another address. No clock is needed.
//! - **No reply is longer than the datagram that it answers.** A datagram without a valid token is
//!   answered with a token and no body. Only a node that receives this reply and can decrypt it
//!   gets any further.
//!
//! Each message also offers a token to its receiver, so two nodes that meet need only one extra
//! round trip. When [`MAX_PROCESSES`] process ids are known, the token key changes and all windows
//! are cleared. Old messages then have no valid token, so clearing the windows does not let a
//! recording in.
//!
//! This module does no I/O. Random values are passed in.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use grapevine_model::shorten;
use grapevine_secret::{Keyring, SecretKeys};

use super::{
    datagram::MAX_DATAGRAM_BYTES,
    sealed_datagram::{
        self, AddressToken, DatagramId, Kind, ProcessId, SEALED_EXTRA_BYTES, Seal, SealError,
        SealedDatagram,
    },
    window::Window,
};

/// Maximum number of processes whose replay windows are kept.
const MAX_PROCESSES: usize = 4_096;

/// Maximum number of addresses whose tokens are kept.
const MAX_ADDRESSES: usize = 4_096;

/// Maximum number of messages that wait for a token. At most one waits for each address.
const MAX_WAITING: usize = 64;

/// Maximum number of datagrams for which a reply is accepted.
const MAX_OUTSTANDING: usize = 1_024;

/// The context for deriving the next token key from the current one.
const NEXT_KEY_CONTEXT: &str = "grapevine 2026 gossip tokens, next key";

/// The random values of a process, drawn at its start.
#[derive(Clone, Copy)]
pub(crate) struct RandomValues {
    pub(crate) process: ProcessId,
    pub(crate) token_key: [u8; 32],
}

/// The datagram to send for a message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outgoing {
    /// The sealed message.
    Now(Vec<u8>),
    /// A request for a token. The message follows when the token arrives.
    AfterToken(Vec<u8>),
    /// The message is too large for a datagram, and is returned.
    TooLarge(Vec<u8>),
}

/// The result of a received datagram.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Incoming {
    /// A gossip message.
    Message(Vec<u8>),
    /// The datagram had no valid token. This answer goes to its sender. It is not longer than the
    /// datagram.
    Unproven(Vec<u8>),
    /// There is nothing to read. If a token arrived and a message waited for it, this is the
    /// datagram to send.
    AddressToken(Option<(SocketAddr, Vec<u8>)>),
}

pub(crate) struct Sealer {
    keyring: Keyring,
    /// The keys, in order of preference; the first one seals. `None` stands for unsealed gossip.
    seals: Vec<Option<Seal>>,
    random: RandomValues,
    /// The number of datagrams sealed so far.
    number: u64,
    /// The tokens that prove our address to other nodes, by the address of the other node.
    tokens: BTreeMap<SocketAddr, AddressToken>,
    windows: BTreeMap<ProcessId, Window>,
    /// The last messages and greetings of this process, as a reply names them. One reply to each is
    /// accepted: the answer to a recording has a token for the address of the attacker.
    outstanding: BTreeSet<AddressToken>,
    waiting: BTreeMap<SocketAddr, Vec<u8>>,
}

impl Sealer {
    pub(crate) fn new(keyring: Keyring, random: RandomValues) -> Self {
        let seals = seals(&keyring.keys());
        Self {
            keyring,
            seals,
            random,
            number: 0,
            tokens: BTreeMap::new(),
            windows: BTreeMap::new(),
            outstanding: BTreeSet::new(),
            waiting: BTreeMap::new(),
        }
    }

    /// Returns the datagram to send so that `message` reaches `to`.
    pub(crate) fn prepare(&mut self, to: SocketAddr, message: Vec<u8>) -> Outgoing {
        self.refresh();
        let is_sealed = matches!(self.seals.first(), Some(Some(_)));
        let extra = if is_sealed { SEALED_EXTRA_BYTES } else { 0 };
        if message.len() + extra > MAX_DATAGRAM_BYTES {
            return Outgoing::TooLarge(message);
        }
        if !is_sealed {
            return Outgoing::Now(message);
        }
        let to = canonical(to);
        if let Some(proof) = self.tokens.get(&to).copied() {
            return Outgoing::Now(self.seal(Kind::Message, to, proof, message));
        }
        if self.waiting.len() < MAX_WAITING || self.waiting.contains_key(&to) {
            self.waiting.insert(to, message);
        }
        Outgoing::AfterToken(self.seal(Kind::Greeting, to, AddressToken::default(), Vec::new()))
    }

    /// Checks and decrypts a received datagram.
    pub(crate) fn take(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
    ) -> Result<Incoming, SealError> {
        self.refresh();
        let is_sealed = datagram.first() == Some(&sealed_datagram::VERSION);
        if !is_sealed && self.seals.iter().any(Option::is_none) {
            return Ok(Incoming::Message(datagram.to_vec()));
        }
        if is_sealed && self.seals.iter().all(Option::is_none) {
            return Err(SealError::Sealed);
        }
        let (id, sealed_datagram) = sealed_datagram::open(self.seals.iter().flatten(), datagram)?;
        if id.process == self.random.process {
            // Somebody sent our own datagram back, or a seed names this node.
            return Ok(Incoming::AddressToken(None));
        }
        let from = canonical(from);
        match sealed_datagram.kind {
            Kind::Message if sealed_datagram.proof == self.token(from) => {
                self.mark_received(id)?;
                // A token that we asked for is known to be valid. The offered one may be for
                // another address of this node.
                if !self.tokens.contains_key(&from) {
                    self.learn(from, sealed_datagram.offer);
                }
                Ok(Incoming::Message(sealed_datagram.body))
            }
            Kind::Message if self.has_received(id) => Err(SealError::Repeated),
            Kind::Message | Kind::Greeting => {
                let reply = SealedDatagram {
                    kind: Kind::Reply,
                    proof: reply_proof(id),
                    offer: self.token(from),
                    sent_to: sealed_datagram.sent_to,
                    body: Vec::new(),
                };
                Ok(Incoming::Unproven(self.close(&reply)))
            }
            Kind::Reply => {
                if !self.outstanding.remove(&sealed_datagram.proof) {
                    return Err(SealError::Repeated);
                }
                self.mark_received(id)?;
                let at = canonical(sealed_datagram.sent_to);
                self.learn(at, sealed_datagram.offer);
                let message = self.waiting.remove(&at);
                let datagram = message.map(|message| {
                    (
                        at,
                        self.seal(Kind::Message, at, sealed_datagram.offer, message),
                    )
                });
                Ok(Incoming::AddressToken(datagram))
            }
        }
    }

    /// Reloads the keys if they have changed.
    fn refresh(&mut self) {
        if let Some(keys) = self.keyring.changed() {
            self.seals = seals(&keys);
        }
    }

    fn has_received(&self, id: DatagramId) -> bool {
        let window = self.windows.get(&id.process).copied();
        window.is_some_and(|mut copy| !copy.take(id.number))
    }

    fn mark_received(&mut self, id: DatagramId) -> Result<(), SealError> {
        if self.windows.len() >= MAX_PROCESSES && !self.windows.contains_key(&id.process) {
            self.random.token_key = blake3::derive_key(NEXT_KEY_CONTEXT, &self.random.token_key);
            self.windows.clear();
        }
        let window = self.windows.entry(id.process).or_default();
        if window.take(id.number) {
            Ok(())
        } else {
            Err(SealError::Repeated)
        }
    }

    fn learn(&mut self, address: SocketAddr, token: AddressToken) {
        if self.tokens.len() >= MAX_ADDRESSES && !self.tokens.contains_key(&address) {
            self.tokens.pop_first();
        }
        self.tokens.insert(address, token);
    }

    /// Returns the token for a node that sends from `address`.
    fn token(&self, address: SocketAddr) -> AddressToken {
        let hash = blake3::keyed_hash(
            &self.random.token_key,
            &sealed_datagram::address_bytes(address),
        );
        shorten(&hash).to_be_bytes()
    }

    /// Seals a datagram that offers a token to `to`.
    fn seal(&mut self, kind: Kind, to: SocketAddr, proof: AddressToken, body: Vec<u8>) -> Vec<u8> {
        let sealed_datagram = SealedDatagram {
            kind,
            proof,
            offer: self.token(to),
            sent_to: to,
            body,
        };
        self.close(&sealed_datagram)
    }

    fn close(&mut self, sealed_datagram: &SealedDatagram) -> Vec<u8> {
        let id = DatagramId {
            process: self.random.process,
            number: self.number,
        };
        self.number += 1;
        if sealed_datagram.kind != Kind::Reply {
            self.outstanding.insert(reply_proof(id));
            if self.outstanding.len() > MAX_OUTSTANDING {
                self.outstanding.pop_first();
            }
        }
        let seal = self.seals.iter().flatten().next();
        seal.map_or_else(Vec::new, |seal| seal.close(id, sealed_datagram))
    }
}

/// Names the datagram that a reply is for: half of its process id, and its number.
fn reply_proof(id: DatagramId) -> AddressToken {
    let mut proof = id.process;
    proof[8..].copy_from_slice(&id.number.to_be_bytes());
    proof
}

fn seals(keys: &[Option<SecretKeys>]) -> Vec<Option<Seal>> {
    let keys = keys.iter();
    keys.map(|keys| keys.as_ref().map(Seal::new)).collect()
}

/// Returns one form for each address: the socket may report an IPv4 address as IPv6-mapped.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
mod tests;
