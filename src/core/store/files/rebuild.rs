//! Rebuilds `data.redb`: copies the rows that pass their checks into a new file, which then
//! replaces the old one. This removes all damage.
//!
//! Only the entities, their history and the state are copied. All indexes are computed again. The
//! old log names the writes of each entity, so it tells which entities are lost. The state lists
//! them as *damaged*, until a peer sends them again.
//!
//! Invariants: the new file has the mark of the old one, so the write-ahead log fits both. The old
//! file does not change. While the file `data.rebuild` exists, each start tries the rebuild again.

mod copy;
mod reader;
mod source;

pub(crate) use copy::{Losses, Rebuild};
pub(crate) use source::find_damage;
