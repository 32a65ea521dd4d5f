//! Feeds of server-sent events. After a disconnect, a feed continues where it stopped.

use std::{
    collections::VecDeque,
    fmt,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use hyper::header::{ACCEPT, HeaderName};
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use crate::{
    client::Client,
    connection::{body::Body, call::Call, deadline::next_chunk},
    error::{ClientError, Result},
    problem::ProblemKind,
};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// The event that a node sends before it disconnects a client that reads too slowly.
const OVERFLOW: &str = "overflow";
/// The feed reconnects after this time without data. A node sends something every 15 s.
const SILENCE: Duration = Duration::from_secs(60);
/// After this time without data, the feed checks whether its node is frozen.
const CHECK_AFTER: Duration = Duration::from_secs(16);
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

/// A [`Stream`] of events. If a node fails, or if you read slowly, the feed continues from its
/// position. It misses no event, but it may return one twice. Of several changes of a key that it
/// has missed, it returns the last. It leaves a frozen node when a heartbeat is missing, within
/// 17 s.
///
/// After an error, you can go on reading. [`ProblemKind::Gone`] says that the position has become
/// too old: the feed then continues with new events, so read the data again. Only the feed of a
/// node inside your program ends, when that node stops.
pub struct Feed<T> {
    /// The stream owns all work in progress, so a cancelled call loses none.
    events: BoxStream<'static, (Result<T>, Option<String>)>,
    position: Option<String>,
}

impl<T: DeserializeOwned + 'static> Feed<T> {
    /// Connects. Sends `first` until there is a position, and from then on `again` with it.
    pub(super) async fn open(
        client: &Client,
        [first, again]: [Call; 2],
        position: Option<&str>,
    ) -> Result<Self> {
        let mut reader = EventReader {
            client: client.clone(),
            first,
            again,
            last_id: position.map(str::to_owned),
            body: None,
            parser: Parser::default(),
        };
        client.in_runtime(Box::pin(reader.connect())).await?;
        let position = reader.last_id.clone();
        let events = stream::unfold(reader, |mut reader| async {
            let event = reader.client.clone().in_runtime(reader.next()).await;
            let has_stopped = matches!(event, Err(ClientError::Stopped));
            (!has_stopped).then(|| ((event, reader.last_id.clone()), reader))
        });
        Ok(Self {
            events: events.fuse().boxed(),
            position,
        })
    }
}

impl<T> Feed<T> {
    /// Waits for the next event.
    ///
    /// Cancel safe.
    pub async fn next(&mut self) -> Option<Result<T>> {
        StreamExt::next(self).await
    }

    /// Returns a position before all events that the feed has not returned yet. Store it, and pass
    /// it as `since` later, to any node. The feed of a lease has none.
    #[must_use]
    pub fn position(&self) -> Option<&str> {
        self.position.as_deref()
    }

    /// Converts each event. If that fails, the position stays, and the next call tries again.
    pub(super) fn convert<U, F>(self, convert: impl Fn(T) -> F + Send + 'static) -> Feed<U>
    where
        T: Clone + Send + 'static,
        F: Future<Output = Result<U>> + Send + 'static,
    {
        let position = self.position.clone();
        let events = stream::unfold((self, convert, None), |(mut feed, convert, failed)| async {
            let before = feed.position.clone();
            let (event, before) = match failed {
                Some(failed) => failed,
                None => match feed.next().await? {
                    Ok(event) => (event, before),
                    Err(error) => {
                        return Some(((Err(error), feed.position.clone()), (feed, convert, None)));
                    }
                },
            };
            let conversion = convert(event.clone());
            let (item, failed) = match conversion.await {
                Ok(converted) => ((Ok(converted), feed.position.clone()), None),
                Err(ClientError::Stopped) => return None,
                Err(error) => ((Err(error), before.clone()), Some((event, before))),
            };
            Some((item, (feed, convert, failed)))
        });
        Feed {
            events: events.fuse().boxed(),
            position,
        }
    }
}

impl<T> Stream for Feed<T> {
    type Item = Result<T>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Poll::Ready(
            ready!(self.events.poll_next_unpin(context)).map(|(event, position)| {
                self.position = position;
                event
            }),
        )
    }
}

impl<T> fmt::Debug for Feed<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Feed").field(&self.position).finish()
    }
}

/// Reads the events of one node after another.
struct EventReader {
    client: Client,
    first: Call,
    again: Call,
    last_id: Option<String>,
    /// The address of the node, and its response.
    body: Option<(String, Body)>,
    parser: Parser,
}

impl EventReader {
    async fn next<T: DeserializeOwned>(&mut self) -> Result<T> {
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
            if self.body.is_some() {
                self.receive().await?;
                continue;
            }
            sleep(PAUSE).await;
            if let Err(error) = self.connect().await {
                if error.is(ProblemKind::Gone) {
                    // The new stream begins before the caller reads the data again.
                    let old = self.last_id.take();
                    self.first = self.again.clone();
                    self.connect().await.inspect_err(|_| self.last_id = old)?;
                }
                return Err(error);
            }
        }
    }

    async fn connect(&mut self) -> Result<()> {
        self.parser = Parser::default();
        let call = match &self.last_id {
            Some(id) => self.again.clone().header(LAST_EVENT_ID, id)?,
            None => self.first.clone(),
        };
        // A node can explain a refusal only to clients that accept problem documents.
        let call = call.header(ACCEPT, "text/event-stream, application/problem+json")?;
        let (node, response) = self.client.stream(&call).await?;
        self.body = Some((node.clone(), response.into_body()));
        // A new stream begins with its position. Without it, another node could not continue.
        while self.last_id.is_none() && self.parser.events.is_empty() {
            if self.body.is_none() {
                let why = "the stream has ended";
                return Err(ClientError::no_response(&node, why, false));
            }
            self.receive().await?;
            let first = self
                .parser
                .events
                .front()
                .filter(|event| event.data.is_empty());
            self.last_id = first.and_then(|event| event.id.clone());
        }
        Ok(())
    }

    /// Parses the next bytes, or drops a connection that has failed.
    async fn receive(&mut self) -> Result<()> {
        if let Some((node, body)) = &mut self.body {
            match self
                .client
                .unless_frozen(node, CHECK_AFTER, next_chunk(body, SILENCE))
                .await
            {
                Some(Ok(Some(bytes))) => self.parser.push(&bytes),
                _ => self.body = None,
            }
        }
        if self.parser.buffer.len() > MAX_EVENT_BYTES {
            return Err(self.unexpected("an event is too long"));
        }
        Ok(())
    }

    fn unexpected(&self, why: &str) -> ClientError {
        ClientError::unexpected(self.body.as_ref().map_or("", |(node, _)| node), why)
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
