//! Lists that are fetched page by page.

use std::{collections::VecDeque, iter};

use futures_util::{Stream, stream};
use grapevine_api::Page;
use serde::de::DeserializeOwned;

use crate::{
    client::Client,
    connection::call::{BufferedResponse, Call},
    error::Result,
};

/// The number of items per page: the most that a node allows.
pub(crate) const PAGE_ITEMS: u32 = 1_000;

/// A list that fetches its pages as they are needed.
#[derive(Debug)]
pub struct List<T> {
    client: Client,
    call: Call,
    read_page: fn(&BufferedResponse) -> Result<Page<T>>,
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
            read_page: BufferedResponse::json,
            cursor: None,
            items: VecDeque::new(),
            ended: false,
        }
    }

    /// For a list whose responses are no plain pages.
    pub(super) fn with_reader(self, read_page: fn(&BufferedResponse) -> Result<Page<T>>) -> Self {
        Self { read_page, ..self }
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
            let page = (self.read_page)(&self.client.send(call).await?)?;
            self.items.extend(page.items);
            self.ended = page.next.is_none();
            self.cursor = page.next;
        }
        Ok(self.items.drain(..max.min(self.items.len())).collect())
    }

    /// Returns the next items that one response has, at least one; `None` at the end.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn next_page(&mut self) -> Result<Option<Vec<T>>> {
        let first = self.next().await?;
        Ok(first.map(|first| iter::once(first).chain(self.items.drain(..)).collect()))
    }

    /// Returns the items as a stream, which ends after an error.
    pub fn into_stream(self) -> impl Stream<Item = Result<T>> + Unpin {
        Box::pin(stream::try_unfold(self, |mut list| async {
            Ok(list.next().await?.map(|item| (item, list)))
        }))
    }
}
