//! Removes members that are silent for too long, so that garbage collection can go on.

pub(crate) mod evictor;
mod silence_file;
pub(crate) mod status;
