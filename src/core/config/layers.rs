//! Combines the sources of settings: flags, then environment variables, then the settings file,
//! then defaults.
//!
//! A value from any source becomes a flag, and clap parses the flags.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use clap::{
    Parser as _,
    error::{ContextKind, ContextValue},
};
use grapevine_secret::{SecretError, Secrets};
use serde_json::{Map, Value};

use super::{
    ConfigError, LogConfig, MAX_LIST_VALUES, NodeConfig, Origin, SETTINGS, Setting,
    error::{REDACTED, SECRET_VARIABLE, redact},
    setting::Settings,
};

/// The most bytes of a settings file.
const MAX_FILE_BYTES: u64 = 1024 * 1024;

/// The prefix of all environment variables of this program.
const PREFIX: &str = "GRAPEVINE_";

/// The variable that names the settings file.
const FILE_VARIABLE: &str = "GRAPEVINE_CONFIG";

/// Variables for commands that talk to a node. They are not settings of a node.
const CLIENT_VARIABLES: [&str; 7] = [
    "GRAPEVINE_NODE",
    "GRAPEVINE_TOKEN",
    "GRAPEVINE_TOKEN_FILE",
    "GRAPEVINE_CA",
    "GRAPEVINE_LEASE",
    "GRAPEVINE_FENCING_TOKEN",
    "GRAPEVINE_SESSION",
];

/// One value, or several for a list, and their source.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SourcedValue {
    values: Vec<String>,
    origin: Origin,
}

/// The given settings, each from the source with the highest priority.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layers {
    given: BTreeMap<&'static str, SourcedValue>,
    /// The secrets in the environment variable.
    secrets: Option<Secrets>,
}

