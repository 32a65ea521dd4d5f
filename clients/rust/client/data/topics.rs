//! The operations on topics, and the feed of changes.

use grapevine_api::Where;

use crate::{
    client::Client,
    connection::call::{Call, escaped, retry_key},
    error::Result,
    feed::Feed,
    list::List,
};

pub use grapevine_api::{Change, Message, MessageBody, TopicSettings};

/// The operations on topics.
#[derive(Clone, Copy, Debug)]
pub struct Topics<'a>(pub(crate) &'a Client);

impl Client {
    /// Follows the changes in `collection` of keys that start with `prefix`: from now on, or since
    /// a [position](Feed::position). When it returns, the feed has begun. So if you watch first and
    /// list then, you miss nothing.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Gone`](crate::ProblemKind::Gone) if the position is no longer valid.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn watch(
        &self,
        collection: Option<&str>,
        prefix: Option<&str>,
        since: Option<&str>,
    ) -> Result<Feed<Change>> {
        let call = Call::get("/v1/watch")
            .optional("collection", collection)
            .optional("prefix", prefix);
        Feed::open(self, [call.clone(), call], since).await
    }

    /// Like [`Self::watch`], for the maps that match `filter`. A map that stops matching comes with
    /// [`Change::left`].
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Gone`](crate::ProblemKind::Gone) if the position is no longer valid.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn watch_where(
        &self,
        prefix: &str,
        filter: &Where,
        since: Option<&str>,
    ) -> Result<Feed<Change>> {
        let call = Call::get("/v1/watch")
            .parameter("collection", "maps")
            .parameter("prefix", prefix)
            .parameter("where", filter);
        Feed::open(self, [call.clone(), call], since).await
    }

    /// Returns the operations on topics.
    #[must_use]
    pub fn topics(&self) -> Topics<'_> {
        Topics(self)
    }
}

impl Topics<'_> {
    /// Posts a message. Retries do not post it twice.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn post(&self, topic: &str, author: &str, body: &str) -> Result<Message> {
        self.post_once(topic, author, body, &retry_key()).await
    }

    /// Posts a message, exactly once for each `key`.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the key was used for another request.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn post_once(
        &self,
        topic: &str,
        author: &str,
        body: &str,
        key: &str,
    ) -> Result<Message> {
        let message = MessageBody::new(author, body);
        self.post_message(topic, &message, key).await
    }

    /// Like [`Self::post_once`], for a message that may have an encoding or a channel.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the key was used for another request.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn post_message(
        &self,
        topic: &str,
        message: &MessageBody,
        key: &str,
    ) -> Result<Message> {
        let call = Call::post(path(topic, "/messages"))
            .with_idempotency_key(key)?
            .json(message)?;
        self.0.send(call).await?.json()
    }

    /// Removes a message. A missing message is not an error.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn remove(&self, topic: &str, id: &str) -> Result<()> {
        let path = format!("{}/{}", path(topic, "/messages"), escaped(id));
        self.0.send(Call::delete(path)).await.map(drop)
    }

    /// Removes the settings of a topic, and the messages that the node has. A missing topic is not
    /// an error.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn delete(&self, topic: &str) -> Result<()> {
        // A retry through another node could remove newer messages.
        let call = Call::delete(path(topic, "")).unrepeatable();
        self.0.send(call).await.map(drop)
    }

    /// Lists the topics whose names begin with `prefix`, sorted by name.
    #[must_use]
    pub fn list(&self, prefix: &str) -> List<TopicSettings> {
        List::new(self.0, Call::get("/v1/topics").parameter("prefix", prefix))
    }

    /// Lists the messages of a topic, oldest first: all, or those since a time (RFC 3339).
    #[must_use]
    pub fn messages(&self, topic: &str, since: Option<&str>) -> List<Message> {
        let call = Call::get(path(topic, "/messages"));
        List::new(self.0, call.optional("since", since))
    }

    /// Like [`Self::messages`], but newest first.
    #[must_use]
    pub fn newest_messages(&self, topic: &str, since: Option<&str>) -> List<Message> {
        let call = Call::get(path(topic, "/messages")).parameter("order", "newest");
        List::new(self.0, call.optional("since", since))
    }

    /// Follows a topic. Returns the messages since a time (RFC 3339) or a
    /// [position](Feed::position), if it is given, and then each new message.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn follow(&self, topic: &str, since: Option<&str>) -> Result<Feed<Message>> {
        let again = Call::get(path(topic, "/stream"));
        let first = again.clone().optional("since", since);
        Feed::open(self.0, [first, again], None).await
    }
}

fn path(topic: &str, rest: &str) -> String {
    format!("/v1/topics/{}{rest}", escaped(topic))
}
