//! `WAIT`: waits until other replicas have the writes of a connection.

use std::time::Duration;

use bytes::Bytes;

use crate::{
    connection::client::Client,
    protocol::{
        decoder::integer,
        reply::{RedisError, Reply},
    },
};

impl Client {
    /// `WAIT replicas timeout`. Returns the number of replicas beside the one that took the writes.
    pub(crate) async fn wait(&self, arguments: &[Bytes]) -> Result<Reply, RedisError> {
        let replicas = integer(&arguments[1]).ok_or(RedisError::NO_INTEGER)?;
        let timeout_ms = integer(&arguments[2]);
        let timeout_ms = timeout_ms.ok_or(RedisError::new(
            "ERR timeout is not an integer or out of range",
        ))?;
        let timeout_ms =
            u64::try_from(timeout_ms).map_err(|_| RedisError::new("ERR timeout is negative"))?;
        // The connection is not read meanwhile, so an endless wait could outlive its client.
        let max_wait = Duration::from_millis(self.service.config.request_timeout_ms);
        let within = match timeout_ms {
            0 => max_wait,
            ms => Duration::from_millis(ms).min(max_wait),
        };
        let required = usize::try_from(replicas).unwrap_or(0).saturating_add(1);
        let stores = self
            .service
            .confirmations
            .wait_for_stores(&self.tracker, required, within);
        Ok(Reply::count(stores.await?.saturating_sub(1)))
    }
}
