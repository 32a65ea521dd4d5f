//! Disks that are full, damaged, copied or restored.

mod backup;
mod copies;
mod damage;
pub(crate) mod disk_full;
mod reused_dots;
