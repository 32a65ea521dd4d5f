//! `grapevine contacts import`: imports a vCard or CSV file in one request, and reports on each
//! card.

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, Read},
    path::PathBuf,
};

use anyhow::bail;
use clap::{Args, ValueEnum};
use grapevine_client::{
    CardReport, CardStatus, Client, ClientError, ContactsFile, ImportColumn, ImportCounts,
    ImportFile, ImportReport,
};
use grapevine_table::delimiter_name;

use crate::{
    contacts::text::described,
    table_file::{TableArgs, TableFile, extension},
    terminal::{
        Column, Output, counted,
        input::{Input, file_name},
        or_dash, printable, progress, table,
    },
};

/// Maximum number of rejected cards that are printed.
const MAX_NAMED: usize = 1_000;
/// Maximum number of cards of each other result that a dry run prints.
const MAX_PREVIEWED: usize = 100;
/// Maximum size of a file that comes through a pipe.
const MAX_STREAM_BYTES: u64 = 1_024 * 1_024 * 1_024;
const MAP_HINT: &str =
    "See all columns with --dry-run, and choose their fields with --map '#1=name;#2=phone'";

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// File to import; `-` is standard input
    file: PathBuf,
    /// File format [default: from the file extension, else vcard]
    #[arg(long)]
    format: Option<Format>,
    /// Mapping of CSV columns to fields: `Column=field;Column=field` (see
    /// docs/interfaces/import.md)
    #[arg(long)]
    map: Option<String>,
    #[command(flatten)]
    table: TableArgs,
    /// Group for the new contacts; "" for none [default: a new group for this import]
    #[arg(long)]
    group: Option<String>,
    /// Show the charset, the columns and the result of each card, but write nothing
    #[arg(long)]
    dry_run: bool,
    /// Restore the state of the file: take back later edits and deletions of its contacts
    #[arg(long)]
    restore: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// vCard 2.1, 3.0 or 4.0
    Vcard,
    /// A table with a header row
    Csv,
}

fn check_size(stream: &mut dyn Read) -> anyhow::Result<()> {
    if io::copy(&mut stream.take(MAX_STREAM_BYTES + 1), &mut io::sink())? > MAX_STREAM_BYTES {
        bail!("it has more than {MAX_STREAM_BYTES} bytes; import it in parts");
    }
    Ok(())
}

