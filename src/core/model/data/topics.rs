//! Topics and their messages.

pub(crate) mod channel;
pub(crate) mod message;
pub(crate) mod message_id;
pub(crate) mod topic;
