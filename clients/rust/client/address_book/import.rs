//! Imports a file of contacts, and reports the result of each card.

use std::path::PathBuf;

use bytes::{Buf as _, Bytes, BytesMut};
use grapevine_api::{CardReport, ImportCounts, ImportLine};
use hyper::{StatusCode, header::ACCEPT};

use crate::{
    client::Client,
    connection::{
        body::{Body, Payload},
        call::Call,
        deadline::next_chunk,
    },
    error::{ClientError, Result},
    problem::Problem,
};

/// How long the node may be silent after the upload, and between two lines of its report.
pub(crate) const REPORT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3_600);
/// Maximum number of bytes of the report on one card.
const MAX_LINE_BYTES: usize = 4 * 1_024 * 1_024;

/// A file of contacts to import.
#[derive(Clone, Debug)]
pub struct ContactsFile {
    content_type: String,
    map: Option<String>,
    delimiter: Option<char>,
    name: Option<String>,
    group: Option<String>,
    is_dry_run: bool,
    restores: bool,
    payload: Payload,
}

impl ContactsFile {
    /// The file at `path`, which is streamed. `content_type` is `text/vcard` or `text/csv`, with a
    /// charset unless it is UTF-8 or has a byte order mark.
    pub fn at(path: impl Into<PathBuf>, content_type: impl Into<String>) -> Self {
        let path = path.into();
        Self {
            name: path
                .file_name()
                .map(|name| name.to_string_lossy().into_owned()),
            payload: Payload::File(path),
            ..Self::from_bytes(Bytes::new(), content_type)
        }
    }

    /// A file in memory.
    pub fn from_bytes(bytes: impl Into<Bytes>, content_type: impl Into<String>) -> Self {
        Self {
            content_type: content_type.into(),
            map: None,
            delimiter: None,
            name: None,
            group: None,
            is_dry_run: false,
            restores: false,
            payload: Payload::Bytes(bytes.into()),
        }
    }

    /// Maps CSV columns to fields: `Column=field;Column=field` (see `docs/interfaces/import.md`).
    #[must_use]
    pub fn with_map(mut self, map: impl Into<String>) -> Self {
        self.map = Some(map.into());
        self
    }

    /// Sets the character between the cells of CSV. By default, the first rows show it.
    #[must_use]
    pub const fn with_delimiter(mut self, delimiter: char) -> Self {
        self.delimiter = Some(delimiter);
        self
    }

    /// Sets the name of the file in the list of imports.
    #[must_use]
    pub fn with_name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets the group for the new contacts; empty for none. By default, each import has its own.
    #[must_use]
    pub fn with_group(mut self, group: impl Into<String>) -> Self {
        self.group = Some(group.into());
        self
    }

    /// With true, the import reports its result, but writes nothing.
    #[must_use]
    pub const fn dry_run(mut self, is_dry_run: bool) -> Self {
        self.is_dry_run = is_dry_run;
        self
    }

    /// With true, the import also takes back later edits and deletions of the file's contacts.
    #[must_use]
    pub const fn restore(mut self, restores: bool) -> Self {
        self.restores = restores;
        self
    }

    /// Sends the file, and calls `report` with the result of each card as soon as it is known.
    /// Importing the same file again changes nothing, also after an error in the middle.
    pub(crate) async fn import(
        self,
        client: &Client,
        mut report: impl FnMut(CardReport) + Send,
    ) -> Result<ImportCounts> {
        let mut call = Call::post("/v1/contacts/import")
            .repeatable()
            .body(&self.content_type, self.payload)?
            .header(ACCEPT, "application/x-ndjson")?
            .optional("map", self.map.as_deref())
            .optional("delimiter", self.delimiter.map(String::from).as_deref())
            .optional("name", self.name.as_deref())
            .optional("group", self.group.as_deref())
            .optional("dry_run", self.is_dry_run.then_some("true"))
            .optional("restore", self.restores.then_some("true"));
        call.timeout = Some(REPORT_TIMEOUT);
        let (node, response) = client.stream(&call).await?;
        let mut body = response.into_body();
        let mut buffer = BytesMut::new();
        loop {
            let line = next_line(&node, &mut body, &mut buffer);
            let line = serde_json::from_slice(&client.in_runtime(line).await?);
            match line.map_err(|error| ClientError::unexpected(&node, error))? {
                ImportLine::Card(card) => report(card),
                ImportLine::End {
                    problem: Some(problem),
                    ..
                } => {
                    let status = problem["status"].as_u64().unwrap_or_default();
                    let status =
                        u16::try_from(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR.as_u16());
                    let problem = Problem::read(status, problem.to_string().as_bytes(), None);
                    return Err(ClientError::Problem(Box::new(problem)));
                }
                ImportLine::End { summary, token, .. } => {
                    if let Some((session, token)) = client.session().zip(token) {
                        session.join(&token);
                    }
                    return Ok(summary);
                }
            }
        }
    }
}

/// Reads the next line of the report. `buffer` keeps the bytes after that line.
async fn next_line(node: &str, body: &mut Body, buffer: &mut BytesMut) -> Result<Bytes> {
    loop {
        if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            let line = buffer.split_to(end).freeze();
            buffer.advance(1);
            return Ok(line);
        }
        if buffer.len() > MAX_LINE_BYTES {
            return Err(ClientError::unexpected(node, "a line is too long"));
        }
        let data = next_chunk(body, REPORT_TIMEOUT).await;
        let data = data.map_err(|why| ClientError::no_response(node, why, true))?;
        let Some(data) = data else {
            let why = "the report on the import is incomplete";
            return Err(ClientError::no_response(node, why, true));
        };
        buffer.extend_from_slice(&data);
    }
}
