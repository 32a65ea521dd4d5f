//! What commands share: output, files, progress, and exit codes.

pub(crate) mod failure;
pub(crate) mod following;
pub(crate) mod list_limit;
pub(crate) mod new_file;
pub(crate) mod output;
pub(crate) mod partial;
pub(crate) mod progress;
pub(crate) mod prompt;
pub(crate) mod stop;
