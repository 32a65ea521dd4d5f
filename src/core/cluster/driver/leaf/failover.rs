//! Moves a leaf away from a hub that responds, but cannot store its writes or pass them on.
//!
//! Invariants: a leaf gives up its link only for a hub that has just responded, and that is fitter.
//! So it stays if all hubs have the same problem. A leaf with a fit hub sends nothing for this.

use grapevine_sync::HubFitness;
use rand::seq::SliceRandom as _;
use tokio::time::sleep;

use super::{
    hub_link::Uplink,
    search::{find_hub, ranked_hubs},
};
use crate::{
    driver::{connect::call_links::CallDialer, shared::Shared},
    mutex::lock,
};

/// The least and the greatest number of bad checks before a search. A short problem, such as the
/// restart of another hub, moves no leaf. A long one costs a metered link few handshakes.
const MIN_CHECKS: u32 = 10;
const MAX_CHECKS: u32 = 600;

/// The pause between two searches is the length of the problem divided by this.
const PROBLEM_PER_PAUSE: u32 = 4;

/// A problem is over after so many good checks in a row. A sick disk often works for a moment.
const RECOVERY_CHECKS: u32 = 30;

/// Decides when a leaf searches for another hub.
#[derive(Debug, Default)]
struct Schedule {
    fitness: HubFitness,
    bad_checks: u32,
    /// The number of bad checks at the last search.
    searched_at: u32,
    good_checks: u32,
}

impl Schedule {
    /// Records one check. Returns true if a search is due.
    fn check(&mut self, fitness: HubFitness) -> bool {
        if fitness == HubFitness::Fit {
            self.good_checks += 1;
            if self.good_checks >= RECOVERY_CHECKS {
                *self = Self::default();
            }
            return false;
        }
        // A hub that the earlier searches have rejected may be the better one now.
        if fitness < self.fitness {
            *self = Self {
                fitness,
                ..Self::default()
            };
        }
        self.good_checks = 0;
        self.bad_checks = self.bad_checks.saturating_add(1);
        let pause = (self.searched_at / PROBLEM_PER_PAUSE).clamp(MIN_CHECKS, MAX_CHECKS);
        let is_due = self.bad_checks - self.searched_at >= pause;
        if is_due {
            self.searched_at = self.bad_checks;
        }
        is_due
    }
}

/// Waits until the hub is unfit and a fitter one responds. Then it ends the uplink, and returns the
/// address of that hub.
pub(super) async fn run(shared: &Shared, calls: &CallDialer) -> String {
    // The random part keeps the leaves of a hub from moving at the same moment.
    let period = shared
        .config
        .fitness_check_period
        .mul_f64(rand::random_range(1.0..=1.5));
    let mut schedule = Schedule::default();
    loop {
        sleep(period).await;
        let Some(uplink) = calls.uplink.open() else {
            continue;
        };
        let fitness = *lock(&uplink.fitness);
        let is_first_search = schedule.searched_at == 0;
        let is_due = schedule.check(fitness);
        let Some(problem) = fitness.problem() else {
            *lock(&uplink.warning) = None;
            continue;
        };
        if !is_due {
            continue;
        }
        let hub = &uplink.name;
        if let Some(address) = find_fitter_hub(shared, calls, &uplink, is_first_search).await {
            tracing::warn!(
                address,
                "the hub {hub} {problem}; this leaf moves to another"
            );
            shared.counters().failovers += 1;
            // A hub whose disk hangs may never read the rest of the queue.
            uplink.sender.abort();
            return address;
        }
        let warning = format!(
            "the hub {hub} {problem}, and this leaf reaches no better hub; \
             run `grapevine cluster status` on {hub}"
        );
        shared.warn(&warning);
        *lock(&uplink.warning) = Some(warning);
    }
}

async fn find_fitter_hub(
    shared: &Shared,
    calls: &CallDialer,
    uplink: &Uplink,
    is_first_search: bool,
) -> Option<String> {
    let mut hubs = ranked_hubs(&shared.store).await;
    hubs.retain(|hub| hub.store_id != uplink.store);
    // A search tries only a few hubs, and the preferred ones may all be unfit.
    if !is_first_search {
        hubs.shuffle(&mut rand::rng());
    }
    let accepts = |store, fitness| uplink.store != store && *lock(&uplink.fitness) < fitness;
    find_hub(calls, &hubs, &uplink.address, accepts).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the searches of a day in which the hub is sick for the first `sick_s` of each period.
    fn searches(sick_s: u32, period_s: u32) -> usize {
        let mut schedule = Schedule::default();
        let checks = (0..86_400).map(|second| {
            if second % period_s < sick_s {
                HubFitness::CannotStore
            } else {
                HubFitness::Fit
            }
        });
        checks.filter(|fitness| schedule.check(*fitness)).count()
    }

    #[test]
    fn only_a_long_or_frequent_problem_causes_searches_and_they_are_few() {
        assert_eq!(searches(8, 60), 0);
        assert!((1..200).contains(&searches(5, 10)));
        assert!((100..200).contains(&searches(1, 1)));
    }
}
