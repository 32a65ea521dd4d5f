//! `grapevine counter`: reads and changes counters.

use clap::{Args, Subcommand};
use grapevine_client::{Client, Condition, Counter};

use super::lifetime::{Expire, LifetimeFlags};
use crate::terminal::{Column, ListLimit, Output};

/// Read and change counters
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Print the value of a counter; a new counter is 0
    #[command(after_help = "Example:\n  grapevine counter get visits")]
    Get {
        /// Name of the counter
        name: String,
    },
    /// Increment a counter and print its new value
    #[command(after_help = "Examples:\n  grapevine counter incr visits\n  \
            grapevine counter incr stock -2 --key order-1017")]
    Incr(Count),
    /// Reset a counter to 0; counts that the node has not received yet are kept
    #[command(after_help = "Example:\n  grapevine counter reset visits")]
    Reset {
        /// Name of the counter
        name: String,
    },
    /// Set the lifetime of a counter
    #[command(after_help = "Example:\n  grapevine counter expire visits/2026-12-27 30d")]
    Expire(Expire),
    /// Delete counters; a missing counter is not an error
    #[command(after_help = "Example:\n  grapevine counter delete visits")]
    Delete {
        /// Names of the counters
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Forget a counter with its external counts, after a client has made it useless
    ///
    /// Unlike `delete`, it also drops the counts that this node has not received yet. It needs the
    /// role admin.
    #[command(after_help = "Example:\n  grapevine counter purge visits")]
    Purge {
        /// Name of the counter
        name: String,
    },
    /// List counters
    #[command(after_help = "Example:\n  grapevine counter list visits/")]
    List {
        /// Only counters whose names start with this text
        #[arg(default_value = "")]
        prefix: String,
        #[command(flatten)]
        limit: ListLimit,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Count {
    /// Name of the counter
    name: String,
    /// Amount; a negative one counts down
    #[arg(default_value_t = 1, value_parser = super::amount::for_counter)]
    by: i128,
    /// Idempotency key: the same request with the same key counts only once [default: a new
    /// one, so that the command can retry on another node]
    #[arg(long)]
    key: Option<String>,
    #[command(flatten)]
    lifetime: LifetimeFlags,
}

impl Count {
    async fn run(self, client: &Client) -> anyhow::Result<Counter> {
        let client = self.lifetime.apply(client);
        let counters = client.counters();
        let by = u64::try_from(self.by.unsigned_abs())?;
        Ok(match (&self.key, self.by > 0) {
            (Some(key), true) => counters.increment_once(&self.name, by, key).await?,
            (Some(key), false) => counters.decrement_once(&self.name, by, key).await?,
            (None, true) => counters.increment(&self.name, by).await?,
            (None, false) => counters.decrement(&self.name, by).await?,
        })
    }
}

impl Action {
    /// Runs the command.
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let counter = match self {
            Self::Get { name } => client.counters().get(&name).await?.value,
            Self::Incr(count) => count.run(client).await?,
            Self::Reset { name } => client.counters().reset(&name, &Condition::None).await?,
            Self::Expire(expire) => client.counters().expire(&expire.key, expire.ttl).await?,
            Self::Delete { names } => {
                for name in names {
                    client.counters().delete(&name).await?;
                    output.deleted("key", &name)?;
                }
                return Ok(());
            }
            Self::Purge { name } => {
                client.counters().purge(&name).await?;
                return output.deleted("key", &name);
            }
            Self::List { prefix, limit } => {
                let counters = client.counters().list(&prefix);
                let columns: &[Column<Counter>] = &[
                    ("KEY", |counter| counter.key.clone()),
                    ("VALUE", |counter| counter.value.to_string()),
                ];
                return limit.print(output, counters, columns).await;
            }
        };
        output.emit(&counter, |counter| counter.value.to_string())
    }
}
