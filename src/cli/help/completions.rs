//! `grapevine completions`: shell completion.

use clap::{Args, CommandFactory};
use clap_complete::{Shell, generate};

use crate::terminal::Output;

/// Print the shell completion script
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine completions bash > ~/.local/share/bash-completion/completions/grapevine\n  \
        grapevine completions zsh > ~/.zfunc/_grapevine\n  \
        grapevine completions fish > ~/.config/fish/completions/grapevine.fish"
)]
pub(crate) struct Completions {
    /// Shell
    shell: Shell,
}

impl Completions {
    /// Prints the script for the commands of `C`.
    pub(crate) fn run<C: CommandFactory>(self) -> anyhow::Result<()> {
        let mut script = Vec::new();
        generate(self.shell, &mut C::command(), "grapevine", &mut script);
        let mut output = Output::new(false);
        output.bytes(&script)?;
        output.flush()
    }
}
