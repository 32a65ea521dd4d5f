//! The *export mark*: the property by which an exported card says what it had when it was written.
//!
//! Its hashes tell which values somebody has edited in the file. Its version tells a node whether
//! the other values are news, as they are in the export of another cluster. No clock takes part.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use grapevine_crdt::raw::{Entity, VersionVector};
use grapevine_util::codec;
use serde::{Deserialize, Serialize};

use super::{export::export_draft, text::push_line, version::CardVersion};
use crate::{
    contact::read_draft,
    fields::{attributes::encode_value, raw_property::RawProperty},
    identity::facts::{Facts, FieldId},
};

pub(crate) const MARK_PROPERTY: &str = "X-GRAPEVINE-EXPORTED";
const FORMAT: u8 = 1;
/// Longer texts are not marks. The limit bounds the work for one card.
const MAX_MARK_CHARS: usize = 64 * 1_024;

/// A contact as it was exported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExportMark {
    /// The writes that the contact had.
    pub(crate) version: VersionVector,
    /// Its id, its values and its kept lines.
    pub(crate) facts: Facts,
}

impl ExportMark {
    /// Reads the result of [`Self::to_text`]; `None` for any other text.
    pub(crate) fn from_text(text: &str) -> Option<Self> {
        let text = Some(text.trim()).filter(|text| text.len() <= MAX_MARK_CHARS)?;
        codec::decode_versioned(FORMAT, &BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok()
    }

    /// Copies of one export have the same text.
    pub(crate) fn to_text(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(encode_value(FORMAT, self))
    }

    pub(crate) fn line(&self) -> String {
        format!("{MARK_PROPERTY}:{}", self.to_text())
    }
}

/// Returns the writes to the attributes of `entity`, also those that later ones have replaced.
pub(crate) fn version_of(entity: &Entity) -> VersionVector {
    let mut version = VersionVector::default();
    // A removal can name every replica that has ever written to the partition.
    let cells = entity.digested();
    for (_, cell) in cells.filter(|(key, _)| key.attribute().is_some()) {
        for dot in cell.seen.iter().chain([cell.dot]) {
            version.advance(dot.replica, dot.seq);
        }
    }
    version
}

/// Returns the contact `id` as a card of `version` for a file; `None` if `entity` is hidden.
#[must_use]
pub fn marked_card(id: &str, entity: &Entity, version: CardVersion) -> Option<String> {
    const END: &str = "END:VCARD\r\n";
    let contact = read_draft(entity)?;
    let lines = RawProperty::read_all(entity);
    let mut facts = Facts::from_card(&contact, lines.iter().map(|(_, raw)| raw));
    facts.insert(FieldId::ID, 0, id);
    let mark = ExportMark {
        version: version_of(entity),
        facts,
    };
    let mut text = export_draft(id, entity, &contact, version);
    text.truncate(text.len() - END.len());
    push_line(&mut text, &mark.line());
    Some(text + END)
}
