//! The flag with which a backup or an export accepts that damaged entities are missing.

use clap::Args;
use grapevine_client::Client;

use crate::terminal::printable;

#[derive(Debug, Args)]
pub(crate) struct SkipDamaged {
    /// Leave out what is damaged on the node, and name it, instead of failing
    #[arg(long)]
    skip_damaged: bool,
}

impl SkipDamaged {
    /// Returns a client that does what the flag says.
    pub(crate) fn apply(&self, client: Client) -> Client {
        if !self.skip_damaged {
            return client;
        }
        client.skip_damaged(|problem| {
            eprintln!(
                "grapevine: the output is incomplete: {}",
                printable(&problem.detail)
            );
        })
    }
}
