//! The leases that are held: the state that all voters have in common.
//!
//! It changes only by a [`Change`] from the log of the voters, so it is the same on each of them.
//! It knows no time: a lease stays until its holder releases it, or until the leader says that its
//! time is over (`deadlines`).
//!
//! Invariants: a lease has at most one holder. Each new holder, of any lease, gets a greater
//! [`Token`] than all before.

use std::{collections::BTreeMap, fmt, ops::Bound};

use serde::{Deserialize, Serialize};

/// Maximum number of leases that are held at once.
pub const MAX_LEASES: usize = 10_000;

/// A fencing token: a number that is greater for every new holder of a lease. It fits into a JSON
/// number exactly.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Token(u64);

/// How many bits of a token count the holders of one group of voters: enough for 34 years with
/// 1,000 a second.
const COUNT_BITS: u32 = 40;

impl Token {
    /// The token with this number.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns a token that is greater than those of all groups of voters before the group `epoch`.
    pub(super) const fn before(epoch: u16) -> Self {
        Self((epoch as u64) << COUNT_BITS)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A lease that somebody holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The holder.
    pub holder: String,
    /// The fencing token of the holder.
    pub token: Token,
    /// How long it lasts without a renewal, in milliseconds.
    pub ttl_ms: u64,
    /// When the holder got it, by the clock of the leader (milliseconds since
    /// 1970-01-01T00:00:00Z). For people only.
    pub since_ms: u64,
    /// The request that got it. The same request, sent again, gets the same lease.
    pub request: u128,
}

/// What a holder asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcquireRequest {
    /// The name of the lease.
    pub name: String,
    /// The name of the new holder.
    pub holder: String,
    /// How long it lasts without a renewal, in milliseconds.
    pub ttl_ms: u64,
    /// Identifies the request.
    pub request: u128,
}

/// A change that the voters have agreed on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Change {
    /// Gives a lease to a holder, if nobody has it.
    Acquire {
        /// What the holder asked for.
        acquisition: AcquireRequest,
        /// The time, for [`Lease::since_ms`].
        now_ms: u64,
        /// The new token is greater than this one.
        above: Token,
    },
    /// Ends leases, if they still have these tokens.
    End(Vec<(String, Token)>),
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// What a change has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Outcome {
    /// The holder has the lease.
    Granted(Lease),
    /// Another holder has it.
    Held(Lease),
    /// There are [`MAX_LEASES`] others.
    Full,
    /// So many leases have ended.
    Ended(usize),
    /// The entry of the log was none of this module's changes.
    Nothing,
}

/// The leases that are held, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Leases {
    /// The greatest token so far. It is never forgotten, so no token comes twice.
    last: Token,
    by_name: BTreeMap<String, Lease>,
}

impl Leases {
    /// Returns the lease with this name, if somebody holds it.
    pub(super) fn get(&self, name: &str) -> Option<&Lease> {
        self.by_name.get(name)
    }

    /// Returns the leases in the order of their names, from the first one after `after`.
    pub(super) fn after<'a>(
        &'a self,
        after: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Lease)> {
        let range = (Bound::Excluded(after), Bound::Unbounded);
        let entries = self.by_name.range::<str, _>(range);
        entries.map(|(name, lease)| (name.as_str(), lease))
    }

    /// Returns the number of leases that are held.
    pub(super) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Applies a change.
    pub(super) fn apply(&mut self, change: &Change) -> Outcome {
        match change {
            Change::Acquire {
                acquisition,
                now_ms,
                above,
            } => self.acquire(acquisition, *now_ms, *above),
            Change::End(ended) => {
                let before = self.by_name.len();
                for (name, token) in ended {
                    if self
                        .by_name
                        .get(name)
                        .is_some_and(|current| current.token == *token)
                    {
                        self.by_name.remove(name);
                    }
                }
                Outcome::Ended(before - self.by_name.len())
            }
        }
    }

    fn acquire(&mut self, acquisition: &AcquireRequest, now_ms: u64, above: Token) -> Outcome {
        if let Some(current) = self.by_name.get(&acquisition.name) {
            return if current.request == acquisition.request {
                Outcome::Granted(current.clone())
            } else {
                Outcome::Held(current.clone())
            };
        }
        if self.by_name.len() >= MAX_LEASES {
            return Outcome::Full;
        }
        self.last = Token(self.last.max(above).0 + 1);
        let lease = Lease {
            holder: acquisition.holder.clone(),
            token: self.last,
            ttl_ms: acquisition.ttl_ms,
            since_ms: now_ms,
            request: acquisition.request,
        };
        self.by_name.insert(acquisition.name.clone(), lease.clone());
        Outcome::Granted(lease)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn acquire(name: &str, request: u128) -> Change {
        let acquisition = AcquireRequest {
            name: name.to_owned(),
            holder: format!("worker {request}"),
            ttl_ms: 10_000,
            request,
        };
        Change::Acquire {
            acquisition,
            now_ms: 0,
            above: Token::default(),
        }
    }

    #[test]
    fn a_repeated_request_gets_the_same_lease_and_another_one_is_told_the_holder() {
        let mut leases = Leases::default();
        let Outcome::Granted(first) = leases.apply(&acquire("report", 1)) else {
            panic!("nobody held it");
        };
        assert_eq!(
            leases.apply(&acquire("report", 1)),
            Outcome::Granted(first.clone())
        );
        assert_eq!(
            leases.apply(&acquire("report", 2)),
            Outcome::Held(first.clone())
        );
        let late = vec![("report".to_owned(), Token(first.token.0 + 1))];
        assert_eq!(leases.apply(&Change::End(late)), Outcome::Ended(0));
        let ended = vec![("report".to_owned(), first.token)];
        assert_eq!(leases.apply(&Change::End(ended)), Outcome::Ended(1));
        assert_eq!(leases.len(), 0);
    }

    #[test]
    fn a_group_that_is_founded_anew_begins_above_all_tokens_before() {
        let mut leases = Leases::default();
        let Change::Acquire {
            acquisition,
            now_ms,
            ..
        } = acquire("report", 1)
        else {
            unreachable!("it acquires");
        };
        let above = Token::before(1);
        let change = Change::Acquire {
            acquisition,
            now_ms,
            above,
        };
        let Outcome::Granted(lease) = leases.apply(&change) else {
            panic!("nobody held it");
        };
        assert!(lease.token > Token((1 << COUNT_BITS) - 1));
        assert!(Token::before(u16::MAX / 8).get() < 1 << 53, "JSON is exact");
    }

    proptest! {
        #[test]
        fn tokens_only_rise_and_a_lease_has_one_holder(steps in vec((0..3_u8, 0..4_u128, any::<bool>()), 1..200)) {
            let mut leases = Leases::default();
            let mut greatest = Token::default();
            for (name, request, ends) in steps {
                let name = format!("lease {name}");
                let current = leases.get(&name).cloned();
                if ends {
                    let token = current.as_ref().map_or(greatest, |current| current.token);
                    leases.apply(&Change::End(vec![(name.clone(), token)]));
                    prop_assert!(leases.get(&name).is_none());
                    continue;
                }
                match leases.apply(&acquire(&name, request)) {
                    Outcome::Granted(lease) if current.as_ref() == Some(&lease) => {
                        prop_assert_eq!(lease.request, request);
                    }
                    Outcome::Granted(lease) => {
                        prop_assert!(current.is_none());
                        prop_assert!(lease.token > greatest);
                        greatest = lease.token;
                    }
                    Outcome::Held(lease) => prop_assert_eq!(Some(lease), current),
                    other => prop_assert!(false, "{:?}", other),
                }
            }
        }
    }
}
