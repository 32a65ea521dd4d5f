//! `grapevine repair-clock`: repairs a closed store that was written with a wrong clock.

use clap::Args;
use grapevine_crdt::raw::Timestamp;
use grapevine_node::{BUILT_FEATURES, store_hooks};
use grapevine_store as store;
use grapevine_util::clock::{SystemClock, WallClock};

use super::closed::{ClosedStore, cannot_open};
use crate::terminal::counted;

/// How far the clock of a peer may be ahead: 10 minutes.
const LATEST_AHEAD_MS: u64 = 10 * 60 * 1_000;

/// Repair the data of a stopped node that ran with a wrong clock
///
/// Peers refuse writes with impossible times. This command gives such writes new times that start
/// now and keep their old order, and corrects the stored clock. Copy the data directory first, and
/// set the clock of the machine.
///
/// It cannot repair writes that other nodes have already received: they come back with their old
/// times.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  grapevine repair-clock --data /var/lib/grapevine\n\nExit codes: 0 success, 1 failure, 2 the store cannot be opened."
)]
pub(crate) struct RepairClock {
    #[command(flatten)]
    store: ClosedStore,
    /// Earliest valid time, in milliseconds since 1970-01-01T00:00:00Z
    #[arg(long, value_name = "MS", default_value_t = store::EARLIEST_UNIX_MS)]
    earliest_unix_ms: u64,
    /// Latest valid time, in milliseconds since 1970-01-01T00:00:00Z [default: 10 minutes from now]
    #[arg(long, value_name = "MS")]
    latest_unix_ms: Option<u64>,
}

impl RepairClock {
    /// Repairs the store and prints the number of changed entities.
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let data = self.store.access()?;
        let now = SystemClock.unix_ms();
        let latest = self.latest_unix_ms.unwrap_or(now + LATEST_AHEAD_MS);
        let [earliest, latest] = [self.earliest_unix_ms, latest].map(Timestamp::from_unix_ms);
        let now_is_sane = (earliest..=latest).contains(&Timestamp::from_unix_ms(now));
        anyhow::ensure!(
            now_is_sane,
            "the clock of this machine is outside the valid range; set the clock first"
        );
        let hooks = store_hooks(BUILT_FEATURES);
        let repair =
            store::repair_clock(data, earliest, latest, now, hooks).map_err(cannot_open)?;
        println!(
            "{} repaired; the stored clock was {} ms and is now {} ms",
            counted(repair.entities, "entity", "entities"),
            repair.clock_before.unix_ms(),
            repair.clock_after.unix_ms()
        );
        Ok(())
    }
}
