//! Small tools that every layer may use. They know nothing of the data or of the cluster.

pub mod advice;
pub mod backoff;
pub mod clock;
pub mod codec;
pub mod formula;
pub mod future;
pub mod mutex;
pub mod network;
pub mod warnings;