impl Layers {
    /// Reads the settings file, if `file` or an environment variable names one, and then
    /// `environment`. Add flags with [`Self::flag`].
    pub fn read(
        file: Option<&Path>,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<Self, ConfigError> {
        let variables: BTreeMap<String, OsString> = environment
            .into_iter()
            .map(|(name, value)| (name.to_string_lossy().into_owned(), value))
            .filter(|(name, _)| name.starts_with(PREFIX))
            .collect();
        let mut layers = Self::default();
        if let Some(path) = file.or_else(|| variables.get(FILE_VARIABLE).map(Path::new)) {
            layers.table(read_table(path)?, &Origin::File(path.to_owned()))?;
        }
        for (name, value) in variables {
            if name == SECRET_VARIABLE {
                let text = value.to_str().ok_or(SecretError::Shape);
                let secrets = text.and_then(Secrets::parse);
                layers.secrets = Some(secrets.map_err(ConfigError::SecretVariable)?);
            } else if name != FILE_VARIABLE && !CLIENT_VARIABLES.contains(&name.as_str()) {
                layers.variable(name, &value)?;
            }
        }
        Ok(layers)
    }

    /// Adds a flag. It has priority over every other source. Values of a list may also be separated
    /// by commas.
    pub fn flag(&mut self, setting: &'static Setting, values: Vec<String>) {
        self.texts(setting, values, Origin::Flag(setting.flag()));
    }

    /// Returns an error if a setting that identifies a node is given, because the command chooses
    /// these settings itself. `reason` explains it to the user.
    pub fn refuse_identity(&self, reason: &'static str) -> Result<(), ConfigError> {
        for setting in SETTINGS.iter().filter(|setting| setting.is_identity()) {
            if let Some(given) = self.given.get(setting.key()) {
                return Err(ConfigError::NotHere {
                    key: setting.key(),
                    value: given.values.join(","),
                    origin: given.origin.clone(),
                    reason,
                });
            }
        }
        Ok(())
    }

    /// Returns the checked settings of the node. Reads the file of the cluster secret.
    pub fn node(&self) -> Result<NodeConfig, ConfigError> {
        let mut config = self.parse()?.node;
        config.cluster_secrets = match (&config.cluster_secret_file, &self.secrets) {
            (Some(_), Some(_)) => return Err(ConfigError::TwoSecrets),
            (Some(path), None) => {
                Secrets::read(path).map_err(|source| ConfigError::SecretFile {
                    origin: self.origin("cluster_secret_file"),
                    source,
                })?
            }
            (None, secrets) => secrets.clone().unwrap_or_default(),
        };
        config.check_together()?;
        Ok(config)
    }

    /// Returns the checked settings of the log.
    pub fn log(&self) -> Result<LogConfig, ConfigError> {
        Ok(self.parse()?.log)
    }

    /// Checks each value.
    pub(super) fn parse(&self) -> Result<Settings, ConfigError> {
        let mut flags = Vec::new();
        for (key, SourcedValue { values, origin }) in &self.given {
            let setting = Setting::find(key).expect("only settings are given");
            if values.len() > MAX_LIST_VALUES {
                let count = format!("{} values", values.len());
                return Err(not_allowed(setting, &count, origin.clone(), ""));
            }
            let flag = setting.flag();
            flags.extend(values.iter().map(|value| format!("{flag}={value}")));
        }
        Settings::try_parse_from(flags).map_err(|error| {
            let (flag, value) = match error.get(ContextKind::InvalidArg) {
                Some(ContextValue::Strings(missing)) => (missing.first(), None),
                Some(ContextValue::String(flag)) => {
                    (Some(flag), error.get(ContextKind::InvalidValue))
                }
                _ => (None, None),
            };
            // Such as `--cache-mib <MIB>`.
            let flag = flag.and_then(|flag| flag.split(' ').next());
            let mut settings = SETTINGS.iter();
            let setting = settings.find(|setting| flag == Some(&setting.flag()));
            let setting = setting.expect("all flags are known, so a value is wrong or missing");
            match value {
                Some(ContextValue::String(value)) => {
                    not_allowed(setting, value, self.origin(setting.key()), "")
                }
                _ => ConfigError::Missing {
                    key: setting.key(),
                    flag: setting.flag(),
                    variable: setting.variable(),
                },
            }
        })
    }

    fn origin(&self, key: &str) -> Origin {
        let given = self.given.get(key);
        given.map_or(Origin::Program, |given| given.origin.clone())
    }

    fn texts(&mut self, setting: &'static Setting, mut values: Vec<String>, origin: Origin) {
        if setting.is_list() {
            let texts = values.iter().flat_map(|text| text.split(','));
            let texts = texts.map(|text| text.trim().to_owned());
            values = texts.filter(|text| !text.is_empty()).collect();
        }
        self.given
            .insert(setting.key(), SourcedValue { values, origin });
    }

    fn variable(&mut self, name: String, value: &OsStr) -> Result<(), ConfigError> {
        let text = value.to_string_lossy().into_owned();
        let setting = find(&name, &text, &Origin::Environment, Setting::variable)?;
        let origin = Origin::Variable(name);
        if value.to_str().is_none() {
            return Err(not_allowed(setting, &text, origin, ", in UTF-8"));
        }
        self.texts(setting, vec![text], origin);
        Ok(())
    }

    fn table(&mut self, table: Map<String, Value>, origin: &Origin) -> Result<(), ConfigError> {
        for (key, value) in table {
            let text = value.as_str().map(str::to_owned);
            let text = text.unwrap_or_else(|| value.to_string());
            let setting = find(&key, &text, origin, |setting| setting.key().to_owned())?;
            let origin = origin.clone();
            match setting.values(&value) {
                Ok(values) => self
                    .given
                    .insert(setting.key(), SourcedValue { values, origin }),
                Err(hint) => return Err(not_allowed(setting, &text, origin, hint)),
            };
        }
        Ok(())
    }
}

/// Returns the setting with this name in its source.
fn find(
    name: &str,
    value: &str,
    origin: &Origin,
    name_of: fn(&Setting) -> String,
) -> Result<&'static Setting, ConfigError> {
    let found = SETTINGS.iter().find(|setting| name_of(setting) == name);
    found.ok_or_else(|| {
        let mut known: Vec<String> = SETTINGS.iter().map(name_of).collect();
        if *origin == Origin::Environment {
            known.extend([FILE_VARIABLE, SECRET_VARIABLE].map(str::to_owned));
        }
        let sounds = ["TOK", "SECR", "KEY", "PASS"];
        let is_secret = sounds.iter().any(|it| name.to_uppercase().contains(it));
        ConfigError::Unknown {
            key: name.to_owned(),
            value: if is_secret { REDACTED } else { redact(value) }.to_owned(),
            origin: origin.clone(),
            known: known.join(", "),
        }
    })
}

fn not_allowed(setting: &'static Setting, value: &str, origin: Origin, hint: &str) -> ConfigError {
    ConfigError::NotAllowed {
        key: setting.key(),
        value: redact(value).to_owned(),
        origin,
        allowed: setting.allowed() + hint,
    }
}

fn read_table(path: &Path) -> Result<Map<String, Value>, ConfigError> {
    let text = read_bounded(path).map_err(|source| ConfigError::Unreadable {
        path: path.to_owned(),
        source,
    })?;
    toml::from_str(&text).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        let before = text.get(..offset).unwrap_or_default();
        ConfigError::Syntax {
            path: path.to_owned(),
            line: before.matches('\n').count() + 1,
            message: error.message().replace('\n', ", "),
        }
    })
}

fn read_bounded(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?
        .take(MAX_FILE_BYTES + 1)
        .read_to_string(&mut text)?;
    if text.len() as u64 > MAX_FILE_BYTES {
        let message = format!("the file has more than {MAX_FILE_BYTES} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(text)
}
