//! Nodes as real processes: killed, cut off, copied, out of disk space, backed up, and behind a
//! balancer.
//!
//! The tests of `balancer` and `nemesis` need more than a compiler, and scripts in `.ci` run them.
//! Four modules need Linux: `costs` and `lock` read `/proc`, `nemesis` uses network namespaces, and
//! `sick` preloads a library.

use grapevine_test_support as support;

mod balancer;
#[cfg(target_os = "linux")]
mod costs;
mod crashes;
mod disks;
mod leases;
#[cfg(target_os = "linux")]
mod lock;
mod membership;
mod monitoring;
#[cfg(target_os = "linux")]
mod nemesis;
mod separation;
#[cfg(target_os = "linux")]
mod sick;
mod trust;
mod undo;
