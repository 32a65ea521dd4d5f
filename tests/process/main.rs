//! Nodes as real processes: killed, cut off, copied, out of disk space, backed up, and behind a
//! balancer.
//!
//! The tests of `balancer` and `nemesis` need more than a compiler, and scripts in `.ci` run them.
//! Three modules need Linux: `lock` reads `/proc`, `nemesis` uses network namespaces, and `sick`
//! preloads a library.

use grapevine_test_support as support;

mod balancer;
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
