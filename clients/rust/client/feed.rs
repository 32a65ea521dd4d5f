//! Feeds of server-sent events. After a disconnect, a feed continues where it stopped.

use std::{
    fmt, io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream, Peekable},
};
use hyper::header::{ACCEPT, HeaderName};
use serde::de::DeserializeOwned;
use sse_stream::{Sse, SseByteStream};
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
/// Maximum number of bytes of one line of an event.
const MAX_LINE_BYTES: usize = 16 * 1_024 * 1_024;

type Events = BoxStream<'static, Result<Sse, sse_stream::Error>>;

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
            connection: None,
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
    /// The address of the node, and its events.
    connection: Option<(String, Peekable<Events>)>,
}

impl EventReader {
    async fn next<T: DeserializeOwned>(&mut self) -> Result<T> {
        loop {
            while let Some((node, events)) = &mut self.connection {
                let Some(event) = events.next().await else {
                    break;
                };
                let event =
                    event.map_err(|error| ClientError::unexpected(node, error.to_string()))?;
                self.last_id = event.id.or(self.last_id.take());
                if event.event.as_deref() == Some(OVERFLOW) {
                    break;
                }
                if let Some(data) = event.data.filter(|data| !data.is_empty()) {
                    return serde_json::from_str(&data)
                        .map_err(|error| ClientError::unexpected(node, error.to_string()));
                }
            }
            self.connection = None;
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
        let call = match &self.last_id {
            Some(id) => self.again.clone().header(LAST_EVENT_ID, id)?,
            None => self.first.clone(),
        };
        // A node can explain a refusal only to clients that accept problem documents.
        let call = call.header(ACCEPT, "text/event-stream, application/problem+json")?;
        let (node, response) = self.client.stream(&call).await?;
        let chunks = chunks(self.client.clone(), node.clone(), response.into_body());
        let mut events = parse(chunks).peekable();
        if self.last_id.is_none() {
            // A new stream begins with its position. Without it, another node could not continue.
            match Pin::new(&mut events).peek().await {
                Some(Ok(first)) if first.data.is_none() => self.last_id.clone_from(&first.id),
                Some(_) => {}
                None => {
                    return Err(ClientError::no_response(
                        &node,
                        "the stream has ended",
                        false,
                    ));
                }
            }
        }
        self.connection = Some((node, events));
        Ok(())
    }
}

/// Returns the bytes of a response. They end when the connection fails, or when `node` is frozen.
fn chunks(client: Client, node: String, body: Body) -> impl Stream<Item = Bytes> + Send {
    stream::unfold((client, node, body), |(client, node, mut body)| async {
        let chunk = next_chunk(&mut body, SILENCE);
        let bytes = client
            .unless_frozen(&node, CHECK_AFTER, chunk)
            .await?
            .ok()??;
        Some((bytes, (client, node, body)))
    })
}

fn parse(chunks: impl Stream<Item = Bytes> + Send + 'static) -> Events {
    // The parser buffers a line of any length.
    let mut line_bytes = 0;
    let limited = chunks.map(move |bytes| {
        line_bytes = if bytes.contains(&b'\n') {
            0
        } else {
            line_bytes + bytes.len()
        };
        if line_bytes > MAX_LINE_BYTES {
            return Err(io::Error::other("an event is too long"));
        }
        Ok(bytes)
    });
    SseByteStream::new(limited).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn events_are_parsed_the_same_however_the_bytes_are_split() {
        let text =
            ": beat\n\nevent: change\r\ndata: {\"a\":\ndata: \"ü\"}\nid: 7\n\nid: 8\n\nid: 9";
        let change = Sse::default().event("change").data("{\"a\":\n\"ü\"}");
        let expected = [change.id("7"), Sse::default().id("8")];
        for cut in 0..text.len() {
            let (one, two) = text.as_bytes().split_at(cut);
            let events = parse(stream::iter([one, two].map(Bytes::from_static)));
            let events: Vec<_> = events.map(|event| event.expect("valid")).collect().await;
            assert_eq!(events, expected, "cut at {cut}");
        }
    }

    #[tokio::test]
    async fn an_endless_line_is_an_error() {
        let mut events = parse(stream::repeat(Bytes::from(vec![b'a'; 1 << 20])));
        let error = events.next().await.expect("an item").expect_err("no event");
        assert!(error.to_string().contains("too long"), "{error}");
    }
}
