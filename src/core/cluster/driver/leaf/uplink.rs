//! The uplink: the one connection of a leaf. It takes the place of the dialer.
//!
//! The leaf tries its seeds in its own order (`hub_choice`). It stays with a hub until it finds a
//! better one (`failover`, `failback`), or until the connection fails. After that, every second
//! attempt goes to that hub, because mostly the node's own network was down. The others go to the
//! other addresses in turn. The pause between two attempts grows with the length of the outage.
//! A new network or a newly found hub ends that pause.
//!
//! Invariant: there is at most one attempt or connection for data at a time.

use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

use grapevine_util::backoff::Backoff;
use tokio::time::{Instant, sleep_until};

use super::{failback, failover, hub_choice::RankedAddresses, roaming, search};
use crate::driver::{
    connect::{call_links::CallDialer, dialer::Dialer},
    links::session::{GOOD_AFTER, SessionEnd},
};

/// The least and the greatest time between the beginnings of two attempts.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The pause is the length of the outage divided by this. So after an outage of 30 s, the last
/// member is tried again within 17 s.
const OUTAGE_PER_PAUSE: u32 = 4;

/// When a hub fails, its leaves reconnect within this time for each member: 10 s for 1,000.
const JITTER_PER_MEMBER: Duration = Duration::from_millis(10);

/// Chooses the address of each attempt.
#[derive(Debug, Default)]
struct Rotation {
    /// The address of the last good connection.
    preferred: Option<String>,
    /// The number of attempts since that connection.
    attempts: usize,
}

impl Rotation {
    fn next<'a>(&mut self, addresses: &'a RankedAddresses) -> Option<&'a String> {
        let all = || addresses.iter();
        let preferred = all().find(|address| Some(*address) == self.preferred.as_ref());
        let preferred = preferred.or_else(|| all().next())?;
        let attempt = self.attempts;
        self.attempts = attempt.wrapping_add(1);
        if attempt.is_multiple_of(2) {
            return Some(preferred);
        }
        let others = || all().filter(|address| *address != preferred);
        let seeds = addresses.seeds.iter().filter(|seed| *seed != preferred);
        let seeds = seeds.count();
        let members = others().count();
        let turn = attempt / 2;
        let members = members - seeds;
        // Behind a firewall, only the seeds may be reachable. So after each has had one turn, they
        // get every second one, however many members there are.
        let index = match turn.checked_sub(seeds) {
            _ if seeds == 0 || members == 0 => turn % (seeds + members).max(1),
            None => turn,
            Some(later) if later.is_multiple_of(2) => seeds + later / 2 % members,
            Some(later) => later / 2 % seeds,
        };
        others().nth(index).or(Some(preferred))
    }
}

fn pause(outage: Duration) -> Duration {
    (outage / OUTAGE_PER_PAUSE).clamp(MIN_PAUSE, MAX_PAUSE)
}

fn reconnect_jitter(members: usize) -> Duration {
    let window = JITTER_PER_MEMBER * u32::try_from(members).unwrap_or(u32::MAX);
    window.min(MAX_PAUSE).mul_f64(rand::random())
}

/// Runs a connection to `address`, and then those to better hubs, until one ends by itself.
async fn connect(
    dialer: &Dialer,
    calls: &CallDialer,
    mut address: String,
    refused: usize,
) -> SessionEnd {
    let shared = &dialer.shared;
    let mut moved_from = None;
    // It outlasts a move, so the leaf returns ever later to a hub that keeps failing.
    let mut backoff = Backoff::new(shared.config.failback_period, failback::MAX_PERIOD);
    loop {
        address = {
            let mut session = pin!(dialer.attempt(&address, refused));
            let better = tokio::select! {
                // If a move fails, the outage begins with the end of the link before it.
                end = &mut session => return moved_from.unwrap_or(end),
                better = failback::run(shared, calls, &mut backoff) => better,
                fitter = failover::run(shared, calls) => fitter,
                () = roaming::route_lost(&calls.addresses, &address) => {
                    tracing::info!("the network of this leaf has changed, so it dials again");
                    // This ends the link, or else the attempt to connect.
                    if let Some(uplink) = calls.uplink.open() {
                        uplink.sender.abort();
                    }
                    dialer.redial.send_replace(None);
                    return session.await;
                }
            };
            moved_from = Some(session.await);
            better
        };
    }
}