impl Import {
    /// Returns the request, and the file that it reads.
    async fn open(&self) -> anyhow::Result<(ContactsFile, TableFile)> {
        let input = Input::new(&self.file, check_size).await?;
        let table = self.table.open(&self.file, input).await?;
        let is_table = match &*extension(&self.file) {
            "csv" | "tsv" | "tab" => true,
            // Excel saves tables under this extension too. The zero bytes are those of UTF-16.
            "txt" => {
                let mut start = table.input.open()?.fill_buf()?.to_ascii_uppercase();
                start.retain(|byte| *byte != 0);
                !start.array_windows().any(|word| word == b"BEGIN:VCARD")
            }
            _ => false,
        };
        let is_table = self.format.map_or(is_table, |format| format == Format::Csv);
        let mut content_type = if is_table || table.delimiter.is_some() {
            "text/csv".to_owned()
        } else {
            "text/vcard".to_owned()
        };
        if let Some(charset) = table.charset {
            content_type = format!("{content_type}; charset={}", charset.name());
        }
        let name = file_name(&self.file).unwrap_or(&table.input.name);
        let mut file = ContactsFile::at(table.input.path(), content_type).with_name(name);
        if let Some(delimiter) = table.delimiter {
            file = file.with_delimiter(delimiter);
        }
        if let Some(map) = &self.map {
            file = file.with_map(map);
        }
        if let Some(group) = &self.group {
            file = file.with_group(group);
        }
        Ok((file.dry_run(self.dry_run).restore(self.restore), table))
    }

    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let (file, table) = self.open().await?;
        if let Some(sheet) = &table.sheet {
            eprintln!("grapevine: reading the sheet {:?}", printable(sheet));
        }
        let bar = progress::counting(if self.dry_run {
            "checking"
        } else {
            "importing"
        });
        let is_json = output.is_json();
        let mut listed_rejections = 0;
        let mut edited = 0;
        let mut previewed = BTreeMap::new();
        let mut report = ImportReport::default();
        let imported = client
            .contacts()
            .import_file(file, |card| {
                bar.inc(1);
                let is_rejected = card.status == CardStatus::Rejected || !card.rejected.is_empty();
                let is_listed_rejection = is_rejected && listed_rejections < MAX_NAMED;
                listed_rejections += usize::from(is_listed_rejection);
                edited += usize::from(card.edited_since);
                let count = previewed
                    .entry((card.status as u8, card.edited_since))
                    .or_insert(0);
                *count += 1;
                // A dry run shows some examples of each result. A real import lists the updated
                // contacts, because `undo-import` does not revert them.
                let is_listed = if self.dry_run {
                    *count <= MAX_PREVIEWED
                } else {
                    card.status == CardStatus::Updated
                };
                if is_json || is_listed_rejection || is_listed {
                    report.cards.push(card);
                } else {
                    report.cards_left_out += 1;
                }
            })
            .await;
        bar.finish_and_clear();
        // An import can fail after the node has stored some of the cards.
        if imported.is_err() && !self.dry_run && !previewed.is_empty() {
            eprintln!("grapevine: to undo the imported part, see `grapevine contacts imports`");
        }
        // The node does not know the flag. Only a problem with the header of CSV has a column.
        let problem = imported.as_ref().err().and_then(ClientError::problem);
        if let Some(problem) = problem.filter(|problem| problem.body.get("column").is_some()) {
            bail!("{}. {MAP_HINT}", problem.detail);
        }
        report.counts = imported?;
        output.emit(&report, |report| {
            let summary = summary(&report.counts);
            if self.dry_run {
                format!(
                    "{}\n\nDry run, nothing was written: {summary}",
                    preview(report)
                )
            } else {
                updated_contacts(report) + &summary
            }
        })?;
        output.flush()?;
        if !is_json {
            print_hints(&report.counts, edited, self.dry_run);
        }
        print_rejected(&report);
        let cards = report.counts.rejected;
        let values = report.counts.rejected_values;
        let rejected_cards = counted(cards, "card", "cards");
        let rejected_values = counted(values, "value", "values");
        match (cards, values) {
            (0, 0) => Ok(()),
            _ if self.dry_run => {
                bail!("the import would reject {rejected_cards} and {rejected_values}")
            }
            (0, _) => bail!("rejected {rejected_values}; everything else was imported"),
            (_, 0) => bail!("rejected {rejected_cards}"),
            (..) => bail!("rejected {rejected_cards}, and {rejected_values} of other cards"),
        }
    }
}

/// Lists the contacts that the import updated, because `undo-import` does not revert them.
fn updated_contacts(report: &ImportReport) -> String {
    let is_updated = |card: &&CardReport| card.status == CardStatus::Updated;
    let cards: Vec<&CardReport> = report.cards.iter().filter(is_updated).collect();
    if cards.is_empty() {
        return String::new();
    }
    let columns: &[Column<&CardReport>] = &[
        ("ID", |card| or_dash(card.id.as_ref())),
        ("NAME", |card| or_dash(card.name.as_ref())),
    ];
    let table = table(&cards, columns);
    format!("Updated contacts (`grapevine contacts undo ID` reverts one):\n{table}\n\n")
}

fn summary(counts: &ImportCounts) -> String {
    let others = [
        (counts.groups, "group", "groups"),
        (counts.rejected_values, "value rejected", "values rejected"),
        (
            counts.stray_lines,
            "line outside of any card",
            "lines outside of any card",
        ),
    ];
    let others = others.into_iter().filter(|(count, ..)| *count > 0);
    let others: Vec<String> = others
        .map(|(count, one, many)| format!(", {}", counted(count, one, many)))
        .collect();
    let others = others.concat();
    format!(
        "{} created, {} updated, {} unchanged, {} rejected{others}",
        counts.created, counts.updated, counts.unchanged, counts.rejected
    )
}

