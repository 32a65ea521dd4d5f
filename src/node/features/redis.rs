//! The threads of the Redis server.

use std::{io, sync::LazyLock, thread::available_parallelism};

use tokio::runtime::{Handle, Runtime};

/// Returns the threads that serve Redis clients: one for every two cores, because more would mostly
/// wake each other. Two cores get two, which doubles the rate of pipelined reads. A long command
/// delays neither HTTP clients nor peers.
pub(super) fn runtime() -> Handle {
    static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
        let processors = available_parallelism().map_or(1, usize::from);
        let mut builder = grapevine_store::runtime_builder();
        builder.worker_threads(processors.div_ceil(2).max(processors.min(2)));
        builder.thread_name("redis-worker").build()
    });
    match &*RUNTIME {
        Ok(runtime) => runtime.handle().clone(),
        Err(error) => {
            tracing::warn!(%error, "Redis clients share the threads of the other clients");
            Handle::current()
        }
    }
}
