//! `grapevine counter`: reads and changes counters.

use clap::{Args, Subcommand};
use grapevine_client::{Client, ClientError, Condition, Counter};

use super::{
    nodes::NodeArgs,
    terminal::{
        list_limit::{self, ListLimit},
        output::printable,
    },
};

/// Read and change counters
#[derive(Debug, Args)]
pub(super) struct CounterCommand {
    #[command(flatten)]
    nodes: NodeArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the value of a counter; a new counter is 0
    #[command(after_help = "Example:\n  grapevine counter get visits")]
    Get {
        /// Name of the counter
        name: String,
    },
    /// Increment a counter and print its new value
    #[command(after_help = "Examples:\n  grapevine counter incr visits\n  \
            grapevine counter incr sold 5 --key order-1017")]
    Incr(Count),
    /// Decrement a counter and print its new value
    #[command(after_help = "Example:\n  grapevine counter decr stock 2 --key order-1017")]
    Decr(Count),
    /// Reset a counter to 0; counts that the node has not received yet are kept
    #[command(after_help = "Example:\n  grapevine counter reset visits")]
    Reset {
        /// Name of the counter
        name: String,
    },
    /// Set the lifetime of a counter
    #[command(after_help = "Example:\n  grapevine counter expire visits/2026-12-27 2592000")]
    Expire {
        /// Name of the counter
        name: String,
        /// Time to live in seconds [default: no limit]
        seconds: Option<u64>,
    },
    /// Delete counters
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
struct Count {
    /// Name of the counter
    name: String,
    /// Amount
    #[arg(default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    by: u64,
    /// Idempotency key: the same request with the same key counts only once [default: a new
    /// one, so that the command can retry on another node]
    #[arg(long)]
    key: Option<String>,
}

impl CounterCommand {
    /// Runs the command.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let client = self.nodes.client()?;
        let mut output = self.nodes.output();
        let counter = match self.action {
            Action::Get { name } => client.counters().get(&name).await?.value,
            Action::Incr(count) => count.increment(&client).await?,
            Action::Decr(count) => count.decrement(&client).await?,
            Action::Reset { name } => client.counters().reset(&name, &Condition::None).await?,
            Action::Expire { name, seconds } => client.counters().expire(&name, seconds).await?,
            Action::Delete { names } => {
                for name in names {
                    client.counters().delete(&name).await?;
                    output.deleted("name", &name)?;
                }
                return output.flush();
            }
            Action::Purge { name } => {
                client.counters().purge(&name).await?;
                output.deleted("name", &name)?;
                return output.flush();
            }
            Action::List { prefix, limit } => {
                let counters = client.counters().list(&prefix);
                list_limit::print(
                    &mut output,
                    counters,
                    &limit,
                    ["NAME", "VALUE"],
                    |counter| [printable(&counter.name), counter.value.to_string()],
                )
                .await?;
                return output.flush();
            }
        };
        output.emit(&counter, |counter| counter.value.to_string())?;
        output.flush()
    }
}

impl Count {
    async fn increment(&self, client: &Client) -> Result<Counter, ClientError> {
        let counters = client.counters();
        match &self.key {
            Some(key) => counters.increment_once(&self.name, self.by, key).await,
            None => counters.increment(&self.name, self.by).await,
        }
    }

    async fn decrement(&self, client: &Client) -> Result<Counter, ClientError> {
        let counters = client.counters();
        match &self.key {
            Some(key) => counters.decrement_once(&self.name, self.by, key).await,
            None => counters.decrement(&self.name, self.by).await,
        }
    }
}
