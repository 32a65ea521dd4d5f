//! Lists of cells as fields of a message or a section, for `#[serde(with)]`. To serde, each list
//! is one string of bytes.

use grapevine_util::codec::CodecError;
use serde::{Deserialize as _, Deserializer, Serializer, de, ser};
use serde_bytes::ByteBuf;

use super::{Decoder, Encoder};

/// The greatest plain size of one list: more than a frame or a section could hold without sharing.
const MAX_PLAIN_BYTES: usize = 128 * 1024 * 1024;

fn write<'a, S: Serializer>(
    serializer: S,
    encode: impl FnOnce(&mut Encoder<'_, 'a>) -> Result<(), CodecError>,
) -> Result<S::Ok, S::Error> {
    let mut bytes = Vec::with_capacity(256);
    encode(&mut Encoder::new(&mut bytes)).map_err(ser::Error::custom)?;
    serializer.serialize_bytes(&bytes)
}

fn read<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    decode: impl FnOnce(&mut Decoder<'_>) -> Result<T, CodecError>,
) -> Result<T, D::Error> {
    let bytes = ByteBuf::deserialize(deserializer)?;
    let mut decoder = Decoder::new(&bytes).limited_to(MAX_PLAIN_BYTES);
    let value = decode(&mut decoder).map_err(de::Error::custom)?;
    decoder.finish().map_err(de::Error::custom)?;
    Ok(value)
}

/// The entities of a page.
pub mod entities {
    use serde::{Deserializer, Serializer};

    use crate::EntityCells;

    /// Encodes them.
    pub fn serialize<S: Serializer>(list: &[EntityCells], out: S) -> Result<S::Ok, S::Error> {
        super::write(out, |encoder| encoder.entities(list))
    }

    /// Decodes them.
    pub fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<EntityCells>, D::Error> {
        #[expect(clippy::redundant_closure_for_method_calls, reason = "lifetimes")]
        super::read(input, |decoder| decoder.entities())
    }
}

/// The records of a push.
pub mod records {
    use std::borrow::Borrow;

    use grapevine_crdt::raw::{Dot, Seq};
    use serde::{Deserializer, Serializer};

    use crate::CommitRecord;

    /// Encodes them.
    pub fn serialize<S: Serializer>(
        list: &[impl Borrow<CommitRecord>],
        out: S,
    ) -> Result<S::Ok, S::Error> {
        super::write(out, |encoder| {
            encoder.length(list.len());
            for record in list.iter().map(Borrow::borrow) {
                encoder.plain(&record.partition)?;
                encoder.dot(Dot::new(record.replica, record.after));
                encoder.number(record.upto.get());
                encoder.context(&record.needs);
                encoder.entities(&record.entities)?;
            }
            Ok(())
        })
    }

    /// Decodes them.
    pub fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<CommitRecord>, D::Error> {
        super::read(input, |decoder| {
            decoder.list(|decoder| {
                let partition = decoder.plain()?;
                let after = decoder.dot()?;
                Ok(CommitRecord {
                    partition,
                    replica: after.replica,
                    after: after.seq,
                    upto: Seq::new(decoder.number()?),
                    needs: decoder.context()?,
                    entities: decoder.entities()?,
                })
            })
        })
    }
}
