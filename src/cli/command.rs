//! The list of commands, and the setup and shutdown that they share.

use std::{env, process::ExitCode, time::Duration};

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use grapevine_platform::{make_new_files_private, with_main_stack};

use super::{
    arguments, cluster, dev, help, init, lease, lock,
    nodes::{ClientCommand, FencedCommand},
    serve,
    store::{compact, repair_clock, salvage, verify},
    stress,
    terminal::failure,
};
use crate::{
    access::{cert, secret, token, users},
    backup::{
        bundle, command,
        dump::{self, load},
        recover, restore,
    },
    cluster::health,
    data::{batch, counter, file, kv, map, schema, set, topic, watch},
    help::{completions, man},
};

/// How long the process waits for running threads after the command has ended.
const THREADS_ABANDONED_AFTER: Duration = Duration::from_secs(2);

/// Other names of the commands, at every level. They are not in the help texts.
const ALIASES: &[(&str, &[&str])] = &[
    ("contacts", &["contact"]),
    ("counter", &["counters"]),
    ("map", &["maps"]),
    ("schema", &["schemas"]),
    ("file", &["files"]),
    ("set", &["sets"]),
    ("topic", &["topics"]),
    ("lease", &["leases"]),
    ("token", &["tokens"]),
    ("users", &["user"]),
    ("list", &["ls"]),
    ("members", &["list", "ls"]),
    ("get", &["show"]),
    ("show", &["get"]),
    ("search", &["find"]),
    ("put", &["set"]),
    ("add", &["new", "create"]),
    ("new", &["add", "create"]),
    ("edit", &["set", "update"]),
    ("post", &["add", "put", "send"]),
    ("delete", &["rm", "del", "remove"]),
    ("revoke", &["delete", "rm", "del", "remove"]),
    ("forget", &["delete", "rm", "del", "remove", "evict"]),
];

/// An offline-first database that stays writable when the network does not.
#[derive(Debug, Parser)]
#[command(
    name = "grapevine",
    version,
    after_help = format!("To try it, run `grapevine dev`, and beside it \
        `grapevine kv put greeting hi`.\n\
        `grapevine COMMAND --help` explains a command.\n\n{}", failure::EXIT_CODES)
)]
struct Cli {
    #[command(subcommand)]
    command: CliCommand,
}

// The order decides the section of a command in `--help`.
#[derive(Debug, Subcommand)]
enum CliCommand {
    Serve(serve::Serve),
    Init(init::Init),
    Dev(dev::Dev),
    Kv(FencedCommand<kv::Action>),
    #[cfg(feature = "contacts")]
    Contacts(ClientCommand<super::contacts::Action>),
    Counter(ClientCommand<counter::Action>),
    Map(FencedCommand<map::Action>),
    Schema(ClientCommand<schema::Action>),
    File(ClientCommand<file::Action>),
    Set(ClientCommand<set::Action>),
    Topic(ClientCommand<topic::Action>),
    Batch(batch::Batch),
    Watch(watch::Watch),
    Lock(lock::Lock),
    Lease(ClientCommand<lease::Action>),
    Cluster(ClientCommand<cluster::Action>),
    Health(health::Health),
    Stress(stress::Stress),
    #[command(subcommand)]
    Bundle(bundle::Bundle),
    Backup(command::Backup),
    Restore(restore::Restore),
    Recover(recover::Recover),
    Dump(dump::Dump),
    Load(load::Load),
    Token(token::AccessTokenArgs),
    Users(users::UsersArgs),
    #[command(subcommand)]
    Secret(secret::SecretCommand),
    #[command(subcommand)]
    Cert(cert::Cert),
    Verify(verify::Verify),
    Salvage(salvage::Salvage),
    Compact(compact::Compact),
    RepairClock(repair_clock::RepairClock),
    Completions(completions::Completions),
    Man(man::Man),
}

/// Adds the other names to a command and its subcommands.
fn with_aliases(command: clap::Command) -> clap::Command {
    let name = command.get_name().to_owned();
    let aliases = ALIASES.iter().filter(|(known, _)| *known == name);
    command
        .aliases(aliases.flat_map(|(_, others)| others.iter().copied()))
        .mut_subcommands(with_aliases)
}

/// Returns the definition of all commands, with their help texts.
#[must_use]
pub fn command() -> clap::Command {
    help::with_sections(arguments::with_negative_numbers(with_aliases(
        Cli::command(),
    )))
}

/// Runs the command that the process arguments name, until it ends.
pub fn run() -> ExitCode {
    with_main_stack(run_command).unwrap_or_else(|error| failure::report(&error.into()))
}

