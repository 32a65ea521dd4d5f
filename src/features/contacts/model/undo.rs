//! The ways back from a mistake.

pub mod history;
pub(crate) mod import_id;
pub mod import_mark;
pub mod recovery;
pub mod trash;
