//! Combines the sources of settings: flags, then environment variables, then the settings file,
//! then the setup directory, then defaults.
//!
//! A value from any source becomes text, which the parser of its setting reads.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    path::{self, Path},
    sync::LazyLock,
};

use grapevine_secret::{SecretError, Secrets, read_bounded};
use serde::Deserialize as _;
use serde_json::{Map, Value};

use super::{
    ConfigError, LogConfig, NodeConfig, Origin, Setting, SettingValues, SetupDir,
    allowed::ValueKind,
    error::{REDACTED, SECRET_VARIABLE, redact},
    machine,
    memory::default_cache_mib,
    setting::{Arity, text_of},
    setup::MAX_FILE_BYTES,
    v0_5,
};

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

/// All settings.
pub static SETTINGS: LazyLock<Vec<Setting>> =
    LazyLock::new(|| [NodeConfig::settings(), LogConfig::settings()].concat());

impl Setting {
    /// Returns the setting with this key, if there is one.
    #[must_use]
    pub fn find(key: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.key == key)
    }
}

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

    /// Adds the default directories of this machine, and returns the setup directory. Returns
    /// `None` if no directory is given, and the user has no home.
    pub fn find_setup(&mut self) -> Result<Option<SetupDir>, ConfigError> {
        if self.path("data").is_none() && self.path("setup_dir").is_none() {
            if let Some(file) = machine::system_settings() {
                self.add_defaults_from(&file, read_table(&file)?)?;
            } else if let Some(path) = machine::user_setup() {
                self.add_default("setup_dir", path);
            }
        }
        if let Some(path) = self.path("data").and_then(machine::setup_of_default_data) {
            self.add_default("setup_dir", path);
        }
        let setup_dir = self.path("setup_dir");
        let data = self.path("data").or(setup_dir);
        Ok(data.map(|data| SetupDir::new(setup_dir, data)))
    }

    /// Adds the files of the setup directory and the defaults of this machine, below all other
    /// sources.
    pub fn with_setup(mut self) -> Result<Self, ConfigError> {
        if let Some(setup) = self.find_setup()? {
            if setup.settings().exists() {
                let mut table = read_table(&setup.settings())?;
                v0_5::convert(&mut table);
                self.add_defaults_from(&setup.settings(), table)?;
            }
            for (key, path, is_needed) in [
                (
                    "cluster_secret_file",
                    setup.cluster_secret(),
                    self.secrets.is_none(),
                ),
                ("first_token_file", setup.first_token(), true),
                ("join_file", setup.invitation(), true),
            ] {
                if is_needed && path.exists() {
                    self.add_default(key, path);
                }
            }
        }
        if let Some(path) = machine::user_data() {
            self.add_default("data", path);
        }
        self.add_default("name", machine::host_name());
        self.add_default("cache_mib", default_cache_mib(Path::new("/")).to_string());
        Ok(self)
    }

    /// Returns the flags that `init` or a join saves, so that later starts do not need them.
    #[must_use]
    pub fn flags_to_save(&self) -> SettingValues {
        let flags = SETTINGS.iter().filter_map(|setting| {
            let given = self.given.get(setting.key)?;
            let is_saved = match setting.key {
                "join" | "join_file" | "offline" | "setup_dir" | "new_cluster" => false,
                "data" => self.path("setup_dir").is_some(),
                _ => true,
            };
            (is_saved && matches!(given.origin, Origin::Flag(_)))
                .then(|| (setting.key, to_file_value(setting, &given.values)))
        });
        flags.collect()
    }

    /// Returns the value of the setting `key` as a path, if one of the sources so far has it.
    #[must_use]
    pub fn path(&self, key: &str) -> Option<&Path> {
        self.given.get(key)?.values.first().map(Path::new)
    }

    fn add_default(&mut self, key: &'static str, value: impl AsRef<OsStr>) {
        self.given.entry(key).or_insert_with(|| SourcedValue {
            values: vec![value.as_ref().to_string_lossy().into_owned()],
            origin: Origin::Program,
        });
    }

    fn add_defaults_from(
        &mut self,
        file: &Path,
        table: Map<String, Value>,
    ) -> Result<(), ConfigError> {
        let mut defaults = Self::default();
        defaults.table(table, &Origin::File(file.to_owned()))?;
        for (key, value) in defaults.given {
            self.given.entry(key).or_insert(value);
        }
        Ok(())
    }

    /// Returns an error if a setting that identifies a node is given, because the command chooses
    /// these settings itself. `reason` explains it to the user.
    pub fn refuse_identity(&self, reason: &'static str) -> Result<(), ConfigError> {
        for setting in SETTINGS.iter().filter(|setting| setting.is_identity()) {
            if let Some(given) = self.given.get(setting.key()) {
                return Err(ConfigError::NotHere {
                    key: setting.key(),
                    value: setting.redact(&given.values.join(",")).to_owned(),
                    origin: given.origin.clone(),
                    reason,
                });
            }
        }
        Ok(())
    }

    /// Returns the checked settings of the node. Reads the file of the cluster secret.
    pub fn node(&self) -> Result<NodeConfig, ConfigError> {
        let (mut config, _) = self.parse()?;
        config.cluster_secrets = match (&config.cluster_secret_file, &self.secrets) {
            (Some(_), Some(_)) => return Err(ConfigError::TwoSecrets),
            (Some(path), None) => {
                Secrets::read(path).map_err(|source| ConfigError::SecretFile {
                    origin: self.given["cluster_secret_file"].origin.clone(),
                    source,
                })?
            }
            (None, secrets) => secrets.clone().unwrap_or_default(),
        };
        config.read_credential()?;
        config.check_together()?;
        Ok(config)
    }

    /// Returns the checked settings of the log.
    pub fn log(&self) -> Result<LogConfig, ConfigError> {
        Ok(self.parse()?.1)
    }

    /// Returns the settings for `init`, without reading or requiring a secret.
    pub fn node_before_setup(&self) -> Result<NodeConfig, ConfigError> {
        let (mut config, _) = self.parse()?;
        config.cluster_secrets = self.secrets.clone().unwrap_or_default();
        config.read_credential()?;
        Ok(config)
    }

    /// Checks each value.
    fn parse(&self) -> Result<(NodeConfig, LogConfig), ConfigError> {
        let mut node = NodeConfig::default();
        let mut log = LogConfig::default();
        for (key, SourcedValue { values, origin }) in &self.given {
            let setting = Setting::find(key).expect("only settings are given");
            let set = |text: &str| node.set(key, text).or_else(|| log.set(key, text));
            setting.check(values, origin, set)?;
        }
        let missing = SETTINGS.iter().find(|setting| {
            let is_required = setting.arity == Arity::One && setting.default_value.is_none();
            is_required && !self.given.contains_key(setting.key)
        });
        match missing {
            Some(setting) => Err(ConfigError::Missing {
                key: setting.key,
                flag: setting.flag(),
                variable: setting.variable(),
            }),
            None => Ok((node, log)),
        }
    }

    fn texts(&mut self, setting: &'static Setting, mut values: Vec<String>, origin: Origin) {
        // A script may leave the variable of the invitation empty after the join.
        if setting.is_list() || (setting.key == "join" && !matches!(origin, Origin::Flag(_))) {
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
            return Err(setting.not_allowed(&text, &origin, ", in UTF-8"));
        }
        self.texts(setting, vec![text], origin);
        Ok(())
    }

    fn table(&mut self, table: Map<String, Value>, origin: &Origin) -> Result<(), ConfigError> {
        for (key, value) in table {
            let text = text_of(&value);
            let setting = find(&key, &text, origin, |setting| setting.key.to_owned())?;
            let values = file_values(setting, &value);
            let values = values.map_err(|hint| setting.not_allowed(&text, origin, hint))?;
            let origin = origin.clone();
            self.given
                .insert(setting.key, SourcedValue { values, origin });
        }
        Ok(())
    }
}