fn run_command() -> ExitCode {
    let command = command();
    let words = arguments::move_shared_flags(&command, env::args_os());
    let matches = command.try_get_matches_from(words);
    let matches = matches.unwrap_or_else(|error| help::with_tip(error).exit());
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    // Only the user may read the files that a command writes: data, backups, dumps, tokens. The
    // program that `lock` runs and the manual pages keep the mask of the user.
    if !matches!(cli.command, CliCommand::Lock(_) | CliCommand::Man(_)) {
        make_new_files_private();
    }
    let runtime = match grapevine_store::runtime_builder().build() {
        Ok(runtime) => runtime,
        Err(error) => return failure::report(&error.into()),
    };
    let result = runtime.block_on(async {
        match cli.command {
            CliCommand::Serve(serve) => serve.run().await,
            CliCommand::Init(init) => init.run().await,
            CliCommand::Dev(dev) => dev.run().await,
            #[cfg(feature = "contacts")]
            CliCommand::Contacts(contacts) => contacts.run(super::contacts::Action::run).await,
            CliCommand::Counter(counter) => counter.run(counter::Action::run).await,
            CliCommand::Kv(kv) => kv.run(kv::Action::run).await,
            CliCommand::Map(map) => map.run(map::Action::run).await,
            CliCommand::Schema(schema) => schema.run(schema::Action::run).await,
            CliCommand::File(file) => file.run(file::Action::run).await,
            CliCommand::Set(set) => set.run(set::Action::run).await,
            CliCommand::Topic(topic) => topic.run(topic::Action::run).await,
            CliCommand::Lock(lock) => return lock.run().await,
            CliCommand::Lease(lease) => lease.run(lease::Action::run).await,
            CliCommand::Batch(batch) => batch.run().await,
            CliCommand::Watch(watch) => watch.run().await,
            CliCommand::Cluster(cluster) => cluster.run(cluster::Action::run).await,
            CliCommand::Health(health) => health.run().await,
            CliCommand::Stress(stress) => stress.run().await,
            CliCommand::Verify(verify) => verify.run(),
            CliCommand::Salvage(salvage) => salvage.run(),
            CliCommand::Compact(compact) => compact.run(),
            CliCommand::RepairClock(repair) => repair.run(),
            CliCommand::Secret(secret) => secret.run().await,
            CliCommand::Cert(cert) => cert.run(),
            CliCommand::Bundle(bundle) => bundle.run().await,
            CliCommand::Backup(backup) => backup.run().await,
            CliCommand::Restore(restore) => restore.run().await,
            CliCommand::Recover(recover) => recover.run().await,
            CliCommand::Dump(dump) => dump.run().await,
            CliCommand::Load(load) => load.run().await,
            CliCommand::Token(token) => token.run().await,
            CliCommand::Users(users) => users.run().await,
            CliCommand::Completions(completions) => completions.run::<Cli>(),
            CliCommand::Man(man) => man.run::<Cli>(),
        }?;
        Ok(ExitCode::SUCCESS)
    });
    runtime.shutdown_timeout(THREADS_ABANDONED_AFTER);
    result.unwrap_or_else(|error| failure::report(&error))
}

#[cfg(test)]
mod tests {
    use clap::{Command, CommandFactory as _};

    use super::{Cli, with_aliases};

    /// Collects all commands that have no subcommands, with their full names.
    fn leaves(command: &Command, path: &str, found: &mut Vec<(String, Command)>) {
        let mut subcommands = command.get_subcommands().peekable();
        if subcommands.peek().is_none() {
            found.push((path.to_owned(), command.clone()));
        }
        for subcommand in subcommands {
            let path = format!("{path} {}", subcommand.get_name());
            leaves(subcommand, &path, found);
        }
    }

    /// Splits a shell line into words, up to the first `|` or `>`.
    fn words(line: &str) -> Vec<String> {
        let mut words = vec![None::<String>];
        let mut quote = None;
        for character in line.chars() {
            match (character, quote) {
                ('|' | '>', None) => break,
                ('"' | '\'', None) => {
                    quote = Some(character);
                    last(&mut words);
                }
                (_, Some(open)) if character == open => quote = None,
                (' ', None) => words.push(None),
                _ => last(&mut words).push(character),
            }
        }
        words.into_iter().flatten().collect()
    }

    fn last(words: &mut [Option<String>]) -> &mut String {
        let last = words.last_mut().expect("the list starts with one word");
        last.get_or_insert_default()
    }

    #[test]
    fn every_command_has_an_example_that_parses() {
        with_aliases(Cli::command()).debug_assert();
        let mut found = Vec::new();
        leaves(&Cli::command(), "grapevine", &mut found);
        assert!(found.len() > 20, "{}", found.len());
        for (path, command) in found {
            let help = [command.get_after_help(), command.get_after_long_help()];
            let help = help
                .map(|text| text.map_or_default(ToString::to_string))
                .join("\n");
            let examples: Vec<&str> = help
                .lines()
                .filter_map(|line| Some(&line[line.find("grapevine ")?..]))
                .filter(|example| example.starts_with(&path))
                .collect();
            assert!(!examples.is_empty(), "no example in `{path} --help`");
            for example in examples {
                let parsed = super::command().try_get_matches_from(words(example));
                assert!(parsed.is_ok(), "{example}: {:?}", parsed.err());
            }
        }
    }
}
