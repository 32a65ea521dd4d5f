//! This node in its role as the coordinator of requests.

use std::sync::{Arc, Mutex};

use derive_more::Constructor;
use futures_util::TryFutureExt as _;
use grapevine_cluster::calls::Handler;
use grapevine_data::ServiceError;
use grapevine_model::{Origin, PartitionSet, Since};
use grapevine_requests::{LocalNode, ServiceCall, Sessions};
use grapevine_util::{future::BoxFuture, mutex::lock};

use crate::{ReadServer, Router};

/// Asks the replicas what sessions, positions and listeners need. Use it only with a layout.
#[derive(Constructor)]
pub struct Coordinator {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) router: Arc<Router>,
    pub(crate) server: Arc<ReadServer>,
}

impl Coordinator {
    /// A position does not count the writes after the last checkpoint of its node.
    /// If that node is unreachable, it may be the only one that has them.
    pub(crate) async fn may_lack_last_writes(&self, since: &Since) -> bool {
        let positions = self.local.checkpoints.positions();
        let moment = since.newest().moment;
        if positions
            .includes(&positions.view(), moment)
            .unwrap_or(false)
        {
            return false;
        }
        let members = self.local.cluster.members().await;
        members
            .iter()
            .any(|member| !member.alive && Origin::from(member.replica) == moment.origin)
    }

    /// Runs the call that `for_partitions` returns on one replica of each of `partitions`.
    pub(crate) async fn call_replicas<C: ServiceCall>(
        &self,
        partitions: PartitionSet,
        for_partitions: impl Fn(PartitionSet) -> C + Sync,
    ) -> Result<Vec<C::Response>, ServiceError>
    where
        ReadServer: Handler<C>,
    {
        let responses = Mutex::new(Vec::new());
        let run = |store, partitions| -> BoxFuture<'_, _> {
            let call = self.server.call(store, for_partitions(partitions));
            Box::pin(call.map_ok(|response| lock(&responses).push(response)))
        };
        self.router.call_replicas(partitions, &run).await?;
        Ok(std::mem::take(&mut *lock(&responses)))
    }
}