/// Keeps one connection until the driver stops. The addresses can change at any time. `calls` knows
/// them and the link, and asks other hubs for their fitness.
pub(crate) async fn run(dialer: Dialer, calls: Arc<CallDialer>) {
    let shared = &dialer.shared;
    let mut addresses = calls.addresses.clone();
    let mut redial = dialer.redial.subscribe();
    let mut rotation = Rotation::default();
    let mut outage_began = Instant::now();
    // For each address, the attempts that were refused at the handshake. They choose the secret.
    let mut refusals: BTreeMap<String, usize> = BTreeMap::new();
    let leaf = shared.store.identity().store_id;
    while !shared.stopping.is_cancelled() {
        let known = RankedAddresses::new(leaf, &addresses.borrow_and_update());
        let Some(address) = rotation.next(&known) else {
            let changed = shared.stopping.run_until_cancelled(addresses.changed());
            match changed.await {
                Some(Ok(())) => continue,
                Some(Err(_)) | None => return,
            }
        };
        refusals.retain(|address, _| known.iter().any(|known| known == address));
        let refused = refusals.entry(address.clone()).or_default();
        let began = Instant::now();
        let mut jitter = Duration::ZERO;
        match connect(&dialer, &calls, address.clone(), *refused).await {
            SessionEnd::Closed { lasted, .. } => {
                *refused = 0;
                if lasted >= GOOD_AFTER {
                    rotation = Rotation {
                        preferred: calls
                            .uplink
                            .last
                            .load_full()
                            .map(|link| link.address.clone()),
                        attempts: 0,
                    };
                    outage_began = Instant::now();
                    // What happened during this link says nothing about the next one.
                    redial.mark_unchanged();
                    jitter = reconnect_jitter(search::members(&shared.store).await.len());
                }
            }
            SessionEnd::Refused => *refused = refused.wrapping_add(1),
            SessionEnd::Ourselves | SessionEnd::Unreachable => {}
        }
        // The random part keeps the attempts from always missing a link that is up periodically.
        let pause = pause(outage_began.elapsed()).mul_f64(rand::random_range(0.6..=1.0));
        let paused = sleep_until((began + pause).max(Instant::now() + jitter));
        tokio::select! {
            () = shared.stopping.cancelled() => {}
            () = paused => {}
            () = roaming::route_found(&calls.addresses, address) => outage_began = Instant::now(),
            _ = redial.changed() => {
                rotation = Rotation {
                    preferred: redial.borrow().clone().or(rotation.preferred),
                    attempts: 0,
                };
                outage_began = Instant::now();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first attempts. Each letter is an address.
    fn attempts(seeds: &str, members: &str, preferred: Option<&str>, count: usize) -> String {
        let addresses = RankedAddresses {
            seeds: seeds.chars().map(String::from).collect(),
            members: members.chars().map(String::from).collect(),
        };
        let mut rotation = Rotation {
            preferred: preferred.map(str::to_owned),
            attempts: 0,
        };
        let attempts = (0..count).filter_map(|_| rotation.next(&addresses).cloned());
        attempts.collect()
    }

    #[test]
    fn seeds_come_first_and_keep_their_share_among_many_members() {
        assert_eq!(attempts("CBA", "xyz", None, 18), "CBCACxCBCyCACzCBCx");
        assert_eq!(attempts("A", "xy", None, 6), "AxAyAx");
        assert_eq!(attempts("AB", "", None, 4), "ABAB");
        assert_eq!(attempts("A", "", None, 3), "AAA");
        assert_eq!(attempts("", "", None, 3), "");
    }

    #[test]
    fn every_second_attempt_goes_to_the_last_member_while_it_is_known() {
        assert_eq!(attempts("A", "xy", Some("y"), 8), "yAyxyAyx");
        assert_eq!(attempts("A", "x", Some("y"), 4), "AxAx");
    }

    #[test]
    fn a_thousand_leaves_reconnect_over_ten_seconds() {
        let mut per_second = [0; 10];
        for _ in 0..1_000 {
            let second = reconnect_jitter(999).as_secs();
            per_second[usize::try_from(second).expect("it is small")] += 1;
        }
        assert!(
            per_second.iter().all(|count| *count < 200),
            "{per_second:?}"
        );
    }

    #[test]
    fn a_short_outage_is_noticed_soon_and_a_long_one_costs_few_attempts() {
        let attempts_within = |limit: Duration| {
            let times = std::iter::successors(Some(Duration::ZERO), |at| Some(*at + pause(*at)));
            times.take_while(|at| *at < limit).count()
        };
        let outage = Duration::from_secs(30);
        assert!(attempts_within(outage + Duration::from_secs(17)) >= attempts_within(outage) + 2);
        assert!(attempts_within(Duration::from_hours(24)) < 1_500);
    }
}
