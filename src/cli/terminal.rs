//! Shared code of the commands: output, files, progress, and exit codes.

mod destination;
mod download;
pub(crate) mod failure;
pub(crate) mod following;
pub(crate) mod input;
mod list_limit;
mod output;
pub(crate) mod progress;
pub(crate) mod prompt;
mod stop;

pub(crate) use destination::Destination;
pub(crate) use download::{Sink, download};
pub(crate) use failure::Exit;
pub(crate) use list_limit::ListLimit;
#[cfg(feature = "contacts")]
pub(crate) use output::render_table;
pub(crate) use output::{
    Column, Output, ReaderGone, Summary, announce, counted, escape_lines, or_dash, printable,
    table, unquoted, yes_no,
};
pub(crate) use prompt::{Confirmation, prompt};
pub(crate) use stop::Stop;
