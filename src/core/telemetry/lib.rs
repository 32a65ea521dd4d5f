//! The telemetry of a node: [`metrics`] for Prometheus, and [`traces`] for OTLP.

pub mod metrics;
pub mod traces;
