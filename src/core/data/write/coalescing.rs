//! Turns many small writes of one key into one write, for example the increments of a busy counter.

pub(crate) mod hot_keys;
pub(crate) mod shared_count;
#[cfg(test)]
mod tests;
