//! What the program knows of each setting. All of it is read from the fields of the settings'
//! structs.

use core::any::TypeId;
use std::{ffi::OsStr, sync::LazyLock};

use clap::{
    Arg, ArgAction, Command, CommandFactory as _, Error, Parser,
    builder::{PossibleValue, Resettable, TypedValueParser},
    error::{ContextKind, ContextValue, ErrorKind},
};
use grapevine_model::WriteConcern;
use serde_json::Value;

use super::{LogConfig, NodeConfig, allowed::CheckedParser, node_config::IDENTITY_HEADINGS};

/// The settings that `-h` shows, each with a short line. `--help` shows all settings.
const SHORT_HELP: [(&str, &str); 9] = [
    ("name", "Name of the node, unique in its cluster"),
    ("data", "Data directory"),
    ("http", "Address for HTTP clients"),
    ("redis", "Address for Redis clients"),
    ("peer", "Address for other nodes"),
    ("seeds", "Peer address of a node to join"),
    ("tls_cert", "Certificate chain, in PEM"),
    ("tls_key", "Private key, in PEM"),
    ("cluster_secret_file", "Secret from `grapevine secret new`"),
];

/// Everything that a user can set.
#[derive(Debug, Parser)]
#[command(no_binary_name = true)]
pub(super) struct Settings {
    #[command(flatten)]
    pub(super) node: NodeConfig,
    #[command(flatten)]
    pub(super) log: LogConfig,
}

impl<T: Clone + Send + Sync + 'static> TypedValueParser for CheckedParser<T> {
    type Value = T;

    fn parse_ref(&self, _: &Command, arg: Option<&Arg>, value: &OsStr) -> Result<T, Error> {
        let parsed = value.to_str().and_then(|text| (self.parse)(text));
        parsed.ok_or_else(|| {
            let mut error = Error::new(ErrorKind::InvalidValue);
            let flag = arg.map(ToString::to_string).unwrap_or_default();
            let value = value.to_string_lossy().into_owned();
            error.insert(ContextKind::InvalidArg, ContextValue::String(flag));
            error.insert(ContextKind::InvalidValue, ContextValue::String(value));
            error
        })
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let description = PossibleValue::new(self.description.clone());
        Some(Box::new([description].into_iter()))
    }
}

/// All settings.
pub static SETTINGS: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let command = Settings::command();
    command.get_arguments().cloned().map(Setting).collect()
});

/// One setting.
#[derive(Clone, Debug)]
pub struct Setting(Arg);

impl Setting {
    /// Returns the setting with this key, if there is one.
    #[must_use]
    pub fn find(key: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.key() == key)
    }

    /// The name in the settings file.
    #[must_use]
    pub fn key(&self) -> &str {
        self.0.get_id().as_str()
    }

    /// The flag, with its dashes.
    #[must_use]
    pub fn flag(&self) -> String {
        format!("--{}", self.0.get_long().unwrap_or_default())
    }

    /// The name of the environment variable.
    #[must_use]
    pub fn variable(&self) -> String {
        format!("GRAPEVINE_{}", self.key().to_uppercase())
    }

    /// The description, in one sentence.
    #[must_use]
    pub(crate) fn about(&self) -> String {
        let about = self.0.get_help().map(ToString::to_string);
        about.unwrap_or_default()
    }

    /// The allowed values, in words.
    #[must_use]
    pub fn allowed(&self) -> String {
        let values = self.0.get_possible_values();
        let names: Vec<&str> = values.iter().map(PossibleValue::get_name).collect();
        names.join(" or ")
    }

    /// The default, in words if the documentation of the field has a paragraph `Default: ...`.
    #[must_use]
    pub fn default(&self) -> Option<String> {
        let long = self.0.get_long_help().map(ToString::to_string);
        let words = long.and_then(|long| Some(long.split_once("Default: ")?.1.to_owned()));
        let value = || Some(self.0.get_default_values().first()?.to_str()?.to_owned());
        words.or_else(value)
    }

    /// True if the setting identifies a node. The command `dev` chooses these settings for each of
    /// its nodes.
    #[must_use]
    pub fn is_identity(&self) -> bool {
        IDENTITY_HEADINGS.contains(&self.0.get_help_heading().unwrap_or_default())
    }

    /// True if the setting is a list.
    #[must_use]
    pub fn is_list(&self) -> bool {
        matches!(self.0.get_action(), ArgAction::Append)
    }

    /// Returns the flag for a command line. Its value is any text, because a value is checked in
    /// one place, whether it comes from a flag, a variable or the file.
    #[must_use]
    pub fn to_arg(&self) -> Arg {
        let (about, allowed, variable) = (self.about(), self.allowed(), self.variable());
        let default = self.default().map(|default| format!("; default {default}"));
        let default = default.unwrap_or_default();
        let short = SHORT_HELP.iter().find(|(key, _)| *key == self.key());
        let short = short.map(|(_, help)| match self.0.get_default_values() {
            [value] => format!("{help} [default: {}]", value.display()),
            _ => (*help).to_owned(),
        });
        self.0
            .clone()
            .required(false)
            .default_value(Resettable::Reset)
            .value_parser(clap::value_parser!(String))
            .long_help(format!("{about}: {allowed}{default} [env: {variable}]"))
            .hide_short_help(short.is_none())
            .help(short.unwrap_or(about))
    }

    /// Returns the values of a member of the settings file, or a hint which type it must have.
    pub(super) fn values(&self, value: &Value) -> Result<Vec<String>, &'static str> {
        let parsed = self.0.get_value_parser().type_id();
        let text = |value: &Value| value.as_str().map(str::to_owned);
        if self.is_list() {
            let texts = value
                .as_array()
                .and_then(|of| of.iter().map(text).collect());
            return texts.ok_or(", given as a list of strings");
        }
        let numbers = [
            TypeId::of::<u16>(),
            TypeId::of::<u64>(),
            TypeId::of::<usize>(),
        ];
        let (value, hint) = if parsed == TypeId::of::<bool>() {
            let switch = value.as_bool().map(|switch| switch.to_string());
            (switch, ", without quotes")
        } else if numbers.iter().any(|number| parsed == *number) {
            let number = value.as_number().map(ToString::to_string);
            (number, ", given as a whole number")
        } else if parsed == TypeId::of::<WriteConcern>() && value.is_number() {
            (Some(value.to_string()), "")
        } else {
            (text(value), ", given as a string")
        };
        Ok(vec![value.ok_or(hint)?])
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    /// Returns the table that `docs/operations.md` must contain.
    fn table() -> String {
        let rows = SETTINGS.iter().map(|setting| {
            let (key, about, allowed) = (setting.key(), setting.about(), setting.allowed());
            let default = setting.default().unwrap_or_else(|| "none".to_owned());
            format!("| `{key}` | {about} | {allowed} | {default} |\n")
        });
        let head = "| setting | what | allowed | default |\n|---|---|---|---|\n".to_owned();
        [head].into_iter().chain(rows).collect()
    }

    #[test]
    fn the_documentation_lists_all_settings_correctly() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/operations.md");
        let documentation = fs::read_to_string(&path).expect("the file can be read");
        let table = table();
        assert!(
            documentation.contains(&table),
            "docs/operations.md should hold:\n{table}"
        );
    }
}
