//! The bytes of RESP2 and RESP3.

pub(crate) mod decoder;
pub(crate) mod reply;
