//! Functions that process untrusted bytes, one for each kind of input. The fuzz targets run them,
//! and so does the test of the seeds (`tests/contract/corpus.rs`).
//!
//! Each function accepts any bytes and must not panic. For valid input, it also checks the result.

mod bundle;
mod datagram;
mod handshake;
mod http;
mod message;
mod redis;
mod rows;
mod settings;
mod token;
mod vcard;

/// A function that processes untrusted bytes.
pub(crate) type Target = fn(&[u8]);

/// Every target, with the name of its directory in `fuzz/seeds`.
#[allow(dead_code, reason = "each fuzz target uses only `run`")]
pub(crate) const ALL: [(&str, Target); 10] = [
    ("bundle", bundle::run),
    ("datagram", datagram::run),
    ("handshake", handshake::run),
    ("http", http::run),
    ("message", message::run),
    ("redis", redis::run),
    ("rows", rows::run),
    ("settings", settings::run),
    ("token", token::run),
    ("vcard", vcard::run),
];

/// Runs the target `name`.
#[allow(dead_code, reason = "the test of the seeds uses only `ALL`")]
pub(crate) fn run(name: &str, bytes: &[u8]) {
    let (_, target) = ALL
        .into_iter()
        .find(|(known, _)| *known == name)
        .expect("there is a target with this name");
    target(bytes);
}
