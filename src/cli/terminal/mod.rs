//! Shared code of the commands: output, files, progress, and exit codes.

pub(crate) mod failure;
pub(crate) mod following;
pub(crate) mod input;
mod list_limit;
mod new_file;
mod output;
pub(crate) mod partial;
pub(crate) mod progress;
pub(crate) mod prompt;
mod stop;

pub(crate) use failure::Exit;
pub(crate) use list_limit::ListLimit;
pub(crate) use new_file::NewFile;
#[cfg(feature = "contacts")]
pub(crate) use output::render_table;
pub(crate) use output::{
    Column, Output, Summary, announce, counted, escape_lines, or_dash, output_error, printable,
    table, unquoted, yes_no,
};
pub(crate) use prompt::{Confirmation, prompt};
pub(crate) use stop::Stop;
