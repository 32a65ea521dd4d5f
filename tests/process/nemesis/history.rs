//! The requests of the clients and their responses, in the order of each client.

use std::{collections::BTreeMap, fmt};

/// The fields of a contact, or the one field `value` of a key.
pub(crate) type State = BTreeMap<String, String>;

/// A request.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// Puts an entity, named by its path.
    Put(String, State),
    Patch(String, State),
    Remove(String),
    Read(String),
    /// Counts by an amount, with an idempotency key or without.
    Count(String, i64, Option<String>),
    ReadCounter(String),
}

/// The response to a request.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    /// A write was acknowledged.
    Done,
    /// The state that a read shows; `None` if the entity does not exist.
    Read(Option<State>),
    Counter(i64),
    /// The request was refused, for this reason (the last part of the problem's type).
    Refused(String),
    /// The request may take effect or not: there was no response, or the response says so.
    Indeterminate(String),
}

/// A request of one client and its response.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) at_ms: u128,
    pub(crate) node: usize,
    pub(crate) call: Call,
    pub(crate) outcome: Outcome,
}

impl fmt::Display for Entry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{:>7} ms, node {}: {:?} -> {:?}",
            self.at_ms, self.node, self.call, self.outcome
        )
    }
}

impl Call {
    pub(crate) fn is_write(&self) -> bool {
        match self {
            Self::Put(..) | Self::Patch(..) | Self::Remove(_) | Self::Count(..) => true,
            Self::Read(_) | Self::ReadCounter(_) => false,
        }
    }
}
