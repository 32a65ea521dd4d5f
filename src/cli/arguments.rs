//! Accepts command lines that clap alone refuses: shared flags before the command, and negative
//! numbers.

use std::ffi::OsString;

use clap::{Args as _, Command};

use crate::nodes::NodeArgs;

/// Lets every value of `command` and its subcommands be a negative number. No flag is a digit.
pub(super) fn with_negative_numbers(command: Command) -> Command {
    command
        .mut_args(|arg| {
            let has_value = arg.get_action().takes_values();
            arg.allow_negative_numbers(has_value)
        })
        .mut_subcommands(with_negative_numbers)
}

/// Turns `grapevine --node X kv get k` into `grapevine kv --node X get k`. The flags are not global
/// in clap, because commands such as `serve` would then accept and ignore them.
pub(super) fn move_shared_flags(
    root: &Command,
    words: impl Iterator<Item = OsString>,
) -> Vec<OsString> {
    let shared = NodeArgs::augment_args(Command::new("shared"));
    let mut words = words.peekable();
    let mut line: Vec<OsString> = words.next().into_iter().collect();
    let mut flags = Vec::new();
    let mut command = root;
    while command.has_subcommands()
        && command.get_arguments().all(|arg| arg.get_id() != "node")
        && let Some(word) = words.peek().map(|word| word.to_string_lossy().into_owned())
    {
        let name = word
            .strip_prefix("--")
            .and_then(|flag| flag.split('=').next());
        if let Some(flag) = shared.get_arguments().find(|arg| arg.get_long() == name) {
            let has_next_word = flag.get_action().takes_values() && !word.contains('=');
            flags.extend(words.by_ref().take(1 + usize::from(has_next_word)));
        } else if let Some(subcommand) = command.find_subcommand(&word) {
            command = subcommand;
            line.extend(words.next());
        } else {
            // Clap must see this word first: it is `--help`, or a mistake.
            line.extend(words.by_ref());
        }
    }
    // Without a complete command, an error about the flags would mislead.
    if command.has_subcommands() && words.peek().is_none() {
        return line;
    }
    line.into_iter().chain(flags).chain(words).collect()
}
