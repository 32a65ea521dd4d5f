//! Feeds of server-sent events. After a disconnect, a feed continues where it stopped.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::{
    body::Incoming,
    header::{ACCEPT, HeaderName},
};
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

use super::{call::Call, client::Client, error::ClientError};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// The event that a node sends before it disconnects a client that reads too slowly.
const OVERFLOW: &str = "overflow";
/// The feed reconnects after this time without data. A node sends something every 15 s.
const SILENCE: Duration = Duration::from_secs(60);
/// The pause before a feed reconnects.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum number of bytes of one event.
const MAX_EVENT_BYTES: usize = 16 * 1_024 * 1_024;

/// A server-sent event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Event {
    kind: String,
    data: String,
    id: Option<String>,
}

/// An endless feed of events. If a node fails, the feed continues with another one. It misses no
/// event, but it may return an event twice.
#[derive(Debug)]
pub struct Feed {
    client: Client,
    /// The first request, and the request that continues from the last event.
    first: Call,
    again: Call,
    last_id: Option<String>,
    body: Option<(String, Incoming)>,
    begun: bool,
    parser: Parser,
}

impl Feed {
    /// Sends `first` until an event has an id, and from then on `again` with the last id.
    pub(super) fn new(client: &Client, first: Call, again: Call) -> Self {
        Self {
            client: client.clone(),
            first,
            again,
            last_id: None,
            body: None,
            begun: false,
            parser: Parser::default(),
        }
    }

    /// Returns true if the feed knows its position in the stream. From then on it misses no event.
    #[must_use]
    pub const fn has_begun(&self) -> bool {
        self.last_id.is_some()
    }

    /// Starts again with the first request. Use it when a node answers that it no longer has the
    /// events since the last position.
    pub fn restart(&mut self) {
        self.last_id = None;
    }

    /// Returns the next event. After an error, it may be called again.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<T, ClientError> {
        loop {
            while let Some(event) = self.parser.events.pop_front() {
                self.last_id = event.id.or(self.last_id.take());
                if event.kind == OVERFLOW {
                    self.body = None;
                } else if !event.data.is_empty() {
                    return serde_json::from_str(&event.data)
                        .map_err(|error| self.unexpected(&error.to_string()));
                }
            }
            let Some((_, body)) = &mut self.body else {
                self.begin().await?;
                continue;
            };
            let frame = timeout(SILENCE, body.frame()).await;
            let Ok(Some(Ok(frame))) = frame else {
                self.body = None;
                continue;
            };
            if let Ok(bytes) = frame.into_data() {
                self.parser.push(&bytes);
                if self.parser.buffer.len() > MAX_EVENT_BYTES {
                    return Err(self.unexpected("an event is too long"));
                }
            }
        }
    }

    async fn begin(&mut self) -> Result<(), ClientError> {
        if self.begun {
            sleep(PAUSE).await;
        }
        self.begun = true;
        self.parser = Parser::default();
        let call = match &self.last_id {
            Some(id) => self.again.clone().header(LAST_EVENT_ID, id)?,
            None => self.first.clone(),
        };
        // A node can explain a refusal only to clients that accept problem documents.
        let call = call.header(ACCEPT, "text/event-stream, application/problem+json")?;
        let (node, response) = self.client.stream(&call).await?;
        self.body = Some((node, response.into_body()));
        Ok(())
    }

    fn unexpected(&self, why: &str) -> ClientError {
        let node = self.body.as_ref().map(|(node, _)| node.clone());
        ClientError::Unexpected {
            node: node.unwrap_or_default(),
            why: why.to_owned(),
        }
    }
}

/// Parses server-sent events (HTML standard, section 9.2.6).
#[derive(Debug, Default)]
struct Parser {
    buffer: Vec<u8>,
    current: Event,
    events: VecDeque<Event>,
}

impl Parser {
    fn push(&mut self, bytes: &Bytes) {
        self.buffer.extend_from_slice(bytes);
        let mut parsed = 0;
        while let Some(length) = self.buffer[parsed..].iter().position(|byte| *byte == b'\n') {
            let line = &self.buffer[parsed..parsed + length];
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            let line = String::from_utf8_lossy(line).into_owned();
            parsed += length + 1;
            self.line(&line);
        }
        self.buffer.drain(..parsed);
    }

    fn line(&mut self, line: &str) {
        if line.is_empty() {
            self.events.push_back(std::mem::take(&mut self.current));
            return;
        }
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "event" => value.clone_into(&mut self.current.kind),
            "id" => self.current.id = Some(value.to_owned()),
            "data" => {
                if !self.current.data.is_empty() {
                    self.current.data.push('\n');
                }
                self.current.data.push_str(value);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_parsed_the_same_however_the_bytes_are_split() {
        let text = ": beat\n\nevent: change\r\ndata: {\"a\":\ndata: \"ü\"}\nid: 7\n\nid: 8\n\n";
        let read = |pieces: &[&[u8]]| {
            let mut parser = Parser::default();
            for piece in pieces {
                parser.push(&Bytes::copy_from_slice(piece));
            }
            Vec::from(parser.events)
        };
        let whole = read(&[text.as_bytes()]);
        assert_eq!(whole.len(), 3);
        assert_eq!(whole[1].kind, "change");
        assert_eq!(whole[1].data, "{\"a\":\n\"ü\"}");
        assert_eq!(whole[2].id.as_deref(), Some("8"));
        for cut in 0..text.len() {
            let (one, two) = text.as_bytes().split_at(cut);
            assert_eq!(read(&[one, two]), whole, "cut at {cut}");
        }
    }
}
