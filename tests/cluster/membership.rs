//! Nodes that join, restart, leave or are evicted.

mod clocks;
mod disk_images;
mod evictions;
mod features;
mod gossip;
mod id_handover;
mod incarnations;
mod leave;
mod names;
