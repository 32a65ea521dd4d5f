//! Reads the records of a JSON file: an array, lines, or objects that span several lines.

use std::{
    fmt,
    io::{BufRead, BufReader, Read as _},
};

use anyhow::{Context as _, bail};
use grapevine_client::Fields;
use grapevine_model::check_exact_json;
use serde::{
    Deserializer as _,
    de::{self, IgnoredAny, SeqAccess, Visitor},
};
use serde_json::{Deserializer, Value, value::RawValue};

use super::{
    format::Format,
    key::{RowId, from_file},
    reader::{Consumer, RecordReader, Row, Survey},
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonForm {
    Array,
    /// A damaged line does not affect the others.
    Lines,
    Objects,
}

/// Returns true if the file is JSON, and not a table with a header such as `[id],[name]`.
pub(super) fn is_json(reader: &RecordReader) -> anyhow::Result<bool> {
    let start = first_signs(reader)?;
    Ok(match reader.extension {
        Some(Format::Json | Format::Jsonl) => true,
        None if start.starts_with(b"{") => true,
        Some(Format::Csv) | None => matches!(start[..], [b'{', b'"' | b'}'] | [b'[', b'{' | b']']),
    })
}

fn open(reader: &RecordReader) -> anyhow::Result<impl BufRead> {
    Ok(BufReader::new(reader.file.text()?))
}

/// Returns the first two bytes that are no spaces.
fn first_signs(reader: &RecordReader) -> anyhow::Result<Vec<u8>> {
    let bytes = open(reader)?.bytes();
    let signs = bytes.filter(|byte| !byte.as_ref().is_ok_and(u8::is_ascii_whitespace));
    Ok(signs.take(2).collect::<Result<_, _>>()?)
}

impl JsonForm {
    fn find(reader: &RecordReader) -> anyhow::Result<Self> {
        let form = if first_signs(reader)?.starts_with(b"[") {
            Self::Array
        } else {
            let mut lines = open(reader)?.lines();
            let first = lines.find(|line| !line.as_ref().is_ok_and(|line| line.trim().is_empty()));
            let is_whole = |line: String| serde_json::from_str::<IgnoredAny>(&line).is_ok();
            if first.transpose()?.is_some_and(is_whole) {
                return Ok(Self::Lines);
            }
            Self::Objects
        };
        // In a file of lines, the first may be the damaged one.
        let has_lines = reader.format.or(reader.extension) == Some(Format::Jsonl)
            && form.read(reader, &mut |_| Ok(())).is_err();
        Ok(if has_lines { Self::Lines } else { form })
    }

    /// Reads the whole file.
    pub(super) fn survey(reader: &RecordReader, survey: &mut Survey) -> anyhow::Result<Self> {
        let form = Self::find(reader)?;
        form.read(reader, &mut |row| {
            if let Ok((id, fields)) = row.record {
                survey.rows_without_key += u64::from(matches!(id, RowId::Hash(_)));
                for name in fields.keys() {
                    survey.add_name(name);
                }
            }
            Ok(())
        })?;
        if form != Self::Array && reader.format.or(reader.extension) != Some(Format::Jsonl) {
            check_is_no_wrapper(reader)?;
        }
        Ok(form)
    }

    pub(super) fn read(self, reader: &RecordReader, consume: Consumer<'_>) -> anyhow::Result<()> {
        let text = open(reader)?;
        match self {
            Self::Array => {
                let mut json = Deserializer::from_reader(text);
                json.deserialize_seq(ArrayVisitor(reader, consume))?;
                json.end()?;
            }
            Self::Lines => {
                for (number, line) in (1..).zip(text.lines()) {
                    let line = line?;
                    if !line.trim_ascii().is_empty() {
                        consume(row(reader, number, &line))?;
                    }
                }
            }
            Self::Objects => {
                let objects = Deserializer::from_reader(text).into_iter::<Box<RawValue>>();
                for (number, object) in (1..).zip(objects) {
                    consume(row(reader, number, object.context("it is not JSON")?.get()))?;
                }
            }
        }
        Ok(())
    }
}

/// Fails for a file such as `{"rows": [{…}]}`, which has its records in a field.
fn check_is_no_wrapper(reader: &RecordReader) -> anyhow::Result<()> {
    let Ok(Value::Object(only)) = serde_json::from_reader(open(reader)?) else {
        return Ok(());
    };
    let list = only.iter().find(|(_, value)| value[0].is_object());
    if let Some((name, _)) = list.filter(|_| !only.contains_key(reader.key_column())) {
        bail!(
            "it is one object with a list in the field {name:?}. Import a file with only that \
             list, or add --format jsonl to store one record"
        );
    }
    Ok(())
}

fn row(reader: &RecordReader, number: u64, text: &str) -> Row {
    let record = fields(text).and_then(|record| {
        let id = RowId::new(reader.key.as_deref(), &record)?;
        Ok((id, from_file(reader.key_column(), record)))
    });
    Row {
        number,
        bytes: text.len(),
        record,
    }
}

fn fields(text: &str) -> anyhow::Result<Fields> {
    let Value::Object(fields) = serde_json::from_str(text).context("it is not JSON")? else {
        bail!("it is not a JSON object");
    };
    check_exact_json(text.as_bytes())?;
    Ok(fields)
}

/// Passes on the items of an array while it is parsed.
struct ArrayVisitor<'a>(&'a RecordReader, Consumer<'a>);

impl<'de> Visitor<'de> for ArrayVisitor<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array of objects")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let mut number = 0;
        while let Some(item) = items.next_element::<Box<RawValue>>()? {
            number += 1;
            self.1(row(self.0, number, item.get())).map_err(de::Error::custom)?;
        }
        Ok(())
    }
}
