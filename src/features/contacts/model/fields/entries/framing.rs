//! The bytes of an entry's cell: [`FORMAT`], the length of the value in two bytes, the value, and
//! its provenance. A cell in a view has only the value.

use grapevine_util::codec;
use serde::Serialize;

const FORMAT: u8 = 2;

/// Splits the bytes of a cell into value and provenance.
pub(super) fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk()?;
    rest.split_at_checked(u16::from_be_bytes(*length).into())
}

/// Returns the value in the cell of an entry.
pub(crate) fn without_provenance(bytes: &[u8]) -> &[u8] {
    split(bytes).map_or(bytes, |(value, _)| value)
}

pub(super) fn join(value: &[u8], provenance: &impl Serialize) -> Option<Vec<u8>> {
    let length = u16::try_from(value.len()).ok()?.to_be_bytes();
    let mut bytes = [&[FORMAT][..], &length, value].concat();
    codec::encode_into(provenance, &mut bytes).ok()?;
    Some(bytes)
}
