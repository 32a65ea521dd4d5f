//! `/v1/contacts/import`: imports vCards or CSV, with a result for every card.
//!
//! The body is first written to a temporary file, so an interrupted upload changes nothing.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Bytes,
    extract::State,
    http::{HeaderMap, header},
    response::IntoResponse as _,
};
use grapevine_api::{CardReport, CardStatus, ImportLine, ImportReport};
use grapevine_contacts_model::{
    UnreadableFile,
    csv::{ColumnMap, CsvOptions, InvalidCsv},
};
use grapevine_http::{
    openapi::describe::SessionTokenHeader,
    problem::{Problem, ProblemKind},
    request::{
        ApiRequest, ApiResult,
        body::{self, JSON_LINES},
        flag, ok_json,
        streamed::relayed,
        with_token,
    },
    spool,
};
use grapevine_service::Caller;
use grapevine_table::{parse_charset, parse_delimiter};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::mpsc;
use utoipa::IntoParams;

use super::export::accepted_ranges;
use crate::{Contacts, Import, ImportError, ImportFormat, ImportOptions};

/// The longest that an import may take after its file has arrived.
pub(crate) const MAX_CONTACTS_IMPORT_TIME: Duration = Duration::from_hours(1);
/// The maximum number of cards that a report lists. The limit applies separately to rejected cards,
/// to those that updated a contact, and to the others.
const MAX_CARDS_REPORTED: usize = 20_000;
/// The maximum number of batches of report lines that wait for the client.
const MAX_CHUNKS_WAITING: usize = 1;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ImportQuery {
    /// For CSV: the fields of columns whose headers are not known, such as
    /// `Nom=name;Tel=phone:home`. `#3=ignore` skips the third column.
    #[param(max_length = 4096)]
    map: Option<String>,
    /// For CSV: the character between the cells, or `tab`. By default, the first rows show it.
    #[param(pattern = "^([,;|]|tab)$")]
    delimiter: Option<String>,
    /// Report the result, but write nothing.
    #[param(value_type = Option<bool>, example = true)]
    dry_run: Option<String>,
    /// Restore the state of the file: take back later edits and deletions of its contacts.
    #[param(value_type = Option<bool>, example = false)]
    restore: Option<String>,
    /// The name of the file, for the list of imports.
    #[param(example = "friends.vcf")]
    name: Option<String>,
    /// The group for the new contacts; empty for none. By default, each import has its own group,
    /// such as `Imported 2025-06-01 (3f9c1a)`.
    #[param(example = "Friends")]
    group: Option<String>,
}

/// Import contacts from vCards or CSV
///
/// A second import of the same file changes nothing on a node that has the first. With
/// `Accept: application/x-ndjson`, the answer has one line for each card as soon as it is imported.
#[utoipa::path(
    post, path = "/v1/contacts/import", tag = "address book", operation_id = "importContacts",
    params(ImportQuery, SessionTokenHeader),
    request_body(
        content(
            (
                "application/octet-stream",
                example = json!(
                    "BEGIN:VCARD\r\nVERSION:4.0\r\n\
                        UID:urn:uuid:2f6e0a3c-5f6b-4f0e-9d52-2a8f0c1b7e11\r\nFN:Grace Hopper\r\nTEL:+1 202 555 0100\r\nEND:VCARD\r\n"
                )
            )
        ),
        description = "vCards (2.1, 3.0 or 4.0), one after another, or CSV rows under a header. \
            For CSV, send the content type `text/csv`, or the parameter `map`, which can be empty"
    ),
    responses(
        (status = 200, description = "The result of each card", body = ImportReport),
        (status = 415, description = ""),
        (status = 422, description = "")
    )
)]
pub(crate) async fn import(
    State(contacts): State<Arc<Contacts>>,
    mut request: ApiRequest<ImportQuery>,
) -> ApiResult {
    let query = &request.query;
    let format = format_of(request.headers(), query)?;
    let options = ImportOptions {
        is_dry_run: flag("dry_run", query.dry_run.as_deref())?,
        restores: flag("restore", query.restore.as_deref())?,
        name: query.name.clone(),
        group: query.group.clone(),
    };
    let is_streamed = accepts_lines(request.headers());
    let state = request.state.clone();
    let body = request.take_body();
    let permit = contacts.permit_import(&request.caller, options)?;
    let max_bytes = state.limits.max_import_bytes;
    let file = spool(&state.spool, body, "contacts", max_bytes).await?;
    let import = contacts.import_contacts(permit, request.session, file, format);
    let mut import = import.await?;
    if is_streamed {
        let (sender, lines) = mpsc::channel(MAX_CHUNKS_WAITING);
        tokio::spawn(async move { stream(&contacts, &request.caller, import, &sender).await });
        return Ok(([(header::CONTENT_TYPE, JSON_LINES)], relayed(lines)).into_response());
    }
    let mut report = ImportReport::default();
    let mut listed = [0; 3];
    while let Some(cards) = next(&mut import).await? {
        for card in cards {
            list(&mut report, &mut listed, card);
        }
    }
    let (counts, token) = contacts.end_import(import).await;
    report.counts = counts;
    Ok(with_token(ok_json(&report)?, &token?))
}

