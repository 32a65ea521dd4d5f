//! `delete --prefix` of key-values and maps.

use anyhow::bail;
use grapevine_client::{Client, List, MAX_BATCH};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::terminal::{Output, counted};

/// A batch ends when its writes have this size, so that long keys do not make it too large.
const BATCH_BYTES: usize = 128 * 1_024;

/// Deletes all items of `list`, one batch at a time. It keeps only their keys in memory.
pub(super) async fn delete_all<T: DeserializeOwned>(
    client: &Client,
    output: &mut Output,
    collection: &str,
    mut list: List<T>,
    key_of: fn(T) -> String,
) -> anyhow::Result<()> {
    let mut count = 0_usize;
    loop {
        let mut keys = Vec::new();
        let mut writes = Vec::new();
        let mut bytes = 0;
        while keys.len() < MAX_BATCH && bytes < BATCH_BYTES {
            let Some(key) = list.next().await?.map(key_of) else {
                break;
            };
            let write = json!({"collection": collection, "op": "delete", "key": key});
            bytes += write.to_string().len();
            writes.push(write);
            keys.push(key);
        }
        if keys.is_empty() {
            break;
        }
        for (key, result) in keys.iter().zip(client.batch(&writes).await?) {
            if let Some(problem) = result.problem {
                let detail = &problem["detail"];
                bail!("cannot delete {key:?}: {detail}; other keys may be deleted already");
            }
            output.deleted("key", key)?;
        }
        count += keys.len();
    }
    eprintln!("grapevine: deleted {}", counted(count, "key", "keys"));
    Ok(())
}
