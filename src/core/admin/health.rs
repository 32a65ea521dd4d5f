//! The health of this node, and its log level.

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_api::LogLevel;
use grapevine_cluster::ClusterControl;
use grapevine_config::logging;
use grapevine_data::{Caller, Clients, ServiceError};
use grapevine_model::{Collection, EntityId, Role};
use grapevine_sharding::Router;
use grapevine_store::{Store, StoreError};

/// The key that is read to test the store. It need not exist.
const PROBE_KEY: &str = "readiness";

/// The result of a check: its name, and what is wrong, if something is.
pub type HealthCheck = (&'static str, Option<String>);

/// Says whether this node works.
#[derive(Constructor)]
pub struct NodeHealth {
    store: Store,
    cluster: Arc<dyn ClusterControl>,
    clients: Arc<Clients>,
    router: Arc<Router>,
}

impl NodeHealth {
    /// Checks whether the process should be restarted. This needs no access token.
    #[must_use]
    pub fn liveness(&self) -> [HealthCheck; 1] {
        let has_ended = self.store.has_ended();
        [("store", has_ended.then(|| StoreError::Closed.to_string()))]
    }

    /// Checks whether this node should get requests. This needs no access token.
    #[must_use]
    pub fn readiness(&self) -> [HealthCheck; 9] {
        let probe = EntityId::new(Collection::Members, PROBE_KEY).expect("the key is short");
        let read = self.store.snapshot().entity(&probe);
        // A leaving node refuses writes, and its data gets old.
        let leaving = "this node is leaving its cluster, or has left it; it takes no writes";
        let leaving = self.cluster.is_leaving().then_some(leaving);
        let leaving = leaving.or_else(|| self.cluster.revocation());
        let clock = self.cluster.clock_fault();
        let clock = clock.or_else(|| self.cluster.future_timestamps_error());
        let disk = self
            .store
            .disk_fault()
            .map(|condition| format!("the condition of this node is {}", condition.name()));
        let lacks_keys = self
            .clients
            .issuer()
            .is_some_and(|issuer| issuer.keys().is_none());
        let no_keys = "this node has never loaded `jwt_keys`, so it refuses all JWTs; see its log";
        [
            ("leaving", leaving.map(str::to_owned)),
            ("reads", read.err().map(|error| error.to_string())),
            ("writes", self.store.write_fault().or(disk)),
            ("cluster", self.cluster.unmet()),
            ("caught_up", self.cluster.catching_up()),
            ("partitions", self.cluster.missing_partitions()),
            ("link", self.router.link_fault()),
            ("clock", clock),
            ("jwt_keys", lacks_keys.then(|| no_keys.to_owned())),
        ]
    }
}

/// Returns the current log level of this node. Only admins may ask.
pub fn log_level(caller: &Caller) -> Result<LogLevel, ServiceError> {
    caller.rights().require(Role::Admin)?;
    let level = Some(logging::level()?);
    Ok(LogLevel { level })
}

/// Sets the log level until the next restart.
pub fn set_log_level(caller: &Caller, set: &LogLevel) -> Result<LogLevel, ServiceError> {
    caller.rights().require(Role::Admin)?;
    let audited = caller.audit().begin(Role::Admin, "log-level put");
    let changed = logging::set_level(set.level.as_deref()).map_err(ServiceError::from);
    audited.record(changed)?;
    log_level(caller)
}
