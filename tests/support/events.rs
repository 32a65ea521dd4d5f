//! Reads server-sent events from a response, one by one.

use reqwest::{RequestBuilder, Response};
use serde_json::Value;

use super::wait::DEADLINE;

/// An event.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub name: String,
    pub data: Value,
}

/// The events of a response, and the current position.
pub struct Events {
    response: Response,
    /// A chunk can end within a character.
    bytes: Vec<u8>,
    /// The id that a client would send to reconnect.
    pub last_id: Option<String>,
    /// The number of comments received, such as heartbeats.
    pub beats: usize,
}

impl Events {
    pub async fn open(request: RequestBuilder) -> Self {
        let response = request.send().await.expect("the server answers");
        assert_eq!(response.status().as_u16(), 200);
        Self::from_response(response)
    }

    /// Reads events from an existing answer.
    pub fn from_response(response: Response) -> Self {
        let content_type = &response.headers()["content-type"];
        assert_eq!(content_type, "text/event-stream");
        Self {
            response,
            bytes: Vec::new(),
            last_id: None,
            beats: 0,
        }
    }

    /// Reads until the response sends a position.
    pub async fn position(&mut self) -> String {
        loop {
            if let Some(id) = &self.last_id {
                return id.clone();
            }
            let block = self.block().await.expect("the stream goes on");
            assert_eq!(block, None, "an event came before the position");
        }
    }

    /// Reads one block, which must not be an event.
    pub async fn beat(&mut self) {
        let block = self.block().await.expect("the stream goes on");
        assert_eq!(block, None, "an event came instead of a heartbeat");
    }

    /// Returns the next event, or `None` if the response ends.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.block().await? {
                return Some(event);
            }
        }
    }

    /// Returns the next event. Panics if the response ends.
    pub async fn expect(&mut self) -> Event {
        self.next().await.expect("the stream goes on")
    }

    /// Reads one block and returns its event, if it has one. Returns `None` at the end.
    #[allow(
        clippy::option_option,
        reason = "the end, a block that is no event, or an event"
    )]
    async fn block(&mut self) -> Option<Option<Event>> {
        let block = loop {
            if let Some(end) = self.bytes.windows(2).position(|pair| pair == b"\n\n") {
                let block = self.bytes.drain(..end + 2).take(end).collect();
                break String::from_utf8(block).expect("events are text");
            }
            let chunk = tokio::time::timeout(DEADLINE, self.response.chunk());
            let chunk = chunk.await.expect("the stream sends a block in time");
            let chunk = chunk.ok().flatten()?;
            self.bytes.extend_from_slice(&chunk);
        };
        let mut name = "message".to_owned();
        let mut data = None;
        for line in block.lines() {
            match line.split_once(": ").unwrap_or((line, "")) {
                ("event", text) => text.clone_into(&mut name),
                ("data", text) => data = Some(serde_json::from_str(text).expect("JSON")),
                ("id", text) => self.last_id = Some(text.to_owned()),
                ("" | ":", _) => self.beats += 1,
                (line, _) => panic!("an unknown line: {line}"),
            }
        }
        Some(data.map(|data| Event { name, data }))
    }
}