/// `edited` is the number of unchanged cards whose contacts were edited or deleted since.
fn print_hints(counts: &ImportCounts, edited: usize, is_dry_run: bool) {
    let file = &counts.file;
    let is_usual =
        file.charset == "UTF-8" && file.delimiter.as_ref().is_none_or(|text| text == ",");
    if !is_usual && !is_dry_run {
        eprintln!("grapevine: read as {}", form(file));
    }
    for (position, column) in (1..).zip(&counts.file.columns) {
        if column.guessed
            && let Some(field) = &column.field
        {
            let guess = format!("#{position} {:?} is {field}", column.header);
            eprintln!(
                "grapevine: guessed that column {}; if it is wrong, use --map",
                printable(&guess)
            );
        }
    }
    if edited > 0 {
        let contacts = counted(edited, "contact was", "contacts were");
        eprintln!(
            "grapevine: {contacts} edited or deleted since the export or an earlier import; \
             --restore takes that back"
        );
    }
    if let Some(group) = &counts.group {
        let group = printable(group);
        eprintln!("grapevine: the new contacts are in the group \"{group}\"");
    }
    if let Some(id) = &counts.import_id {
        let id = printable(id);
        eprintln!("grapevine: to delete the new contacts: grapevine contacts undo-import {id}");
    }
}

fn print_rejected(report: &ImportReport) {
    if !report.counts.ignored_columns.is_empty() {
        let columns = report.counts.ignored_columns.join(", ");
        eprintln!(
            "grapevine: ignored columns: {}; to import one, use --map",
            printable(&columns)
        );
    }
    let is_rejected = |card: &&CardReport| card.problem.is_some() || !card.rejected.is_empty();
    for card in report.cards.iter().filter(is_rejected).take(MAX_NAMED) {
        let name = card.name.as_deref().map_or_default(printable);
        if let Some(why) = &card.problem {
            eprintln!("grapevine: card {}: {}", card.index, printable(why));
        }
        for value in &card.rejected {
            let property = printable(&value.property);
            let why = printable(&value.problem);
            eprintln!("grapevine: card {} ({name}): {property}: {why}", card.index);
        }
    }
}

/// Describes the charset and the delimiter.
fn form(file: &ImportFile) -> String {
    let delimiter = file.delimiter.iter().flat_map(|text| text.chars());
    let delimiter = delimiter.map(|sign| format!(", with the delimiter {}", delimiter_name(sign)));
    printable(&(file.charset.clone() + &delimiter.collect::<String>()))
}

/// The number of people that are shown with all their fields.
const FIRST_PEOPLE: usize = 3;

const CARD_COLUMNS: &[Column<CardReport>] = &[
    ("CARD", |card| card.index.to_string()),
    ("NAME", |card| or_dash(card.name.as_ref())),
    ("RESULT", |card| result(card).to_owned()),
];

/// Describes how the file was read, and what its import would do.
fn preview(report: &ImportReport) -> String {
    let file = &report.counts.file;
    let mut parts = vec![format!("Charset: {}", form(file))];
    if !file.columns.is_empty() {
        let columns: &[Column<(usize, &ImportColumn)>] = &[
            ("COLUMN", |(position, _)| format!("#{position}")),
            ("HEADER", |(_, column)| column.header.clone()),
            ("FIELD", |(_, column)| {
                column.field.as_deref().unwrap_or("ignore").to_owned()
            }),
            ("EXAMPLE", |(_, column)| or_dash(column.example.as_ref())),
        ];
        let rows: Vec<_> = (1..).zip(&file.columns).collect();
        let hint = "To change a field, use for example --map '#1=name;#2=phone:work'.";
        parts.push(format!("{}\n{hint}", table(&rows, columns)));
    }
    let people = report
        .cards
        .iter()
        .filter_map(|card| card.contact.as_deref());
    parts.extend(people.take(FIRST_PEOPLE).map(described));
    if !report.cards.is_empty() {
        parts.push(table(&report.cards, CARD_COLUMNS));
    }
    if report.cards_left_out > 0 {
        parts.push(format!(
            "and {} more; --json lists all",
            report.cards_left_out
        ));
    }
    parts.join("\n\n")
}

const fn result(card: &CardReport) -> &'static str {
    match card.status {
        CardStatus::Created => "new",
        CardStatus::Updated => "changed",
        CardStatus::Unchanged if card.edited_since => "unchanged (edited or deleted since)",
        CardStatus::Unchanged => "unchanged",
        CardStatus::Group => "group",
        CardStatus::Rejected => "rejected",
    }
}
