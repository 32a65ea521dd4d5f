//! What a node reports about itself: [`metrics`] for Prometheus, and [`traces`] for OTLP.

pub mod metrics;
pub mod traces;
