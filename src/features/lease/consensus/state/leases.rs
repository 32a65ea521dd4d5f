//! The leases that are held: the state that all voters have in common.
//!
//! It changes only by a [`Change`] from the log of the voters, so it is the same on each of them.
//! It knows no time: a lease stays until its holder releases it, or until the leader says that its
//! time is over (`deadlines`).
//!
//! Invariants: a lease has at most one holder. Each new holder, of any lease, gets a greater
//! [`FencingToken`] than all before.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Bound,
};

use grapevine_model::TOKEN_LIMIT;
use serde::{Deserialize, Serialize};

use crate::{
    membership::ensemble::VoterId,
    state::token::{FENCE_LIMIT, FencingToken},
};

/// Maximum number of leases that are held at once.
pub const MAX_LEASES: usize = 10_000;

/// The shortest and the longest time of a lease, in seconds. A new leader needs up to 2 s.
pub const TTL_S: std::ops::RangeInclusive<u64> = 3..=3_600;

/// The holder of a lease that is blocked, because another ensemble gave it out.
const FORMER_HOLDER: &str = "(a holder from former voters)";

/// A lease that somebody holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The name that the client gave itself, such as `worker-1`.
    /// A lease that is blocked because former voters gave it out has a placeholder.
    pub holder: String,
    /// The fencing token of the holder.
    pub token: FencingToken,
    /// How long it lasts without a renewal, in milliseconds.
    pub ttl_ms: u64,
    /// When the holder got it, by the clock of the leader (milliseconds since
    /// 1970-01-01T00:00:00Z). For people only.
    pub since_ms: u64,
    /// The request that got it. The same request, sent again, gets the same lease.
    pub request: u128,
}

/// A request to acquire a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcquireRequest {
    /// The name of the lease.
    pub name: String,
    /// The name of the new holder.
    pub holder: String,
    /// How long it lasts without a renewal, in milliseconds.
    pub ttl_ms: u64,
    /// The id of the request. A request with the same id, holder and TTL is a retry.
    pub request: u128,
    /// The greatest fence of this lease in the data. The new token is greater.
    pub fence: FencingToken,
}

impl AcquireRequest {
    /// Returns true if an earlier attempt of this request acquired `lease`.
    pub(crate) fn is_retry_of(&self, lease: &Lease) -> bool {
        (self.request, &self.holder, self.ttl_ms) == (lease.request, &lease.holder, lease.ttl_ms)
    }
}

/// A change that the voters have agreed on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Gives a lease to a holder, if nobody has it.
    Acquire {
        /// The request of the client.
        acquisition: AcquireRequest,
        /// The time, for [`Lease::since_ms`].
        now_ms: u64,
        /// The new token is greater than this one.
        above: FencingToken,
    },
    /// Ends a lease, if it still has this token, and records what its holder has written.
    Release {
        name: String,
        token: FencingToken,
        session: String,
    },
    /// Ends leases that were not renewed, if they still have these tokens.
    Expire {
        leases: Vec<(String, FencingToken)>,
        /// The term in which the leader saw them expire. If the change enters the log in another
        /// term, it does nothing, because the leases may have been renewed in between.
        term: u64,
    },
    /// Makes all later tokens greater than this one.
    Raise(FencingToken),
    /// Takes over the leases that a voter of another ensemble knows. Their holders may still work,
    /// so each lease is blocked for its TTL. A holder of the same lease in this ensemble loses it,
    /// because the two holders may have equal tokens.
    TakeOver {
        voter: VoterId,
        /// The voters of still earlier ensembles whose leases that voter had taken over.
        earlier: BTreeSet<VoterId>,
        /// The names of the leases, with their times in milliseconds.
        leases: Vec<(String, u64)>,
        now_ms: u64,
        /// All later tokens are greater than this one.
        above: FencingToken,
    },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying a [`Change`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The holder has the lease.
    Granted(Lease),
    /// Another holder has it.
    Held(Lease),
    /// There are [`MAX_LEASES`] others.
    Full,
    /// No token is left above the fence of the lease.
    NoRoom,
    /// The number of leases that have ended.
    Ended(usize),
    /// There is nothing to report.
    Nothing,
}

/// The leases that are held, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Leases {
    /// The greatest token so far. It is never forgotten, so no token comes twice.
    last: FencingToken,
    by_name: BTreeMap<String, Lease>,
    /// The session token of the last release of each lease, for the latest [`MAX_LEASES`] of them.
    released: BTreeMap<String, (FencingToken, String)>,
    /// The voters of other ensembles that have migrated their leases.
    taken_over: BTreeSet<VoterId>,
}

