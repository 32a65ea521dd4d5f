//! Asks the operator before a dangerous step.

use std::io::{self, IsTerminal as _};

use anyhow::bail;
use clap::Args;
use tokio::task::spawn_blocking;

/// Asks on standard error. Returns true if the next line of standard input is `yes`.
pub(crate) async fn prompt(question: &str) -> anyhow::Result<bool> {
    if io::stdin().is_terminal() {
        eprint!("{question} Type yes: ");
    }
    let reply = spawn_blocking(|| io::stdin().lines().next().transpose()).await??;
    Ok(reply.as_deref().map(str::trim) == Some("yes"))
}

/// The flag of a command that cannot be undone.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Confirmation {
    /// Do not ask before a step that cannot be undone
    #[arg(long, short)]
    pub(crate) yes: bool,
}

impl Confirmation {
    /// Says what will be lost. Asks if standard input is a terminal, so scripts go on.
    pub(crate) async fn ask(self, consequence: &str) -> anyhow::Result<()> {
        eprintln!("grapevine: {consequence}");
        if !self.yes && io::stdin().is_terminal() && !prompt("Continue?").await? {
            bail!("nothing has changed");
        }
        Ok(())
    }

    /// Like [`Self::ask`], but a script needs the flag.
    pub(crate) async fn require(self, consequence: &str) -> anyhow::Result<()> {
        if !self.yes && !io::stdin().is_terminal() {
            bail!("{consequence}; nothing has changed. To continue, add --yes");
        }
        self.ask(consequence).await
    }
}
