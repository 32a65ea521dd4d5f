//! Renames a group: first its card, and then the copies of the name in its members.
//!
//! If the request ends in between, the loop in `group_names` updates the other members.

use grapevine_api::GroupRename;
use grapevine_model::{Collection, PartitionSet, Role};
use grapevine_service::{Caller, Receipts, ServiceError, Session, Write};
use grapevine_store::Rows;

use crate::{
    ContactCommand, Contacts,
    commands::contact_id,
    search::{group_cards, groups_in_use},
};

impl Contacts {
    /// Renames a group, and returns the new session token.
    pub async fn rename_group(
        &self,
        caller: &Caller,
        session: Session,
        rename: GroupRename,
    ) -> Result<String, ServiceError> {
        caller.rights().require(Role::Write)?;
        caller
            .rights()
            .check_all_for(Role::Write, Collection::Contacts, "")?;
        // The background loop may update some members before this request does.
        self.confirmations
            .confirm_later(caller, PartitionSet::USER)?;
        let reader = self.reads.read(caller, &session).await?;
        let writes = caller
            .long_read(move || card_writes(&reader.view, &rename))
            .await?;
        let mut written = Receipts::default();
        for reply in self
            .writes
            .write_all(caller, &session, writes, &mut written)
            .await?
        {
            reply?;
        }
        self.recoveries
            .update_copies(caller, Collection::Contacts)
            .await?;
        self.sessions.token_after(caller, session, written).await
    }
}

/// Returns the writes to the cards of groups.
fn card_writes(rows: &dyn Rows, rename: &GroupRename) -> Result<Vec<Write>, ServiceError> {
    let mut groups = groups_in_use(rows, &rename.from)?;
    groups.extend(group_cards(rows, &rename.from)?);
    if groups.is_empty() {
        return Err(ServiceError::NotFound(
            "there is no group with this name".to_owned(),
        ));
    }
    if rename.from == rename.to {
        return Ok(Vec::new());
    }
    if !groups_in_use(rows, &rename.to)?.is_subset(&groups) {
        let detail = "another group has this name; choose a different one";
        return Err(ServiceError::conflict(Some("to"), detail));
    }
    let mut writes = Vec::new();
    // An empty group with the new name would get the members that are added later.
    for id in group_cards(rows, &rename.to)? {
        if !groups.contains(&id) {
            writes.push(Write::new(contact_id(id)?, ContactCommand::Delete));
        }
    }
    for id in groups {
        let command = ContactCommand::RenameGroup(rename.clone());
        writes.push(Write::new(contact_id(id)?, command));
    }
    Ok(writes)
}
