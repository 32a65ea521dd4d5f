//! Members that leave, are replaced, or get other partitions.

mod forget;
mod leave;
mod rebalance;
mod replace;
