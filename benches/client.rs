//! The driver of the Rust client for `python3 -m benches.system.features`, whose `interfaces.py`
//! describes it.

use std::{io, time::Duration};

use anyhow::{Context as _, Result, bail};
use grapevine_client::{
    ChangesQuery, Client, ClientOptions, Condition, Fields, List, MapQuery, Operator, edit_group,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use uuid::Uuid;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut client = None;
    for line in io::stdin().lines() {
        let (name, argument): (String, Value) = serde_json::from_str(&line?)?;
        if name == "connect" {
            let (url, token): (String, String) = serde_json::from_value(argument)?;
            let options = ClientOptions::default().node(&url)?;
            client = Some(options.access_token(&token)?.connect()?);
            println!("0");
        } else {
            let client = client.as_ref().context("connect first")?;
            let key = argument.as_str().context("the argument must be a text")?;
            println!("{}", Box::pin(run(client, &name, key)).await?);
        }
    }
    Ok(())
}

async fn length<T: DeserializeOwned>(mut list: List<T>) -> Result<usize> {
    Ok(list.take(usize::MAX).await?.len())
}

/// Returns the length of a list, and 0 for other operations.
async fn run(client: &Client, name: &str, key: &str) -> Result<usize> {
    let unique = json!(Uuid::now_v7().to_string());
    let mut query = MapQuery::default();
    match name {
        "kv.list" => return length(client.kv().list(key)).await,
        "maps.list" => return length(client.maps().list(key)).await,
        "sets.members" => return length(client.sets().members(key)).await,
        "topics.read" => return length(client.topics().messages(key, None)).await,
        "contacts.find" => return length(client.contacts().find(Some(key), None)).await,
        "maps.count" => return Ok(client.maps().count(key, &query).await?.try_into()?),
        "maps.find" => {
            query.filter = query.filter.and("status", Operator::Eq, "open");
            return length(client.maps().find(key, &query)).await;
        }
        "changes" => return count_changes(client, key).await,
        "kv.get" => drop(client.kv().get(key).await?),
        "kv.put" => drop(client.kv().put(key, "text/plain", "value").await?),
        "counters.increment" => drop(client.counters().increment(key, 1).await?),
        "maps.get" => drop(client.maps().get(key).await?),
        "maps.patch" => {
            let patch = Fields::from_iter([("n".to_owned(), unique)]);
            client
                .maps()
                .patch_minimal(key, &patch, &Condition::None)
                .await?;
        }
        "sets.add" => drop(client.sets().add(key, &[unique]).await?),
        "topics.post" => drop(client.topics().post(key, "a", "hello").await?),
        "files.attach" => {
            let content = std::fs::read(key)?;
            let files = client.files();
            let attach = files.attach("album", "photos", "image/jpeg", None, content.as_slice());
            attach.await?;
        }
        "files.get" => {
            let info = client.files().info("album", key).await?;
            client.files().download(&info, tokio::io::sink()).await?;
        }
        "merge" => {
            let count = json!({"collection": "counters", "op": "increment", "key": key});
            client.merge(&edit_group([count])?).await?;
        }
        "lease" => {
            let ttl = Duration::from_secs(15);
            let leases = client.leases();
            let lease = leases.acquire(key, "a", ttl, Duration::ZERO).await?;
            leases.release(key, lease.token).await?;
        }
        _ => bail!("there is no operation {name}"),
    }
    Ok(0)
}

async fn count_changes(client: &Client, prefix: &str) -> Result<usize> {
    let query = ChangesQuery {
        collection: Some("maps".to_owned()),
        prefix: prefix.to_owned(),
        filter: None,
    };
    let mut page = client.changes(&query, None).await?;
    let mut count = page.items.len();
    while let Some(next) = page.next {
        page = client.changes(&query, Some(&next)).await?;
        count += page.items.len();
    }
    Ok(count)
}
