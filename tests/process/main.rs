//! Nodes as real processes: killed, cut off, copied, out of disk space, backed up, and behind a
//! balancer.
//!
//! The tests of `balancer` and `nemesis` need more than a compiler, and scripts in `.ci` run them.

#[path = "../support/mod.rs"]
mod support;

mod audit_log;
mod backup;
mod balancer;
mod bundle;
mod cancellation;
mod conflicts;
mod copies;
mod damage;
mod disk_full;
mod drain;
#[cfg(target_os = "linux")]
mod forget;
mod hostile;
mod kill;
mod leases;
mod leave;
#[cfg(target_os = "linux")]
mod lock;
mod log_level;
mod metrics;
mod nemesis;
mod offline;
mod positions;
mod rebalance;
mod recount;
mod replace;
mod restart;
mod secrets;
mod sick;
mod torn;
#[cfg(feature = "otlp")]
mod traces;
mod trust;
mod undo;
mod unread;
mod write_concern;
