//! Lists that are fetched page by page.

use std::collections::VecDeque;

use futures_util::{Stream, stream};
use grapevine_api::Page;
use serde::de::DeserializeOwned;

use crate::{client::Client, connection::call::Call, error::Result};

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
}

impl<T: DeserializeOwned> List<T> {
    pub(super) fn new(client: &Client, call: Call) -> Self {
        Self::without_limit(client, call.parameter("limit", PAGE_ITEMS))
    }

    /// Adds no page size to `call`: a node returns a short list in one response, without pages.
    pub(super) fn without_limit(client: &Client, call: Call) -> Self {
        Self {
            client: client.clone(),
            call,
            cursor: None,
            items: VecDeque::new(),
            ended: false,
        }
    }

    /// Returns the next item, or `None` at the end.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn next(&mut self) -> Result<Option<T>> {
        Ok(self.take(1).await?.pop())
    }

    /// Returns the next items, at most `max`.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn take(&mut self, max: usize) -> Result<Vec<T>> {
        while self.items.len() < max && !self.ended {
            let call = self.call.clone().optional("cursor", self.cursor.as_deref());
            let page: Page<T> = self.client.send(call).await?.json()?;
            self.items.extend(page.items);
            self.ended = page.next.is_none();
            self.cursor = page.next;
        }
        Ok(self.items.drain(..max.min(self.items.len())).collect())
    }

    /// Returns the items as a stream, which ends after an error.
    pub fn into_stream(self) -> impl Stream<Item = Result<T>> + Unpin {
        Box::pin(stream::try_unfold(self, |mut list| async {
            Ok(list.next().await?.map(|item| (item, list)))
        }))
    }
}
