//! The HTTP server: headers, errors, TLS, and slow or hostile clients.

mod burst;
mod closing;
mod compression;
mod cors;
mod default_clients;
mod hostile_requests;
mod mounted;
mod problems;
mod slow_clients;
mod tls;
mod write_headers;
