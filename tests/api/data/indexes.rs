//! The indexes of fields: their builds, and their results after random histories.

mod builds;
mod fixture;
mod histories;
