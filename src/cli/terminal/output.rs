//! Standard output: tables and lines for people, JSON for programs, raw bytes for files.
//!
//! If the reader closes the pipe (`| head`), the command ends silently.

use std::{
    borrow::Cow,
    fmt::Display,
    io::{self, BufWriter, IsTerminal as _, Write},
};

use clap::Args;
use comfy_table::{Table, presets};
use grapevine_config::logging::escaped;
use serde::Serialize;
use serde_json::{Value, json};

use super::destination::Destination;

/// The reader of standard output has closed the pipe.
#[derive(Debug, thiserror::Error)]
#[error("the reader of standard output has closed the pipe")]
pub(crate) struct ReaderGone;

/// How a command tells what it did.
#[derive(Debug, Args)]
pub(crate) struct Summary {
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

impl Summary {
    /// Returns true if the result is printed as JSON.
    pub(crate) const fn is_json(&self) -> bool {
        self.json
    }

    /// Prints the members of the JSON object `result`, one on a line, or the whole object as JSON.
    pub(crate) fn print(&self, result: &Value) -> anyhow::Result<()> {
        Self::print_to(Output::new(self.json), result)
    }

    /// Like [`Self::print`], for a command that has written its data to `destination`.
    pub(crate) fn print_beside(
        &self,
        destination: &Destination,
        result: &Value,
    ) -> anyhow::Result<()> {
        Self::print_to(Output::beside(destination, self.json), result)
    }

    fn print_to(mut output: Output, result: &Value) -> anyhow::Result<()> {
        output.emit(result, |result| {
            let members = result.as_object().into_iter().flatten();
            let lines = members.map(|(name, value)| format!("{name}: {}", unquoted(value)));
            lines.collect::<Vec<_>>().join("\n")
        })?;
        output.flush()
    }
}

/// The escape sequence that clears a terminal and moves the cursor to the top left.
const CLEAR: &str = "\u{1b}[2J\u{1b}[H";

/// The stream for the results of a command.
pub(crate) struct Output {
    out: BufWriter<Box<dyn Write + Send + Sync>>,
    json: bool,
}

impl Output {
    pub(crate) fn new(json: bool) -> Self {
        Self {
            out: BufWriter::new(Box::new(io::stdout())),
            json,
        }
    }

    /// Like [`Self::new`], but uses standard error if `destination` occupies standard output.
    pub(crate) fn beside(destination: &Destination, json: bool) -> Self {
        let mut output = Self::new(json);
        if destination.is_stdout() {
            output.out = BufWriter::new(Box::new(io::stderr()));
        }
        output
    }

    /// Returns true if the output is JSON.
    pub(crate) const fn is_json(&self) -> bool {
        self.json
    }

    /// Writes `value` as a line of JSON, or as the text that `text` makes of it.
    pub(crate) fn emit<T: Serialize>(
        &mut self,
        value: &T,
        text: impl FnOnce(&T) -> String,
    ) -> anyhow::Result<()> {
        if self.json {
            self.json_line(value)
        } else {
            self.line(&text(value))
        }
    }

    /// Like [`Self::emit`], for a text that does not come from `value`.
    pub(crate) fn emit_text(&mut self, value: &Value, text: &str) -> anyhow::Result<()> {
        self.emit(value, |_| text.to_owned())
    }

    pub(crate) fn json_line(&mut self, value: &impl Serialize) -> anyhow::Result<()> {
        let line = serde_json::to_string(value)?;
        self.line(&line)
    }

    /// Says in JSON that something was deleted. People get no text.
    pub(crate) fn deleted(&mut self, kind: &str, name: &str) -> anyhow::Result<()> {
        if self.json {
            self.json_line(&json!({ kind: name, "deleted": true }))?;
        }
        Ok(())
    }

    /// Writes one or more lines. Control characters are escaped, so that no text can control the
    /// terminal.
    pub(crate) fn line(&mut self, line: &str) -> anyhow::Result<()> {
        self.bytes(escape_lines(line).as_bytes())?;
        self.bytes(b"\n")
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.out.write_all(bytes).map_err(output_error)
    }

