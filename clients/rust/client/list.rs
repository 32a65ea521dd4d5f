//! Lists that are fetched page by page.

use std::collections::VecDeque;

use grapevine_api::Page;
use serde::de::DeserializeOwned;

use super::{call::Call, client::Client, error::ClientError};

/// The number of items per page.
const PAGE_ITEMS: u32 = 500;

/// A list that fetches its pages as they are needed.
#[derive(Debug)]
pub struct List<T> {
    client: Client,
    call: Call,
    cursor: Option<String>,
    items: VecDeque<T>,
    ended: bool,
    /// False if the first response has all items.
    paged: bool,
}

impl<T: DeserializeOwned> List<T> {
    pub(super) fn new(client: &Client, call: Call) -> Self {
        Self {
            client: client.clone(),
            call,
            cursor: None,
            items: VecDeque::new(),
            ended: false,
            paged: true,
        }
    }

    /// A short list that a node returns in one response, without pages.
    pub(super) fn single_page(client: &Client, call: Call) -> Self {
        Self {
            paged: false,
            ..Self::new(client, call)
        }
    }

    /// Returns the next item, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<T>, ClientError> {
        while self.items.is_empty() && !self.ended {
            let mut call = self.call.clone();
            if self.paged {
                call = call.parameter("limit", &PAGE_ITEMS.to_string());
            }
            call = call.optional("cursor", self.cursor.as_deref());
            let page: Page<T> = self.client.send(call).await?.json()?;
            self.items = page.items.into();
            self.ended = page.next.is_none();
            self.cursor = page.next;
        }
        Ok(self.items.pop_front())
    }

    /// Returns the next items, at most `max`.
    pub async fn take(&mut self, max: usize) -> Result<Vec<T>, ClientError> {
        let mut items = Vec::new();
        while items.len() < max {
            match self.next().await? {
                Some(item) => items.push(item),
                None => break,
            }
        }
        Ok(items)
    }
}
