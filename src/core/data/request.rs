//! The context of a request: its `caller`, with `rights`, `limits` and an `audit` log, and its
//! `preconditions`.

pub(crate) mod audit;
pub(crate) mod caller;
pub(crate) mod clients;
pub(crate) mod limits;
pub(crate) mod long_read;
pub(crate) mod preconditions;
pub(crate) mod rights;
pub(crate) mod tag;
pub(crate) mod tracker;
