//! Deletes a whole set or a whole topic. A large one takes several commits.

use std::sync::Arc;

use derive_more::Constructor;
use grapevine_api::MAX_MEMBERS_PER_WRITE;
use grapevine_data::{
    Caller, Page, Preconditions, Reply, ServiceError, SetCommand, TopicCommand, Write,
};
use grapevine_model::{Topic, set::SetKey};

use crate::{Reads, Session, Writes};

/// Deletes items that have many entities.
#[derive(Constructor)]
pub struct LargeDeletions {
    reads: Arc<Reads>,
    writes: Arc<Writes>,
}

impl LargeDeletions {
    /// Removes all members of a set that this node holds now. A large set takes several commits.
    /// The first one checks the preconditions. Returns the new session token.
    pub async fn delete_set(
        &self,
        caller: &Caller,
        session: Session,
        key: SetKey,
        preconditions: Preconditions,
    ) -> Result<String, ServiceError> {
        let (mut token, mut next) = self
            .delete_members(caller, session, &key, None, preconditions)
            .await?;
        while next.is_some() {
            let session = Session::parse(Some(&token))?;
            // Most errors would tell the client that nothing was written.
            (token, next) = self
                .delete_members(caller, session, &key, next, Preconditions::default())
                .await
                .map_err(|error| {
                    ServiceError::Unavailable(format!(
                        "only a part of the set was deleted: {error}"
                    ))
                })?;
        }
        Ok(token)
    }

    /// Removes one page of members. Returns the session token, and the cursor of the next page.
    async fn delete_members(
        &self,
        caller: &Caller,
        session: Session,
        key: &SetKey,
        after: Option<String>,
        preconditions: Preconditions,
    ) -> Result<(String, Option<String>), ServiceError> {
        let reader = self
            .reads
            .read_partition(caller, &session, key.id().partition());
        let mut reader = reader.await?.without_read_audit();
        // Expired members are removed too, because another node may have renewed them.
        reader.now_ms = 0;
        let members = reader.members(key.clone(), after, MAX_MEMBERS_PER_WRITE, |member| {
            Ok(member.bytes.clone().unwrap_or_default())
        });
        let Page { items, next } = members.await?;
        let write = Write {
            id: key.id(),
            command: SetCommand::Remove(key.clone(), items).into(),
            preconditions,
        };
        let (_reply, token) = self.writes.write(caller, session, write).await?;
        Ok((token, next))
    }

    /// Deletes the settings of a topic, and the messages that this node has now. A large topic
    /// takes several commits. The first one checks the preconditions. Returns the new session
    /// token.
    pub async fn delete_topic(
        &self,
        caller: &Caller,
        session: Session,
        topic: &Topic,
        preconditions: Preconditions,
    ) -> Result<String, ServiceError> {
        let step = |before| Write::new(topic.settings_id(), TopicCommand::DeleteTopic { before });
        let first = Write {
            preconditions,
            ..step(None)
        };
        let (mut reply, mut token) = self.writes.write(caller, session, first).await?;
        while let Reply::PartlyDeleted(cursor) = reply {
            let session = Session::parse(Some(&token))?;
            // Most errors would tell the client that nothing was written.
            (reply, token) = self
                .writes
                .write(caller, session, step(Some(cursor)))
                .await
                .map_err(|error| {
                    let detail = format!("only a part of the topic was deleted: {error}");
                    ServiceError::Unavailable(detail)
                })?;
        }
        Ok(token)
    }
}
