//! Asks the operator before a dangerous step.

use std::io::{self, IsTerminal as _};

use tokio::task::spawn_blocking;

/// Asks on standard error. Returns true if the next line of standard input is `yes`.
pub(crate) async fn prompt(question: &str) -> anyhow::Result<bool> {
    if io::stdin().is_terminal() {
        eprint!("{question} Type yes: ");
    }
    let reply = spawn_blocking(|| io::stdin().lines().next().transpose()).await??;
    Ok(reply.as_deref().map(str::trim) == Some("yes"))
}