impl Leases {
    /// Returns the lease with this name, if somebody holds it.
    pub(crate) fn get(&self, name: &str) -> Option<&Lease> {
        self.by_name.get(name)
    }

    /// Returns the leases in the order of their names, from the first one after `after`.
    pub(crate) fn after<'a>(
        &'a self,
        after: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Lease)> {
        let range = (Bound::Excluded(after), Bound::Unbounded);
        let entries = self.by_name.range::<str, _>(range);
        entries.map(|(name, lease)| (name.as_str(), lease))
    }

    /// Returns the number of leases that are held.
    pub(crate) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Returns the greatest token so far.
    pub(crate) const fn last_token(&self) -> FencingToken {
        self.last
    }

    /// Returns the session token that the last release of a lease has recorded.
    pub(crate) fn released(&self, name: &str) -> Option<&str> {
        self.released.get(name).map(|(_, session)| session.as_str())
    }

    /// Returns true if this voter of another ensemble has migrated its leases.
    pub(crate) fn has_taken_over(&self, voter: &VoterId) -> bool {
        self.taken_over.contains(voter)
    }

    /// Returns the voters of other ensembles that have migrated their leases.
    pub(crate) const fn taken_over(&self) -> &BTreeSet<VoterId> {
        &self.taken_over
    }

    /// Applies a change that the leader of the term `term` has made.
    pub(crate) fn apply(&mut self, change: &Change, term: u64) -> Outcome {
        match change {
            Change::Acquire {
                acquisition,
                now_ms,
                above,
            } => self.acquire(acquisition, *now_ms, *above),
            Change::Release {
                name,
                token,
                session,
            } => {
                let has_ended = self.end(name, *token);
                if has_ended {
                    self.record_release(name, *token, session);
                }
                Outcome::Ended(has_ended.into())
            }
            Change::Expire {
                leases,
                term: expiry_term,
            } => {
                let expired = leases.iter().filter(|_| *expiry_term == term);
                Outcome::Ended(
                    expired
                        .filter(|(name, token)| self.end(name, *token))
                        .count(),
                )
            }
            Change::Raise(above) => {
                self.last = self.last.max(*above);
                Outcome::Nothing
            }
            Change::TakeOver {
                voter,
                earlier,
                leases,
                now_ms,
                above,
            } => {
                self.last = self.last.max(*above);
                if self.taken_over.insert(*voter) {
                    self.taken_over.extend(earlier);
                    for (name, ttl_ms) in leases {
                        self.block(name, *ttl_ms, *now_ms);
                    }
                }
                Outcome::Nothing
            }
        }
    }

    fn end(&mut self, name: &str, token: FencingToken) -> bool {
        let is_current = self.get(name).is_some_and(|lease| lease.token == token);
        is_current && self.by_name.remove(name).is_some()
    }

    fn record_release(&mut self, name: &str, token: FencingToken, session: &str) {
        let record = (token, session.to_owned());
        self.released.insert(name.to_owned(), record);
        if self.released.len() > MAX_LEASES {
            let oldest = self.released.values().map(|(token, _)| *token).min();
            self.released.retain(|_, (token, _)| Some(*token) != oldest);
        }
    }

    /// Blocks a lease by giving it to a placeholder, under a new token. Earlier holders cannot
    /// renew it, and clients cannot acquire it until it ends.
    fn block(&mut self, name: &str, ttl_ms: u64, now_ms: u64) {
        self.last = FencingToken(self.last.0.saturating_add(1));
        let lease = Lease {
            holder: FORMER_HOLDER.to_owned(),
            token: self.last,
            ttl_ms: ttl_ms.max(self.get(name).map_or(0, |own| own.ttl_ms)),
            since_ms: now_ms,
            request: 0,
        };
        self.by_name.insert(name.to_owned(), lease);
    }

    fn acquire(
        &mut self,
        acquisition: &AcquireRequest,
        now_ms: u64,
        above: FencingToken,
    ) -> Outcome {
        if let Some(current) = self.by_name.get(&acquisition.name) {
            return if acquisition.is_retry_of(current) {
                Outcome::Granted(current.clone())
            } else {
                Outcome::Held(current.clone())
            };
        }
        if self.by_name.len() >= MAX_LEASES {
            return Outcome::Full;
        }
        let last = self.last.max(above).0;
        let fence = acquisition.fence.0;
        if last >= TOKEN_LIMIT - 1 || (fence > last && fence >= FENCE_LIMIT) {
            return Outcome::NoRoom;
        }
        self.last = FencingToken(last.max(fence) + 1);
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

    const TERM: u64 = 1;

    fn request(name: &str, request: u128) -> AcquireRequest {
        AcquireRequest {
            name: name.to_owned(),
            holder: format!("worker {request}"),
            ttl_ms: 10_000,
            request,
            fence: FencingToken::default(),
        }
    }

    fn acquire(leases: &mut Leases, acquisition: AcquireRequest) -> Outcome {
        let change = Change::Acquire {
            acquisition,
            now_ms: 0,
            above: FencingToken::default(),
        };
        leases.apply(&change, TERM)
    }

    fn granted(leases: &mut Leases, acquisition: AcquireRequest) -> Lease {
        match acquire(leases, acquisition) {
            Outcome::Granted(lease) => lease,
            other => panic!("{other:?}"),
        }
    }

    fn release(leases: &mut Leases, name: &str, token: FencingToken) -> Outcome {
        let change = Change::Release {
            name: name.to_owned(),
            token,
            session: format!("session {token}"),
        };
        leases.apply(&change, TERM)
    }

    #[test]
    fn a_repeated_request_gets_the_same_lease_and_another_one_is_told_the_holder() {
        let mut leases = Leases::default();
        let first = granted(&mut leases, request("report", 1));
        assert_eq!(granted(&mut leases, request("report", 1)), first);
        let same_key = AcquireRequest {
            request: 1,
            ..request("report", 2)
        };
        for other in [request("report", 2), same_key] {
            assert_eq!(acquire(&mut leases, other), Outcome::Held(first.clone()));
        }
        assert_eq!(
            release(&mut leases, "report", FencingToken(2)),
            Outcome::Ended(0)
        );
        assert_eq!(leases.released("report"), None);
        assert_eq!(
            release(&mut leases, "report", FencingToken(1)),
            Outcome::Ended(1)
        );
        assert_eq!(leases.released("report"), Some("session 1"));
    }

    #[test]
    fn a_lease_expires_only_in_the_term_that_saw_its_time_end() {
        let mut leases = Leases::default();
        let lease = granted(&mut leases, request("report", 1));
        let expire = Change::Expire {
            leases: vec![("report".to_owned(), lease.token)],
            term: TERM,
        };
        assert_eq!(leases.apply(&expire, TERM + 2), Outcome::Ended(0));
        assert_eq!(leases.apply(&expire, TERM), Outcome::Ended(1));
    }

    #[test]
    fn tokens_continue_above_fences_and_stay_exact_in_json() {
        let mut leases = Leases::default();
        let fenced = |name, fence| AcquireRequest {
            fence: FencingToken(fence),
            ..request(name, 1)
        };
        assert_eq!(
            granted(&mut leases, fenced("a", 70)).token,
            FencingToken(71)
        );
        for fence in [FENCE_LIMIT, u64::MAX] {
            assert_eq!(acquire(&mut leases, fenced("b", fence)), Outcome::NoRoom);
        }
        leases.apply(&Change::Raise(FencingToken(TOKEN_LIMIT - 2)), TERM);
        let last = granted(&mut leases, fenced("b", FENCE_LIMIT));
        assert_eq!(last.token, FencingToken(TOKEN_LIMIT - 1));
        assert_eq!(acquire(&mut leases, fenced("c", 0)), Outcome::NoRoom);
        assert_eq!(last.token.after_ensemble(), None);
    }

    #[test]
    fn only_the_latest_releases_are_remembered() {
        let mut leases = Leases::default();
        for number in 0..=MAX_LEASES {
            let lease = granted(&mut leases, request(&number.to_string(), 1));
            release(&mut leases, &number.to_string(), lease.token);
        }
        assert_eq!(leases.released("0"), None);
        assert_eq!(leases.released("1"), Some("session 2"));
    }

    proptest! {
        #[test]
        fn tokens_only_rise_and_a_lease_has_one_holder(steps in vec((0..3_u8, 0..4_u128, any::<bool>()), 1..200)) {
            let mut leases = Leases::default();
            let mut greatest = FencingToken::default();
            for (name, request, ends) in steps {
                let name = format!("lease {name}");
                let current = leases.get(&name).cloned();
                if ends {
                    let token = current.as_ref().map_or(greatest, |current| current.token);
                    release(&mut leases, &name, token);
                    prop_assert!(leases.get(&name).is_none());
                    continue;
                }
                match acquire(&mut leases, self::request(&name, request)) {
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
