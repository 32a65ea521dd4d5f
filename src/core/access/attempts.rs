//! Counts failed attempts by address. After too many, an address is refused for some seconds.
//!
//! A secret of 256 bits cannot be guessed, however many attempts are made. The limit protects the
//! CPU time and the log of the node. The table of addresses is bounded too.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use grapevine_util::network::client_prefix;

/// How many attempts of an address may fail in a row.
pub(crate) const ATTEMPTS_BURST: u32 = 20;
/// The time after which one failed attempt is forgotten.
pub(crate) const ATTEMPT_PERIOD: Duration = Duration::from_secs(3);
/// The maximum number of remembered addresses. Beyond it, the address that failed longest ago is
/// forgotten.
pub(crate) const MAX_ADDRESSES: usize = 4_096;

/// The addresses with failed attempts.
#[derive(Debug, Default)]
pub(super) struct Attempts {
    /// The time at which all failed attempts of an address are forgotten.
    by_address: BTreeMap<IpAddr, Instant>,
}

impl Attempts {
    /// Returns how long `address` must wait before its next attempt, or `None` if it need not wait.
    pub(super) fn wait(&self, address: IpAddr, now: Instant) -> Option<Duration> {
        let forgotten_at = *self.by_address.get(&client_prefix(address))?;
        let max_debt = ATTEMPT_PERIOD * (ATTEMPTS_BURST - 1);
        let wait = forgotten_at
            .saturating_duration_since(now)
            .checked_sub(max_debt)?;
        (!wait.is_zero()).then_some(wait)
    }

    /// Records a failed attempt.
    pub(super) fn failed(&mut self, address: IpAddr, now: Instant) {
        let address = client_prefix(address);
        if self.by_address.len() >= MAX_ADDRESSES && !self.by_address.contains_key(&address) {
            self.by_address
                .retain(|_, forgotten_at| *forgotten_at > now);
            if self.by_address.len() >= MAX_ADDRESSES {
                let oldest = self
                    .by_address
                    .iter()
                    .min_by_key(|(_, forgotten_at)| **forgotten_at);
                if let Some(oldest) = oldest.map(|(address, _)| *address) {
                    self.by_address.remove(&oldest);
                }
            }
        }
        let forgotten_at = self.by_address.entry(address).or_insert(now);
        let latest = now + ATTEMPT_PERIOD * ATTEMPTS_BURST;
        *forgotten_at = ((*forgotten_at).max(now) + ATTEMPT_PERIOD).min(latest);
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;

    fn v4(number: u32) -> IpAddr {
        Ipv4Addr::from(number).into()
    }

    #[test]
    fn an_address_with_too_many_failures_waits_before_the_next_attempt() {
        let mut attempts = Attempts::default();
        let now = Instant::now();
        for _ in 0..ATTEMPTS_BURST {
            assert_eq!(attempts.wait(v4(1), now), None);
            attempts.failed(v4(1), now);
        }
        assert_eq!(attempts.wait(v4(1), now), Some(ATTEMPT_PERIOD));
        assert_eq!(attempts.wait(v4(2), now), None);
        assert_eq!(attempts.wait(v4(1), now + ATTEMPT_PERIOD), None);
        for _ in 0..10 * ATTEMPTS_BURST {
            attempts.failed(v4(1), now);
        }
        assert_eq!(attempts.wait(v4(1), now), Some(ATTEMPT_PERIOD));
    }

    #[test]
    fn addresses_of_the_same_network_share_their_failures() {
        let mut attempts = Attempts::default();
        let now = Instant::now();
        for number in 0..ATTEMPTS_BURST {
            let address: Ipv6Addr = format!("2001:db8::{number:x}").parse().expect("an address");
            attempts.failed(address.into(), now);
        }
        let other = "2001:db8::ffff".parse().expect("an address");
        assert!(attempts.wait(other, now).is_some());
        let far = "2001:db8:0:1::1".parse().expect("an address");
        assert!(attempts.wait(far, now).is_none());
        let mapped = "::ffff:192.0.2.1".parse().expect("an address");
        assert_eq!(
            client_prefix(mapped),
            "192.0.2.1".parse::<IpAddr>().expect("one")
        );
    }

    #[test]
    fn the_number_of_remembered_addresses_is_bounded() {
        let mut attempts = Attempts::default();
        let now = Instant::now();
        for number in 0..MAX_ADDRESSES + 100 {
            let number = u32::try_from(number).expect("it is small");
            attempts.failed(v4(number), now + Duration::from_micros(number.into()));
        }
        assert_eq!(attempts.by_address.len(), MAX_ADDRESSES);
    }
}
