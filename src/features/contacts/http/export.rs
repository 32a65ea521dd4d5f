//! `/v1/contacts/export`: exports contacts as vCards or CSV, as a stream.

use std::sync::Arc;

use axum::{
    extract::State,
    http::{HeaderMap, header},
    response::IntoResponse as _,
};
use grapevine_api::ExportFormat;
use grapevine_http::{
    compressible,
    openapi::describe::{SessionTokenHeader, SkipDamagedHeader},
    problem::Problem,
    request::{ApiRequest, ApiResult, streamed::streamed},
};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{Contacts, grammar::contact_id};

/// Returns the format that a request asks for: by its parameter, else by `Accept`, else vCard 3.0,
/// which most programs read.
fn format_of(query: &ExportQuery, headers: &HeaderMap) -> Result<ExportFormat, Problem> {
    let Some(name) = query.format.as_deref() else {
        return Ok(accepted(headers).unwrap_or(ExportFormat::VCard3));
    };
    let found = ExportFormat::ALL
        .into_iter()
        .find(|format| format.name() == name);
    found.ok_or_else(|| {
        let names = ExportFormat::ALL.map(ExportFormat::name).join(", ");
        Problem::malformed("format", format!("format must be one of {names}"))
    })
}

fn format_for_media_range(range: &str) -> Option<ExportFormat> {
    let lower = range.to_ascii_lowercase();
    let mut parts = lower.split(';').map(str::trim);
    match parts.next()? {
        "text/vcard" | "text/*" | "text/x-vcard" | "application/vcard" => {
            let version = parts.find_map(|part| part.strip_prefix("version="));
            let is_four = version.is_some_and(|version| version.trim_matches('"') == "4.0");
            Some(if is_four {
                ExportFormat::VCard4
            } else {
                ExportFormat::VCard3
            })
        }
        "text/csv" => Some(ExportFormat::Csv),
        _ => None,
    }
}

/// Returns the supported format that `Accept` prefers most. Formats that are not supported are
/// ignored (RFC 9110, section 12.4.1).
fn accepted(headers: &HeaderMap) -> Option<ExportFormat> {
    let formats = accepted_ranges(headers).filter_map(|range| {
        let mut parameters = range.split(';');
        let quality = parameters.find_map(|part| part.trim().strip_prefix("q="));
        let quality: f32 = quality.map_or(1.0, |text| text.parse().unwrap_or(0.0));
        let format = format_for_media_range(range)?;
        (quality > 0.0).then_some((quality, format))
    });
    // Of equal preferences, the first wins.
    Some(formats.min_by(|a, b| b.0.total_cmp(&a.0))?.1)
}

/// Returns the media ranges in `Accept`, with their parameters.
pub(super) fn accepted_ranges(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let values = headers.get_all(header::ACCEPT).iter();
    values.flat_map(|value| value.to_str().unwrap_or_default().split(','))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct ExportQuery {
    /// `vcard3`, `vcard4` or `csv`; the default is the format in `Accept`, or `vcard3`.
    #[param(example = "vcard4", pattern = "^(vcard3|vcard4|csv)$")]
    format: Option<String>,
    /// Export only the contacts that this search finds.
    #[param(example = "lov", max_length = 1024)]
    q: Option<String>,
    /// Export only the contacts in this group.
    #[param(example = "friends")]
    group: Option<String>,
    /// Export only the contacts with these ids, separated by commas.
    #[param(example = "ada,ada-2", pattern = "^[a-zA-Z0-9_~@-][a-zA-Z0-9_.~@,-]*$")]
    ids: Option<String>,
}

/// Export contacts to a file
///
/// The file has vCards or CSV, in the order of the contact ids. Imported data is exported
/// completely.
#[utoipa::path(
    get, path = "/v1/contacts/export", tag = "address book", operation_id = "exportContacts",
    params(ExportQuery, SkipDamagedHeader, SessionTokenHeader),
    responses((
        status = 200, description = "The file, as a stream",
        content(
            (String = "text/vcard; version=3.0; charset=utf-8"),
            (String = "text/vcard; version=4.0; charset=utf-8"),
            (String = "text/csv; charset=utf-8; header=present")
        )
    ))
)]
pub(crate) async fn get(
    State(contacts): State<Arc<Contacts>>,
    request: ApiRequest<ExportQuery>,
) -> ApiResult {
    let query = &request.query;
    let format = format_of(query, request.headers())?;
    let search = query.q.as_deref();
    let group = query.group.clone();
    let search = search.unwrap_or_default();
    let ids = query.ids.as_deref();
    let ids = ids.map(|ids| ids.split(',').map(contact_id).collect());
    let ids = ids.transpose()?;
    let caller = &request.caller;
    let session = &request.session;
    let export = contacts.export_contacts(caller, session, format, search, group, ids);
    let body = streamed(caller, export.await?).await?;
    let (media_type, disposition) = match format {
        ExportFormat::VCard3 => ("text/vcard; version=3.0; charset=utf-8", VCARDS),
        ExportFormat::VCard4 => ("text/vcard; version=4.0; charset=utf-8", VCARDS),
        ExportFormat::Csv => ("text/csv; charset=utf-8; header=present", ROWS),
    };
    let headers = [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_DISPOSITION, disposition),
        (header::VARY, "Accept"),
    ];
    Ok(compressible((headers, body).into_response()))
}

const VCARDS: &str = "attachment; filename=\"contacts.vcf\"";
const ROWS: &str = "attachment; filename=\"contacts.csv\"";
