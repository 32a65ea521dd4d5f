//! Durations. Each is a whole number of seconds, or a text with a unit, such as `500ms` or `2h`.

use std::{fmt, str::FromStr, time::Duration};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use serde_json::Value;
use utoipa::ToSchema;

/// A text that is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("must be a whole number of seconds, or a duration such as 500ms, 60s, 5m, 2h or 7d")]
pub struct InvalidDuration;

/// A duration in a request.
///
/// ```
/// use grapevine_api::ApiDuration;
///
/// assert_eq!("60".parse::<ApiDuration>(), "1m".parse());
/// assert_eq!("1s 500ms".parse::<ApiDuration>()?.to_string(), "1500ms");
/// # Ok::<(), grapevine_api::InvalidDuration>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiDuration(pub Duration);

impl From<Duration> for ApiDuration {
    fn from(duration: Duration) -> Self {
        Self(duration)
    }
}

impl FromStr for ApiDuration {
    type Err = InvalidDuration;

    fn from_str(text: &str) -> Result<Self, InvalidDuration> {
        match text.parse() {
            Ok(seconds) => Ok(Self(Duration::from_secs(seconds))),
            Err(_) => humantime::parse_duration(text)
                .map(Self)
                .map_err(|_| InvalidDuration),
        }
    }
}

impl fmt::Display for ApiDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.subsec_nanos() {
            0 => write!(f, "{}s", self.0.as_secs()),
            _ => write!(f, "{}ms", self.0.as_millis()),
        }
    }
}

impl Serialize for ApiDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ApiDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        parse_number_or_text(deserializer)
    }
}

/// The new lifetime of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// The item does not expire. It is written as `none`.
    None,
    /// The item expires this long after the write.
    After(ApiDuration),
}

impl From<Duration> for Ttl {
    fn from(duration: Duration) -> Self {
        Self::After(duration.into())
    }
}

impl FromStr for Ttl {
    type Err = InvalidDuration;

    fn from_str(text: &str) -> Result<Self, InvalidDuration> {
        match text {
            "none" => Ok(Self::None),
            _ => text.parse().map(Self::After),
        }
    }
}

impl fmt::Display for Ttl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("none"),
            Self::After(duration) => duration.fmt(f),
        }
    }
}

impl Serialize for Ttl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Ttl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        parse_number_or_text(deserializer)
    }
}

/// A whole number of seconds, or a text with a unit, such as `500ms`, `60s`, `5m`, `2h` or `7d`.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = Duration)]
#[allow(dead_code, reason = "it only describes the JSON")]
pub(crate) enum DurationSchema {
    Seconds(u64),
    Text(String),
}

fn parse_number_or_text<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: FromStr<Err = InvalidDuration>,
{
    let text = match Value::deserialize(deserializer)? {
        Value::String(text) => text,
        other => other.to_string(),
    };
    text.parse().map_err(D::Error::custom)
}

/// Reads a duration, and rounds it up to whole seconds.
pub(crate) fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    ApiDuration::deserialize(deserializer).map(round_up)
}

/// Like [`seconds`], for a field that may be null.
pub(crate) fn optional_seconds<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<u64>, D::Error> {
    Ok(Option::deserialize(deserializer)?.map(round_up))
}

fn round_up(ApiDuration(duration): ApiDuration) -> u64 {
    duration
        .as_secs()
        .saturating_add((duration.subsec_nanos() > 0).into())
}
