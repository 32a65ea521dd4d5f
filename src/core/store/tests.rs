//! Tests of the whole store. The name of each test says what is true when it passes.

mod changes;
mod commit;
mod copies;
mod crash;
mod damage;
mod erasure;
mod faults;
mod fixture;
mod formats;
mod garbage_collection;
mod history;
pub(crate) mod hooks;
mod incarnations;
mod kernel;
mod large_entities;
mod model;
mod offline;
mod packs;
mod readers;
mod restart;
mod reused_dots;
mod row_formats;
mod search;
mod transitions;
mod usage;
mod wal;