/// Returns the values of a member of the settings file, or a hint which type it must have.
fn file_values(setting: &Setting, value: &Value) -> Result<Vec<String>, &'static str> {
    if setting.is_list() {
        return Vec::deserialize(value).map_err(|_| ", given as a list of strings");
    }
    let (has_type, hint) = match setting.kind {
        ValueKind::Switch => (value.is_boolean(), ", without quotes"),
        ValueKind::Number => (value.is_number(), ", given as a whole number"),
        ValueKind::NumberOrText if value.is_number() => (true, ""),
        ValueKind::Text | ValueKind::Path | ValueKind::NumberOrText => {
            (value.is_string(), ", given as a string")
        }
    };
    has_type.then(|| vec![text_of(value)]).ok_or(hint)
}

/// The reverse of [`file_values`]. A path becomes absolute, because a later start may have another
/// working directory.
fn to_file_value(setting: &Setting, values: &[String]) -> Value {
    if setting.is_list() {
        return values.into();
    }
    let text = values.concat();
    match setting.kind {
        ValueKind::Switch => (text == "true").into(),
        ValueKind::Number => text.trim().parse::<u64>().ok().into(),
        ValueKind::Path if !text.contains("://") => path::absolute(&text)
            .map_or(text, |path| path.display().to_string())
            .into(),
        ValueKind::Text | ValueKind::Path | ValueKind::NumberOrText => text.into(),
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
        let sounds = ["TOK", "SECR", "KEY", "PASS", "JOIN", "INVIT"];
        let is_secret = sounds.iter().any(|word| name.to_uppercase().contains(word));
        ConfigError::Unknown {
            key: name.to_owned(),
            value: if is_secret { REDACTED } else { redact(value) }.to_owned(),
            origin: origin.clone(),
            known: known.join(", "),
        }
    })
}

fn read_table(path: &Path) -> Result<Map<String, Value>, ConfigError> {
    let text = read_bounded(path, MAX_FILE_BYTES).map_err(|source| ConfigError::Unreadable {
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
