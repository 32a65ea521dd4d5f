//! The format of a dump: a first line with the version, one line for each item, and a last line
//! with the counts.

use std::io::{BufRead, Read as _};

use anyhow::{Context as _, bail, ensure};
use grapevine_model::check_exact_json;
use serde_json::Value;

/// The version of the format. Version 1 had no metadata. Up to version 2, the key of a counter was
/// called `name`, and that of a topic `topic`.
pub(crate) const DUMP_VERSION: u64 = 3;

/// Maximum number of bytes of a line. The largest response of a node fits.
const MAX_LINE_BYTES: u64 = 256 * 1024 * 1024;

/// The kind of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Contact,
    Counter,
    KeyValue,
    Map,
    /// Some members of a set.
    Set,
    Topic,
    Message,
    /// State that no list shows.
    Metadata,
    Schema,
}

impl Kind {
    const ALL: [Self; 9] = [
        Self::Contact,
        Self::Counter,
        Self::KeyValue,
        Self::Map,
        Self::Set,
        Self::Topic,
        Self::Message,
        Self::Metadata,
        Self::Schema,
    ];

    /// The JSON field that holds the item.
    pub(crate) const fn field(self) -> &'static str {
        match self {
            Self::Contact => "contact",
            Self::Counter => "counter",
            Self::KeyValue => "kv",
            Self::Map => "map",
            Self::Set => "set",
            Self::Topic => "topic",
            Self::Message => "message",
            Self::Metadata => "metadata",
            Self::Schema => "schema",
        }
    }
}

/// One line of a dump.
#[derive(Debug)]
pub(crate) struct Item {
    pub(crate) kind: Kind,
    pub(crate) json: Value,
    /// The number of the line. The first is 1.
    pub(crate) line: u64,
    /// The size of the line.
    pub(crate) bytes: usize,
}

impl Item {
    /// Returns the id, name or key.
    pub(crate) fn name(&self) -> &str {
        let field = match self.kind {
            Kind::Contact | Kind::Message => "id",
            Kind::Schema => "prefix",
            // Dumps before version 3 have these names.
            Kind::Counter if self.json["key"].is_null() => "name",
            Kind::Topic if self.json["key"].is_null() => "topic",
            Kind::Counter
            | Kind::KeyValue
            | Kind::Map
            | Kind::Set
            | Kind::Topic
            | Kind::Metadata => "key",
        };
        self.json[field].as_str().unwrap_or("?")
    }
}

/// The number of items of each kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts([u64; Kind::ALL.len()]);

impl Counts {
    pub(crate) const fn add(&mut self, kind: Kind) {
        self.0[kind as usize] += 1;
    }

    pub(crate) fn all(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Returns true if the last line of a dump has these counts. An earlier version did not know
    /// every kind.
    fn are(&self, reported: &Value) -> bool {
        let mut counts = Kind::ALL.iter().zip(self.0);
        let is_known = |name: &String| Kind::ALL.iter().any(|kind| kind.field() == name);
        reported
            .as_object()
            .is_some_and(|reported| reported.keys().all(is_known))
            && counts.all(|(kind, count)| reported[kind.field()].as_u64().unwrap_or(0) == count)
    }

    pub(crate) fn to_json(&self) -> Value {
        Kind::ALL.map(Kind::field).into_iter().zip(self.0).collect()
    }
}

/// The first line of a dump.
#[derive(Debug, Default)]
pub(crate) struct Head {
    /// With it, a second load adds nothing to the counters.
    pub(crate) id: String,
    /// A replica id of the cluster that the dump came from. Dumps of 0.7.0 have none.
    pub(crate) replica: Option<String>,
}

/// Reads a whole dump and calls `take` for each item. Returns its first line, and the counts.
pub(crate) fn read(
    mut input: impl BufRead,
    take: &mut dyn FnMut(Item) -> anyhow::Result<()>,
) -> anyhow::Result<(Head, Counts)> {
    let first = line(&mut input)?.context("the file is empty")?;
    let head: Value = serde_json::from_slice(&first).context("this is not a Grapevine dump")?;
    let version = head["grapevine_dump"]
        .as_u64()
        .context("this is not a Grapevine dump")?;
    ensure!(
        (1..=DUMP_VERSION).contains(&version),
        "the dump has version {version}, but this program reads only up to version {DUMP_VERSION}"
    );
    let id = head["id"]
        .as_str()
        .context("the dump has no id")?
        .to_owned();
    let replica = head["replica"].as_str().map(str::to_owned);
    let mut counts = Counts::default();
    let mut number: u64 = 1;
    while let Some(bytes) = line(&mut input)? {
        number += 1;
        let mut value: Value = serde_json::from_slice(&bytes)
            .with_context(|| format!("line {number} is not valid JSON"))?;
        check_exact_json(&bytes).with_context(|| format!("line {number}"))?;
        if let Some(end) = value.get("end") {
            ensure!(
                counts.are(end),
                "the number of items differs from the last line: {end}"
            );
            ensure!(
                line(&mut input)?.is_none(),
                "there is more text after the last line of the dump"
            );
            return Ok((Head { id, replica }, counts));
        }
        let (kind, json) = Kind::ALL
            .into_iter()
            .find_map(|kind| Some((kind, value.get_mut(kind.field())?.take())))
            .with_context(|| format!("line {number} has an unknown kind of item"))?;
        counts.add(kind);
        let item = Item {
            kind,
            json,
            line: number,
            bytes: bytes.len(),
        };
        take(item).with_context(|| format!("line {number}"))?;
    }
    bail!("the dump is incomplete: the last line is missing")
}

fn line(input: &mut impl BufRead) -> anyhow::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    input
        .by_ref()
        .take(MAX_LINE_BYTES)
        .read_until(b'\n', &mut bytes)?;
    if bytes.is_empty() {
        return Ok(None);
    }
    ensure!(
        bytes.pop() == Some(b'\n'),
        "a line is incomplete or too long"
    );
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUMP: &str = concat!(
        "{\"grapevine_dump\":1,\"id\":\"x\"}\n",
        "{\"counter\":{\"name\":\"a\",\"value\":3}}\n",
        "{\"kv\":{\"key\":\"b\",\"text\":\"c\"}}\n",
        "{\"end\":{\"contact\":0,\"counter\":1,\"kv\":1,\"message\":0,\"topic\":0}}\n",
    );

    fn kinds(text: &str) -> anyhow::Result<Vec<Kind>> {
        let mut kinds = Vec::new();
        let mut take = |item: Item| {
            kinds.push(item.kind);
            Ok(())
        };
        read(text.as_bytes(), &mut take)?;
        Ok(kinds)
    }

    #[test]
    fn an_incomplete_dump_and_a_dump_of_another_version_are_refused() {
        assert_eq!(
            kinds(DUMP).expect("the dump is complete"),
            [Kind::Counter, Kind::KeyValue]
        );
        for index in 0..DUMP.len() {
            assert!(kinds(&DUMP[..index]).is_err(), "cut off at {index}");
        }
        let lines: Vec<&str> = DUMP.split_inclusive('\n').collect();
        for missing in 0..lines.len() {
            let mut lines = lines.clone();
            lines.remove(missing);
            assert!(kinds(&lines.concat()).is_err(), "without line {missing}");
        }
        assert!(kinds(&DUMP.replacen('1', "4", 1)).is_err());
        assert!(kinds(&format!("{DUMP}{{}}\n")).is_err());
        assert!(kinds(&DUMP.replacen("\"kv\"", "\"other\"", 1)).is_err());
    }
}