    /// Sends the buffered output to the reader.
    pub(crate) fn flush(&mut self) -> anyhow::Result<()> {
        self.out.flush().map_err(output_error)
    }

    /// Clears the screen if standard output is a terminal.
    pub(crate) fn redraw(&mut self) -> anyhow::Result<()> {
        if io::stdout().is_terminal() {
            self.bytes(CLEAR.as_bytes())?;
        }
        Ok(())
    }
}

/// Converts an error of standard output. A closed pipe becomes [`ReaderGone`].
fn output_error(error: io::Error) -> anyhow::Error {
    if error.kind() == io::ErrorKind::BrokenPipe {
        ReaderGone.into()
    } else {
        anyhow::Error::new(error).context("cannot write to standard output")
    }
}

/// The heading of a column, and the text of its cell for one item.
pub(crate) type Column<T> = (&'static str, fn(&T) -> String);

/// Returns a table with one row for each item. All cells are made [`printable`].
pub(crate) fn table<'a, T: 'a>(
    items: impl IntoIterator<Item = &'a T>,
    columns: &[Column<T>],
) -> String {
    let rows = items.into_iter().map(|item| row(item, columns));
    table_of_rows(rows.collect(), columns)
}

/// Returns the [`printable`] cells of one item.
pub(super) fn row<T>(item: &T, columns: &[Column<T>]) -> Vec<String> {
    let cells = columns.iter().map(|(_, cell)| printable(&cell(item)));
    cells.collect()
}

/// Like [`table`], for the results of [`row`].
pub(super) fn table_of_rows<T>(rows: Vec<Vec<String>>, columns: &[Column<T>]) -> String {
    let header = columns.iter().map(|(heading, _)| *heading);
    render_table(Table::new().set_header(header).add_rows(rows))
}

/// Returns a table without borders and trailing spaces, so that tools such as `grep` and `cut` can
/// read it.
pub(crate) fn render_table(table: &mut Table) -> String {
    let lines = table.load_style(presets::NOTHING).lines();
    let lines: Vec<String> = lines.map(|line| line.trim_end().to_owned()).collect();
    lines.join("\n")
}

/// Prints a line at once. Ignores a closed pipe, because a node must keep running.
pub(crate) fn announce(line: &str) {
    let mut out = io::stdout().lock();
    let _reader_gone = writeln!(out, "{line}").and_then(|()| out.flush());
}

/// Returns a number with its noun: `1 group`, `2 groups`.
pub(crate) fn counted<N: Copy + Display + PartialEq + From<u8>>(
    count: N,
    one: &str,
    many: &str,
) -> String {
    let noun = if count == N::from(1) { one } else { many };
    format!("{count} {noun}")
}

/// Escapes all control characters in `text`, because text from other people must not control the
/// terminal.
pub(crate) fn printable(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Escapes the control characters in `lines`, except line breaks. It uses JSON escapes, so JSON
/// keeps its value.
pub(crate) fn escape_lines(lines: &str) -> Cow<'_, str> {
    escaped(lines, |character| {
        character.is_control() && character != '\n'
    })
}

pub(crate) fn yes_no(yes: bool) -> String {
    if yes { "yes" } else { "no" }.to_owned()
}

pub(crate) fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Returns a string without its quotes, and any other value as JSON.
pub(crate) fn unquoted(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::{escape_lines, printable};

    #[test]
    fn escaped_json_has_no_control_characters_and_the_same_value() {
        let value = serde_json::json!({ "name": "a\u{9b}2J\u{7f}\u{1b}[2J\n" });
        let line = value.to_string();
        assert!(line.contains('\u{9b}'));
        let line = escape_lines(&line);
        assert!(!line.contains(char::is_control), "{line}");
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(&line).ok(),
            Some(value)
        );
        assert_eq!(escape_lines("a\nb"), "a\nb");
    }

    #[test]
    fn control_characters_in_text_are_escaped() {
        assert_eq!(printable("Nguyễn\u{1b}[2J\n"), "Nguyễn\\u{1b}[2J\\n");
    }
}