/// Adds a card to the report, if there is space. `listed` has the numbers of rejected, updated and
/// other cards.
fn list(report: &mut ImportReport, listed: &mut [usize; 3], card: CardReport) {
    let listed = match card.status {
        CardStatus::Rejected => &mut listed[0],
        CardStatus::Updated => &mut listed[1],
        CardStatus::Created | CardStatus::Unchanged | CardStatus::Group => &mut listed[2],
    };
    if *listed == MAX_CARDS_REPORTED {
        report.cards_left_out += 1;
    } else {
        *listed += 1;
        report.cards.push(card);
    }
}

/// Imports the next cards. An error says how many contacts were already imported.
async fn next(import: &mut Import) -> Result<Option<Vec<CardReport>>, Problem> {
    import.next().await.map_err(|error| {
        let counts = import.counts();
        let taken = counts.created + counts.updated + counts.unchanged;
        let mut problem = Problem::from(error);
        if counts.created + counts.updated > 0 {
            problem = problem.after(&format!(
                "{taken} contacts were already imported; importing them again changes nothing"
            ));
        }
        match &counts.import_id {
            Some(id) => problem.with("import_id", json!(id)),
            None => problem,
        }
    })
}

/// Imports all cards, and sends a line of JSON for each. Stops if the client is gone.
async fn stream(
    contacts: &Contacts,
    caller: &Caller,
    mut import: Import,
    sender: &mpsc::Sender<Bytes>,
) {
    let last = loop {
        match next(&mut import).await {
            Ok(Some(cards)) => {
                let lines = cards.into_iter().map(ImportLine::Card);
                if sender.send(lines_of(lines)).await.is_err() {
                    return;
                }
            }
            Ok(None) => {
                let (summary, token) = contacts.end_import(import).await;
                let error = contacts
                    .confirmations
                    .confirm(caller)
                    .await
                    .and(token.clone())
                    .err();
                break ImportLine::End {
                    summary,
                    token: token.ok(),
                    problem: error.map(|error| Problem::from(error).into_parts().1),
                };
            }
            Err(problem) => {
                break ImportLine::End {
                    summary: import.counts().clone(),
                    token: None,
                    problem: Some(problem.into_parts().1),
                };
            }
        }
    };
    let _gone = sender.send(lines_of([last])).await;
}

/// Encodes each value as a line of JSON.
fn lines_of(values: impl IntoIterator<Item = ImportLine>) -> Bytes {
    let mut lines = Vec::new();
    for value in values {
        serde_json::to_writer(&mut lines, &value).expect("a report can always be encoded as JSON");
        lines.push(b'\n');
    }
    lines.into()
}

