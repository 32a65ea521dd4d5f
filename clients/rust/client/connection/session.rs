//! The session token of a client, which names its own writes.

use std::sync::Mutex;

use grapevine_api::session::SessionToken;
use hyper::{
    HeaderMap,
    header::{HeaderName, HeaderValue},
};

const HEADER: HeaderName = HeaderName::from_static("grapevine-token");

/// The session of one client. Concurrent requests merge their tokens.
#[derive(Debug, Default)]
pub(crate) struct Session(Mutex<Option<HeaderValue>>);

impl Session {
    pub(crate) fn starting_with(token: Option<&str>) -> Self {
        Self(Mutex::new(
            token.and_then(|token| HeaderValue::try_from(token).ok()),
        ))
    }

    pub(crate) fn token(&self) -> Option<String> {
        let current = self.current();
        let text = current.as_ref()?.to_str().ok()?;
        Some(text.to_owned())
    }

    /// Adds the token to a request, and returns it.
    pub(crate) fn put(&self, headers: &mut HeaderMap) -> Option<HeaderValue> {
        let token = self.current().clone()?;
        headers.insert(HEADER, token.clone());
        Some(token)
    }

    /// Stores the token of a response. It includes the token of the request, so it replaces that
    /// one. If another response has changed the token in the meantime, the two are merged. If the
    /// result is too large, the token of this response is kept.
    pub(crate) fn take(&self, sent: Option<&HeaderValue>, headers: &HeaderMap) {
        let Some(received) = headers.get(HEADER) else {
            return;
        };
        let mut current = self.current();
        let changed = current.as_ref().filter(|current| Some(*current) != sent);
        let token = changed.and_then(|current| joined(current, received));
        *current = Some(token.unwrap_or_else(|| received.clone()));
    }

    /// Merges a token from the body of a response into the session.
    pub(crate) fn join(&self, token: &str) {
        if let Ok(value) = HeaderValue::try_from(token) {
            let headers = HeaderMap::from_iter([(HEADER, value)]);
            self.take(None, &headers);
        }
    }

    fn current(&self) -> std::sync::MutexGuard<'_, Option<HeaderValue>> {
        self.0.lock().expect("no holder of the lock panics")
    }
}

fn joined(one: &HeaderValue, other: &HeaderValue) -> Option<HeaderValue> {
    let mut token = SessionToken::from_text(one.to_str().ok()?).ok()?;
    token.join(&SessionToken::from_text(other.to_str().ok()?).ok()?);
    let text = token.to_short_text()?;
    HeaderValue::try_from(text).ok()
}

#[cfg(test)]
mod tests {
    use grapevine_api::session::PartitionId;
    use grapevine_crdt::raw::{Dot, ReplicaId, Seq};

    use super::*;

    #[test]
    fn the_tokens_of_concurrent_answers_are_merged() {
        let token = |partition: u8| {
            let mut token = SessionToken::default();
            let dot = Dot::new(ReplicaId::from_bytes([partition; 16]), Seq::new(1));
            token.insert(PartitionId::new(partition), dot);
            token
        };
        let headers = |token: &SessionToken| {
            let value = HeaderValue::try_from(token.to_text()).expect("a token is ASCII");
            HeaderMap::from_iter([(HEADER, value)])
        };
        let session = Session::default();
        // Both requests are sent before the first response arrives.
        session.take(None, &headers(&token(1)));
        session.take(None, &headers(&token(2)));
        let current = session.token().expect("the session has a token");
        let current = SessionToken::from_text(&current).expect("the token is valid");
        let mut both = token(1);
        both.join(&token(2));
        assert_eq!(current, both);
    }
}
