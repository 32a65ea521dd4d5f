//! How an observed-remove map is laid out in an entity: the keys of its fields, and their cells.

use std::ops::Range;

use super::{
    part::{Content, Part},
    path::{self, Path},
};
use crate::raw::{Cell, Dot, FieldKey, FieldName, Origin, SINGLE_VALUE_PREFIX, Value};

/// The length of an [`Origin`] as text.
const ORIGIN_CHARS: usize = 12;

/// The start of each key that has a [`Path`].
pub(super) const PATH_PREFIX: &str = "/";

/// The start of the keys of the creations of the map, whose path is empty.
pub(super) const MAP_CREATION_PREFIX: &str = "/{";

/// The length of [`dot_text`].
const DOT_CHARS: usize = ORIGIN_CHARS + 16;

impl From<Content> for Value {
    fn from(content: Content) -> Self {
        Self::Part(Part(content))
    }
}

pub(crate) const fn content(cell: &Cell) -> Option<&Content> {
    if let Value::Part(Part(content)) = &cell.value {
        Some(content)
    } else {
        None
    }
}

pub(super) fn register_key() -> FieldKey {
    FieldKey::Register("value".into())
}

pub(super) fn value_key(name: &str) -> FieldKey {
    FieldKey::Attribute(FieldName::const_new("=") + name)
}

/// Returns true for a result of [`value_key`].
pub(super) fn is_value_key(key: &FieldKey) -> bool {
    key.attribute().is_some_and(|key| key.starts_with('='))
}

/// Returns the key for a value that must be cancellable without the earlier values of its replica.
fn single_value_key(name: &str, dot: Dot) -> FieldKey {
    FieldKey::Attribute(format!("{SINGLE_VALUE_PREFIX}{name}{}", dot_text(dot)).into())
}

/// Returns true for a value under a key with the [`SINGLE_VALUE_PREFIX`].
pub(crate) fn is_single_value(key: &FieldKey, cell: &Cell) -> bool {
    cell.bytes().is_some()
        && key
            .attribute()
            .is_some_and(|key| key.starts_with(SINGLE_VALUE_PREFIX))
}

/// Returns the keys for a value at `path`, of which a write takes the first that is free.
pub(super) fn value_keys(path: &Path<'_>, dot: Dot) -> impl Iterator<Item = FieldKey> {
    (0_usize..).map(move |index| match (path.is_field(), index) {
        (true, 0) => value_key(path.field),
        (true, _) => single_value_key(path.field, dot),
        (false, _) => FieldKey::Attribute(format!("{PATH_PREFIX}{path}={index}").into()),
    })
}

/// Like [`value_keys`], for the creation of the object at `path`, or of the map. Each replica has
/// its own keys, so that the causal context of a cell does not grow with the number of writers.
pub(super) fn creation_keys(path: Option<&Path<'_>>, dot: Dot) -> impl Iterator<Item = FieldKey> {
    let path = path.map_or_default(Path::to_string);
    let origin = Origin::from(dot.replica);
    (0_usize..).map(move |index| {
        FieldKey::Attribute(format!("{PATH_PREFIX}{path}{{{origin}{index}").into())
    })
}

pub(super) fn mask_key(path: &Path<'_>) -> FieldKey {
    FieldKey::Attribute(format!("{PATH_PREFIX}{path}-").into())
}

pub(crate) fn is_map_creation(key: &FieldKey) -> bool {
    key.attribute()
        .is_some_and(|key| key.starts_with(MAP_CREATION_PREFIX))
}

/// Returns true for the key of a nested value, of the creation of an object, or of a mask.
pub(crate) fn is_nested(key: &FieldKey) -> bool {
    key.attribute()
        .is_some_and(|key| key.starts_with(PATH_PREFIX))
        && !is_map_creation(key)
}

/// Returns the field and the encoded members of the path in a key.
pub(super) fn split_key(key: &FieldKey) -> (&str, &str) {
    match key
        .attribute()
        .and_then(|key| key.strip_prefix(PATH_PREFIX))
    {
        Some(text) => path::parse(text).unwrap_or_default(),
        None => (field_name(key), ""),
    }
}

/// Returns the path in the key of a value, a slot or a mask; `None` for any other key.
pub(super) fn value_path(key: &FieldKey) -> Option<Path<'_>> {
    let text = key.attribute()?;
    let is_value = match text.strip_prefix(PATH_PREFIX) {
        Some(nested) => !path::skip(nested).starts_with('{'),
        None => text.starts_with(['=', '~', '+']),
    };
    let (field, members) = split_key(key);
    is_value.then(|| Path::new(field, members))
}

