//! Members that leave, are replaced, or get other partitions.

#[cfg(target_os = "linux")]
mod forget;
mod leave;
mod rebalance;
mod replace;
