//! When leases end, by the monotonic clock of a voter. Only the leader acts on it.
//!
//! A holder counts the time of its lease from before it sent its request, and the leader from after
//! it received it. So the leader never ends a lease that its holder still counts on. A new leader
//! does not know the renewals of the one before. It gives every lease its full time again
//! ([`Deadlines::restart`]).
//!
//! The caller hands in the time, in milliseconds.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use super::leases::Lease;
use crate::state::token::FencingToken;

#[derive(Clone, Copy, Debug)]
struct Deadline {
    token: FencingToken,
    ttl_ms: u64,
    ends_at_ms: u64,
    /// The leader has asked the voters to end the lease. It cannot be renewed any more.
    is_ending: bool,
}

/// The time at which each lease ends.
#[derive(Debug, Default)]
pub(crate) struct Deadlines(BTreeMap<String, Deadline>);

impl Deadlines {
    /// Starts the TTL of a new lease. Does nothing if this token has a deadline already, because
    /// only a renewal may extend a lease.
    pub(crate) fn begin(&mut self, name: &str, lease: &Lease, now_ms: u64) {
        let current = self.0.get(name);
        if current.is_some_and(|current| current.token == lease.token) {
            return;
        }
        let deadline = Deadline {
            token: lease.token,
            ttl_ms: lease.ttl_ms,
            ends_at_ms: now_ms.saturating_add(lease.ttl_ms),
            is_ending: false,
        };
        self.0.insert(name.to_owned(), deadline);
    }

    /// Forgets a lease that has ended.
    pub(crate) fn forget(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// Gives every lease its full time again.
    pub(crate) fn restart(&mut self, now_ms: u64) {
        for deadline in self.0.values_mut() {
            deadline.ends_at_ms = now_ms.saturating_add(deadline.ttl_ms);
            deadline.is_ending = false;
        }
    }

    /// Gives a lease its full time from `requested_ms` on, the time at which the renewal arrived.
    /// Returns false if the lease has ended or is ending.
    pub(crate) fn renew(&mut self, name: &str, token: FencingToken, requested_ms: u64) -> bool {
        let Some(deadline) = self.0.get_mut(name) else {
            return false;
        };
        if deadline.token != token || deadline.is_ending {
            return false;
        }
        let ends_at_ms = requested_ms.saturating_add(deadline.ttl_ms);
        deadline.ends_at_ms = deadline.ends_at_ms.max(ends_at_ms);
        true
    }

    /// Returns at most `limit` leases whose time is over. From now on they cannot be renewed.
    pub(crate) fn expired(&mut self, now_ms: u64, limit: usize) -> Vec<(String, FencingToken)> {
        let deadlines = self.0.iter_mut();
        let deadlines = deadlines.filter(|(_, deadline)| deadline.ends_at_ms <= now_ms);
        deadlines
            .take(limit)
            .map(|(name, deadline)| {
                deadline.is_ending = true;
                (name.clone(), deadline.token)
            })
            .collect()
    }

    /// Returns how long a lease still lasts.
    pub(crate) fn left_ms(&self, name: &str, now_ms: u64) -> u64 {
        let deadline = self.0.get(name);
        deadline.map_or(0, |deadline| deadline.ends_at_ms.saturating_sub(now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(token: u64) -> Lease {
        Lease {
            holder: "worker".to_owned(),
            token: FencingToken::new(token),
            ttl_ms: 1_000,
            since_ms: 0,
            request: 1,
        }
    }

    #[test]
    fn a_lease_lasts_its_time_from_the_last_renewal_and_then_cannot_be_renewed() {
        let mut deadlines = Deadlines::default();
        deadlines.begin("report", &lease(1), 0);
        assert_eq!(deadlines.expired(999, 9), []);
        assert!(deadlines.renew("report", FencingToken::new(1), 500));
        assert!(
            deadlines.renew("report", FencingToken::new(1), 400),
            "an overtaken renewal shortens nothing"
        );
        assert_eq!(deadlines.left_ms("report", 1_000), 500);
        assert!(!deadlines.renew("report", FencingToken::new(2), 500));
        assert_eq!(
            deadlines.expired(1_500, 9),
            [("report".to_owned(), FencingToken::new(1))]
        );
        // The request that got the lease is sent again, just when the lease ends.
        deadlines.begin("report", &lease(1), 1_500);
        assert!(!deadlines.renew("report", FencingToken::new(1), 1_500));
        // The leader that wanted to end it was replaced before the voters agreed.
        deadlines.restart(1_600);
        assert_eq!(deadlines.expired(2_599, 9), []);
        assert!(deadlines.renew("report", FencingToken::new(1), 2_599));
    }
}
