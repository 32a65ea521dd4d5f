//! Helps people find a command: the sections of `--help`, and tips for the words of other programs.

pub(crate) mod completions;
pub(crate) mod man;

use std::fmt::Write as _;

use clap::{
    Command,
    error::{ContextKind, ContextValue},
};
use grapevine_secret::Secret;

/// The first command of each section, and its heading.
const SECTIONS: [(&str, &str); 8] = [
    ("serve", "Run nodes"),
    ("kv", "Read and write data"),
    ("lock", "Coordinate workers"),
    ("cluster", "Operate a cluster"),
    ("bundle", "Back up and move data"),
    ("token", "Secure a cluster"),
    ("verify", "Repair a stopped node"),
    ("completions", "Set up your shell"),
];

/// The later sections list only the names of their commands, so that the help fits a screen.
const DESCRIBED_SECTIONS: usize = 2;

/// Lists the subcommands in sections, which clap cannot do.
pub(super) fn with_sections(command: Command) -> Command {
    let styles = command.get_styles();
    let header = styles.get_header();
    let literal = styles.get_literal();
    let mut list = String::new();
    let mut is_described = true;
    for subcommand in command.get_subcommands() {
        let name = subcommand.get_name();
        if let Some(index) = SECTIONS.iter().position(|(first, _)| *first == name) {
            let gap = if is_described { "\n" } else { "" };
            is_described = index < DESCRIBED_SECTIONS;
            let width = if is_described { 0 } else { 22 };
            let heading = format!("{}:", SECTIONS[index].1);
            let _infallible = write!(list, "{gap}\n{header}{heading:width$}{header:#}");
        }
        let about = subcommand.get_about().cloned().unwrap_or_default();
        let _infallible = if is_described {
            write!(list, "\n  {literal}{name:10}{literal:#}{about}")
        } else {
            write!(list, "  {literal}{name}{literal:#}")
        };
    }
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}{list}\n\n\
         {header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    command.help_template(template)
}

/// Replaces the tip of clap, which only compares the spelling, if the meaning of a word is known.
pub(super) fn with_tip(mut error: clap::Error) -> clap::Error {
    let word = error.get(ContextKind::InvalidSubcommand);
    let word = word.or_else(|| error.get(ContextKind::InvalidArg));
    let tip = match word.map_or_default(ToString::to_string).as_str() {
        "status" | "info" | "nodes" | "peers" => "`grapevine cluster status` shows the nodes",
        "ping" => "`grapevine health` checks which nodes respond",
        "decr" | "decrement" => "`incr` with a negative amount counts down",
        "start" | "run" | "up" => {
            "`grapevine serve` runs a node, and `grapevine dev` runs a cluster to try things out"
        }
        "join" | "--join" | "--peers" => {
            "`grapevine serve` joins a cluster with `--join INVITATION` or `--seed HOST:7901`"
        }
        "--port" | "--listen" | "--bind" | "--host" => {
            "a node listens on `--http HOST:PORT`, and a client finds it with `--node HOST:PORT`"
        }
        word if Secret::is_like(word) => {
            let message = "a secret is in the wrong place; for an invitation, run `grapevine \
                           serve --join INVITATION`\n";
            return clap::Error::raw(error.kind(), message);
        }
        _ => return error,
    };
    error.remove(ContextKind::SuggestedSubcommand);
    error.remove(ContextKind::SuggestedArg);
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![tip.into()]),
    );
    error
}
