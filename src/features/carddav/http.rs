//! `CardDAV` (RFC 6352): the address book for phones and for programs such as Thunderbird.
//!
//! `handle` gets a request whose client was admitted, and returns the response. It parses, calls
//! the `Client` and writes XML. The HTTP server serves this protocol on its own port,
//! with its authorization and limits.
//!
//! There is one address book for everybody:
//!
//! | path | resource |
//! |---|---|
//! | `/dav/` | the list of address books |
//! | `/dav/principal/` | the client |
//! | `/dav/contacts/` | the address book |
//! | `/dav/contacts/NAME` | a card |
//!
//! This module must not know the store, nor how a request arrives.
//!
//! Refusals are XML, but timeouts and unconfirmed writes are problems in JSON. `PROPFIND` of the
//! list of address books needs `Depth: 0` or `1`. If a merged card differs from the one that was
//! sent, the response has no `ETag`, so that the program fetches it.

mod handler;
mod multistatus;
mod path;
mod properties;
mod propfind;
mod query;
mod report;
mod request;
mod response;
mod routes;
mod selection;
mod xml;

pub use routes::routes;
