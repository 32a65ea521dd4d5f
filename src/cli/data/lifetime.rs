//! The arguments for the lifetime of key-values, counters, maps and sets.

use clap::Args;
use grapevine_client::{ApiDuration, Client, Ttl};
use grapevine_service::Lifetime;
use serde_json::json;

use crate::terminal::Output;

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct LifetimeFlags {
    /// Time to live, such as 60, 500ms or 2h; `none` removes it
    #[arg(long, value_name = "DURATION", value_parser = parse_ttl)]
    ttl: Option<Ttl>,
    /// Time to live, only if this write creates the item
    #[arg(long, value_name = "DURATION", value_parser = parse_initial_ttl, conflicts_with = "ttl")]
    initial_ttl: Option<ApiDuration>,
}

impl LifetimeFlags {
    /// Returns a client whose writes have this lifetime.
    pub(crate) fn apply(self, client: &Client) -> Client {
        match (self.ttl, self.initial_ttl) {
            (Some(ttl), _) => client.with_ttl(ttl),
            (None, Some(ttl)) => client.with_initial_ttl(ttl.0),
            (None, None) => client.clone(),
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Expire {
    /// Key
    pub(crate) key: String,
    /// Time to live, such as 60, 500ms or 7d; `none` removes it
    #[arg(value_name = "DURATION", default_value = "none", value_parser = parse_ttl)]
    pub(crate) ttl: Ttl,
}

impl Expire {
    /// Prints the new lifetime, if the output is JSON.
    pub(crate) fn report(&self, output: &mut Output) -> anyhow::Result<()> {
        if output.is_json() {
            output.json_line(&json!({ "key": self.key, "ttl": self.ttl }))?;
        }
        Ok(())
    }
}

/// Checks the range as a node does, so that a wrong value is an error of the command line.
fn parse_ttl(text: &str) -> anyhow::Result<Ttl> {
    let ttl = text.parse()?;
    Lifetime::new(Some(ttl), None, 0)?;
    Ok(ttl)
}

fn parse_initial_ttl(text: &str) -> anyhow::Result<ApiDuration> {
    let ttl = text.parse()?;
    Lifetime::new(None, Some(ttl), 0)?;
    Ok(ttl)
}
