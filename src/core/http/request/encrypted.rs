//! How the server tells the middleware that a request came over TLS.

/// An extension of a request whose connection has TLS. A program that mounts the API in a server
/// with TLS adds it, with `router.layer(Extension(Encrypted))`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encrypted;