pub(crate) fn slot_key(name: &str, owner: Origin) -> FieldKey {
    FieldKey::Attribute(format!("+{name}{owner}").into())
}

/// The keys that have the same beginning, and then a fixed number of hexadecimal digits. The keys
/// of other names can lie between them: `+page12…` is among `+page1…`.
pub(super) struct KeyRange {
    pub(super) first: FieldKey,
    pub(super) last: FieldKey,
}

impl KeyRange {
    /// Returns the keys of the slots of the field `name`.
    pub(super) fn slots(name: &str) -> Self {
        Self::new("+", name, ORIGIN_CHARS)
    }

    /// Returns the results of [`single_value_key`] for the field `name`.
    pub(super) fn single_values(name: &str) -> Self {
        Self::new(SINGLE_VALUE_PREFIX, name, DOT_CHARS)
    }

    fn new(kind: &str, name: &str, digits: usize) -> Self {
        let [first, last] = ["0", "f"]
            .map(|digit| FieldKey::Attribute([kind, name, &digit.repeat(digits)].concat().into()));
        Self { first, last }
    }

    pub(super) fn contains(&self, key: &FieldKey) -> bool {
        key_length(key) == key_length(&self.first) && (&self.first..=&self.last).contains(&key)
    }
}

/// Returns the length of the name of an attribute; 0 for other keys.
pub(super) fn key_length(key: &FieldKey) -> usize {
    key.attribute().map_or(0, str::len)
}

/// Returns the name in the key of a value or a slot.
pub(super) fn field_name(key: &FieldKey) -> &str {
    let key = key.attribute().unwrap_or_default();
    let suffix = match key.as_bytes().first() {
        Some(b'+') => ORIGIN_CHARS,
        Some(b'~') => DOT_CHARS,
        Some(_) | None => 0,
    };
    key.get(1..key.len().saturating_sub(suffix))
        .unwrap_or_default()
}

pub(super) fn lifetimes_key() -> FieldKey {
    FieldKey::Attribute("lifetimes".into())
}

/// Returns the key of the tombstone by which a client's next edit knows that it has cleared the
/// map.
pub(super) fn cleared_key() -> FieldKey {
    FieldKey::Attribute("cleared".into())
}

/// Some edits of one client. The name of each edit marker is `client` and then a number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlierEdits {
    /// The beginning of the names. It has no space.
    pub client: String,
    /// The numbers, as texts of one length.
    pub numbers: Range<String>,
    /// The fields that a node has written with these edits, such as the name of their editor. The
    /// client must not cancel those without the rest of the map.
    pub exempt_fields: Vec<String>,
}

/// The key of a cancellation also names the `earlier` edits that it cancels, if any. A nested one has
/// paths in the place of fields.
pub(super) fn cancellation_key(
    dot: Dot,
    earlier: Option<&EarlierEdits>,
    is_nested: bool,
) -> FieldKey {
    let edits = earlier.map_or_default(|edits| {
        let Range { start, end } = &edits.numbers;
        let exempt = edits
            .exempt_fields
            .iter()
            .map(|name| Path::from(&**name).to_string());
        format!(
            " {} {start} {end} {} ",
            edits.client,
            exempt.collect::<String>()
        )
    });
    let end = if is_nested { PATH_PREFIX } else { "" };
    FieldKey::Attribute(format!("-{}{edits}{end}", dot_text(dot)).into())
}

/// Reads the edits in a result of [`cancellation_key`].
pub(super) fn cancelled_edits(key: &FieldKey) -> Option<EarlierEdits> {
    let (text, _) = key.attribute()?.rsplit_once(' ')?;
    let mut words = text.splitn(5, ' ').skip(1);
    Some(EarlierEdits {
        client: words.next()?.to_owned(),
        numbers: words.next()?.to_owned()..words.next()?.to_owned(),
        exempt_fields: path::names(words.next()?).map(str::to_owned).collect(),
    })
}

pub(super) fn is_nested_cancellation(key: &FieldKey) -> bool {
    key.attribute()
        .is_some_and(|key| key.ends_with(PATH_PREFIX))
}

fn dot_text(dot: Dot) -> String {
    format!("{}{:016x}", Origin::from(dot.replica), dot.seq.get())
}
