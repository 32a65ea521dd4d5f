//! One setting, and the macro that declares a struct of settings.
//!
//! The libraries `confique` 0.5 and `figment` 0.10 make no flags, and their errors print a secret
//! that was put into the wrong setting.

use serde_json::Value;

use super::{
    ConfigError, MAX_LIST_VALUES, Origin,
    allowed::{CheckedParser, ValueKind},
    error::{REDACTED, redact},
};

/// Declares a struct of settings, with its [`Default`], its list of [`Setting`]s, and `set`.
///
/// A heading of the help, such as `["Storage"]`, applies to the settings below it. A setting is
/// `key: Type = default, "PLACEHOLDER", parser;`. The default is optional, and is written as a user
/// would write it. The help shows the placeholder after the flag. The parsers are in `allowed`.
/// `key as "flag"` gives the flag another name.
macro_rules! settings {
    (
        $(#[$attribute:meta])*
        pub struct $config:ident;
        $([$heading:literal] $(
            $(#[doc = $doc:literal])*
            $(#[serde $serde:tt])?
            $key:ident $(as $flag:literal)?: $type:ty $(= $default:literal)?,
            $value_name:literal, $parser:expr;
        )*)*
        $([no settings] $(
            $(#[$other_attribute:meta])* $other:ident: $other_type:ty $(= $other_default:literal)?;
        )*)?
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $config {
            $($($(#[doc = $doc])* $(#[serde $serde])? pub $key: $type,)*)*
            $($($(#[$other_attribute])* pub $other: $other_type,)*)?
        }

        impl Default for $config {
            fn default() -> Self {
                Self {
                    $($($key: settings!(@default $parser $(, $default)?),)*)*
                    $($($other: None$(.or(Some($other_default)))?.unwrap_or_default(),)*)?
                }
            }
        }

        impl $config {
            pub(super) fn settings() -> Vec<$crate::Setting> {
                vec![$($({
                    let parser = $parser;
                    $crate::Setting {
                        key: stringify!($key),
                        other_flag: None$(.or(Some($flag)))?,
                        heading: $heading,
                        doc: concat!($($doc),*),
                        arity: $crate::setting::Arity::new::<$type, _>(&parser),
                        kind: parser.kind,
                        default_value: None$(.or(Some(concat!($default))))?,
                        value_name: $value_name,
                        allowed: parser.description,
                    }
                },)*)*]
            }

            /// Sets a field, or adds a value to its list. Returns `None` if the text is not
            /// allowed, or if the struct has no such field.
            pub(super) fn set(&mut self, key: &str, text: &str) -> Option<()> {
                match key {
                    $($(stringify!($key) => {
                        $crate::setting::Field::set(&mut self.$key, ($parser.parse)(text)?)
                    })*)*
                    _ => return None,
                }
                Some(())
            }
        }
    };
    (@default $parser:expr) => { Default::default() };
    (@default $parser:expr, $default:literal) => {
        ($parser.parse)(concat!($default)).expect("the default is allowed")
    };
}

pub(super) use settings;

/// The number of values that a setting has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arity {
    One,
    Optional,
    List,
}

impl Arity {
    /// Returns the arity of a field `F`. The parser gives the type of one value.
    pub(super) const fn new<F: Field<T>, T>(_parser: &CheckedParser<T>) -> Self {
        F::ARITY
    }
}

/// The type of a field that holds values of the type `T`.
pub(super) trait Field<T> {
    const ARITY: Arity;

    /// Replaces the value, or adds one to a list.
    fn set(&mut self, value: T);
}

impl<T> Field<T> for T {
    const ARITY: Arity = Arity::One;

    fn set(&mut self, value: T) {
        *self = value;
    }
}

impl<T> Field<T> for Option<T> {
    const ARITY: Arity = Arity::Optional;

    fn set(&mut self, value: T) {
        *self = Some(value);
    }
}

impl<T> Field<T> for Vec<T> {
    const ARITY: Arity = Arity::List;

    fn set(&mut self, value: T) {
        self.push(value);
    }
}

/// One setting.
#[derive(Clone, Debug)]
pub struct Setting {
    pub(super) key: &'static str,
    /// The name of the flag, if it does not follow from the key.
    pub(super) other_flag: Option<&'static str>,
    pub(super) heading: &'static str,
    /// The documentation of the field, as one line.
    pub(super) doc: &'static str,
    pub(super) arity: Arity,
    pub(super) kind: ValueKind,
    pub(super) default_value: Option<&'static str>,
    /// The placeholder in the help, such as `FILE`.
    pub(super) value_name: &'static str,
    pub(super) allowed: String,
}

impl Setting {
    /// The name in the settings file.
    #[must_use]
    pub const fn key(&self) -> &'static str {
        self.key
    }

    /// The flag, with its dashes.
    #[must_use]
    pub fn flag(&self) -> String {
        format!(
            "--{}",
            self.other_flag.unwrap_or(self.key).replace('_', "-")
        )
    }

    /// The name of the environment variable.
    #[must_use]
    pub fn variable(&self) -> String {
        format!("GRAPEVINE_{}", self.key.to_uppercase())
    }

    /// The description, in one sentence.
    pub(super) fn about(&self) -> &'static str {
        self.doc
            .split("Default: ")
            .next()
            .unwrap_or_default()
            .trim()
    }

    /// The allowed values, in words.
    #[must_use]
    pub fn allowed(&self) -> &str {
        &self.allowed
    }

    /// The default, in words if the documentation of the field has a paragraph `Default: ...`.
    #[must_use]
    pub fn default(&self) -> Option<&'static str> {
        self.doc.split("Default: ").nth(1).or(self.default_value)
    }

    /// True if the setting identifies a node. The command `dev` chooses these settings for each of
    /// its nodes, and has no flags for them.
    #[must_use]
    pub fn is_identity(&self) -> bool {
        matches!(self.heading, "Node" | "TLS")
    }

    /// True if the setting is a list.
    #[must_use]
    pub fn is_list(&self) -> bool {
        self.arity == Arity::List
    }

    /// Passes each of `texts` to `set`, and returns an error for the first that it refuses.
    pub(super) fn check(
        &self,
        texts: &[String],
        origin: &Origin,
        mut set: impl FnMut(&str) -> Option<()>,
    ) -> Result<(), ConfigError> {
        if texts.len() > MAX_LIST_VALUES {
            return Err(self.not_allowed(&format!("{} values", texts.len()), origin, ""));
        }
        let wrong = texts.iter().find(|text| set(text).is_none());
        wrong.map_or(Ok(()), |text| Err(self.not_allowed(text, origin, "")))
    }

    /// Returns a value for a message. An invitation is secret even if its prefix is cut off.
    pub(super) fn redact<'a>(&self, value: &'a str) -> &'a str {
        if self.key == "join" {
            REDACTED
        } else {
            redact(value)
        }
    }

    pub(super) fn not_allowed(&self, value: &str, origin: &Origin, hint: &str) -> ConfigError {
        ConfigError::NotAllowed {
            key: self.key,
            value: self.redact(value).to_owned(),
            origin: origin.clone(),
            allowed: format!("{}{hint}", self.allowed),
        }
    }
}

/// Returns a value as a user would write it in a flag.
pub(super) fn text_of(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}