/// Returns the format of the body.
fn format_of(headers: &HeaderMap, query: &ImportQuery) -> Result<ImportFormat, Problem> {
    let map = query.map.as_deref();
    let charset = charset(headers)
        .map(parse_charset)
        .transpose()
        .map_err(|error| {
            Problem::new(ProblemKind::UnsupportedMediaType, error.to_string()).about("Content-Type")
        })?;
    let is_csv = match body::media_type(headers)?.as_deref() {
        Some("text/csv" | "application/csv" | "text/comma-separated-values") => true,
        Some("application/octet-stream") => map.is_some(),
        // `curl --data-binary` sends the type of a form.
        None | Some("application/vcard" | "application/x-www-form-urlencoded") => false,
        Some(other) if other.starts_with("text/") => false,
        Some(other) => {
            let detail = format!("{other} is not supported; send text/vcard or text/csv");
            let problem = Problem::new(ProblemKind::UnsupportedMediaType, detail);
            return Err(problem.about("Content-Type"));
        }
    };
    if is_csv {
        let delimiter = query.delimiter.as_deref().map(parse_delimiter).transpose();
        let map = ColumnMap::read(map.unwrap_or_default());
        return Ok(ImportFormat::Csv(CsvOptions {
            charset,
            delimiter: delimiter.map_err(|usage| Problem::malformed("delimiter", usage))?,
            map: map.map_err(|error| Problem::malformed("map", error.to_string()))?,
        }));
    }
    let delimiter = query.delimiter.as_ref().map(|_| "delimiter");
    if let Some(name) = map.map(|_| "map").or(delimiter) {
        let detail = format!("{name} is only for CSV; send `Content-Type: text/csv`");
        return Err(Problem::malformed(name, detail));
    }
    Ok(ImportFormat::Cards { charset })
}

/// Returns true if the client accepts one line of JSON for each card.
fn accepts_lines(headers: &HeaderMap) -> bool {
    accepted_ranges(headers)
        .filter_map(|range| range.split(';').next())
        .any(|range| range.trim().eq_ignore_ascii_case(JSON_LINES))
}

impl From<ImportError> for Problem {
    fn from(error: ImportError) -> Self {
        let detail = error.to_string();
        match error {
            ImportError::File(UnreadableFile::Charset(_)) => {
                Self::invalid("body", detail).with("needs", json!("charset"))
            }
            ImportError::Csv(InvalidCsv::Delimiter(_)) => {
                Self::invalid("body", detail).with("needs", json!("delimiter"))
            }
            ImportError::File(UnreadableFile::TooManyCards(_)) => {
                Self::too_large(detail).about("body")
            }
            ImportError::File(UnreadableFile::NoCard) => Self::invalid("body", detail),
            ImportError::Csv(InvalidCsv::Header(_)) => Self::invalid("body", detail)
                .with("line", json!(1))
                .with("column", json!(1)),
            ImportError::Service(error) => error.into(),
        }
    }
}

/// Returns the charset of the content type, if it has one.
fn charset(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::CONTENT_TYPE)?.to_str().ok()?;
    value.split(';').skip(1).find_map(|parameter| {
        let (name, charset) = parameter.split_once('=')?;
        let named = name.trim().eq_ignore_ascii_case("charset");
        named.then(|| charset.trim().trim_matches('"'))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_report_still_lists_rejected_and_updated_cards() {
        let mut report = ImportReport::default();
        let mut listed = [0; 3];
        let card = |index, status: &str| {
            let card = json!({"index": index, "status": status, "taken": [], "kept": []});
            serde_json::from_value(card).expect("it is a report")
        };
        for index in 0..MAX_CARDS_REPORTED + 5 {
            list(&mut report, &mut listed, card(index, "created"));
        }
        let rejected = card(MAX_CARDS_REPORTED + 5, "rejected");
        list(&mut report, &mut listed, rejected);
        let updated = card(MAX_CARDS_REPORTED + 6, "updated");
        list(&mut report, &mut listed, updated);
        assert_eq!(report.cards_left_out, 5);
        assert_eq!(report.cards.len(), MAX_CARDS_REPORTED + 2);
    }
}
