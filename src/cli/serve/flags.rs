//! The flags of the settings.

use std::{env, path::PathBuf};

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use grapevine_config::{ConfigError, Layers, SETTINGS, Setting, SetupDir};

use crate::local_node;

/// The settings that the user gave as flags. Settings that identify a node are flags only if
/// `IDENTITY` is true.
#[derive(Debug)]
pub(crate) struct SettingFlags<const IDENTITY: bool>(ArgMatches);

impl<const IDENTITY: bool> SettingFlags<IDENTITY> {
    /// Combines the sources of settings: flags override the environment, and the environment
    /// overrides the file.
    pub(crate) fn layers(&self) -> Result<Layers, ConfigError> {
        let file = self.0.get_one::<PathBuf>("config");
        let mut layers = Layers::read(file.map(PathBuf::as_path), env::vars_os())?;
        for setting in Self::settings() {
            if let Ok(Some(values)) = self.0.try_get_many::<String>(setting.key()) {
                layers.flag(setting, values.cloned().collect());
            }
        }
        Ok(layers)
    }

    /// Returns the commands that start the node with this setup directory, indented by two spaces
    /// after the first line.
    pub(crate) fn start_commands(&self, setup: &SetupDir) -> String {
        if local_node::is_service(setup) {
            return "sudo systemctl restart grapevine".to_owned();
        }
        match self.location_variables().join(" ").as_str() {
            "" => "grapevine serve".to_owned(),
            variables => format!("export {variables}\n  grapevine serve"),
        }
    }

    /// Returns `NAME=value` for each flag that other commands need to find the same node.
    fn location_variables(&self) -> Vec<String> {
        let variables = ["config", "data", "setup_dir"]
            .into_iter()
            .filter_map(|key| {
                let path = std::path::absolute(self.0.get_raw(key)?.next()?).ok()?;
                Some(format!(
                    "GRAPEVINE_{}='{}'",
                    key.to_uppercase(),
                    path.display()
                ))
            });
        variables.collect()
    }

    fn settings() -> impl Iterator<Item = &'static Setting> {
        SETTINGS
            .iter()
            .filter(|setting| IDENTITY || !setting.is_identity())
    }
}

impl<const IDENTITY: bool> Args for SettingFlags<IDENTITY> {
    fn augment_args(command: Command) -> Command {
        let file = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .value_parser(clap::value_parser!(PathBuf))
            .help("TOML file with settings")
            .long_help("TOML file with settings. The names are those of the flags, with `_` for `-` (seeds = [...] for --seed) [env: GRAPEVINE_CONFIG]");
        // A command can give the flag of a setting a meaning of its own, as `restore --insecure`.
        let is_free = |arg: &Arg| {
            let mut flags = command.get_arguments().flat_map(|own| {
                let aliases = own.get_all_aliases().unwrap_or_default();
                own.get_long().into_iter().chain(aliases)
            });
            flags.all(|flag| Some(flag) != arg.get_long())
        };
        let settings: Vec<Arg> = Self::settings()
            .map(Setting::to_arg)
            .filter(is_free)
            .collect();
        command.arg(file).args(settings)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const IDENTITY: bool> FromArgMatches for SettingFlags<IDENTITY> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
