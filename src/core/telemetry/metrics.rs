//! Metrics: builds the response to a scrape, and measures this process.
//!
//! Each layer keeps its own counters and histograms, and adds them to an [`Exposition`] when a
//! scrape asks for them. Nothing here runs between two scrapes. On a hot path, use an atomic, or a
//! histogram behind a short lock. [`counters!`](crate::counters) declares plain counters together
//! with their metrics.
//!
//! Invariants: the full name of a metric is written where the metric is declared or added, so that
//! a search finds it. The values of labels come from bounded sets.
//!
//! This module must not know what is measured.

mod counters;
mod exposition;
mod process;

pub use counters::first_sentence;
pub use exposition::{Exposition, Labels, METRICS_CONTENT_TYPE, to_f64};
pub use process::{measure_process, resident_bytes};
