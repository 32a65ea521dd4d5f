//! This node in its role as the coordinator of requests.

use crate::{Checkpoints, Service, calls::Router};

/// Asks the replicas what sessions, positions and listeners need. Use it only with a layout.
pub struct Coordinator<'a> {
    pub(super) service: &'a Service,
    pub(super) router: &'a Router,
    pub(super) checkpoints: &'a Checkpoints,
}

impl<'a> Coordinator<'a> {
    /// Returns the coordinator of a node. It has no state of its own.
    #[must_use]
    pub fn new(service: &'a Service) -> Self {
        Self {
            service,
            router: &service.router,
            checkpoints: &service.checkpoints,
        }
    }
}
