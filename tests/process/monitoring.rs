//! Logs, metrics and traces.

mod audit_log;
mod log_level;
mod metrics;
#[cfg(feature = "otlp")]
mod traces;
