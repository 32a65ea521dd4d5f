//! The text of `grapevine contacts import --dry-run`.

use grapevine_client::{CardReport, CardStatus, ImportColumn, ImportReport};

use super::text::described;
use crate::terminal::{Column, or_dash, printable, table};

/// The number of people that are shown with all their fields.
const FIRST_PEOPLE: usize = 3;

const CARD_COLUMNS: &[Column<CardReport>] = &[
    ("CARD", |card| card.index.to_string()),
    ("NAME", |card| or_dash(card.name.as_ref())),
    ("RESULT", |card| result(card).to_owned()),
];

/// Describes how the file was read, and what its import would do.
pub(super) fn preview(report: &ImportReport) -> String {
    let file = &report.counts.file;
    let note = if file.charset_guessed {
        " (guessed; change it with --charset)"
    } else {
        ""
    };
    let mut parts = vec![format!("Charset: {}{note}", printable(&file.charset))];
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
