//! The report on one card of an import.

use grapevine_api::{CardReport, CardStatus, ImportCounts};
use grapevine_contacts_model::{Card, Change, RejectedCard, vcard::edit::CardOwner};
use grapevine_service::ServiceError;

/// Returns the report on a card that changes nothing in its contact.
pub(super) fn report(index: usize, owner: &CardOwner, card: &Card) -> CardReport {
    CardReport {
        index,
        id: Some(owner.id.clone()),
        name: Some(card.draft.name.clone()),
        status: CardStatus::Unchanged,
        taken: card.taken_names.clone(),
        kept: card.raw.iter().map(|raw| raw.property.clone()).collect(),
        rejected: card.rejected.clone(),
        problem: None,
        edited_since: false,
        contact: None,
    }
}

/// Adds the effect of a card to its report.
pub(super) fn complete(
    report: CardReport,
    change: Result<Change, ServiceError>,
) -> Result<CardReport, ServiceError> {
    let status = match change {
        Ok(Change::Created) => CardStatus::Created,
        Ok(Change::Updated) => CardStatus::Updated,
        Ok(Change::Unchanged) => CardStatus::Unchanged,
        Err(ServiceError::Invalid { detail, .. }) => {
            return Ok(CardReport {
                status: CardStatus::Rejected,
                taken: Vec::new(),
                kept: Vec::new(),
                rejected: Vec::new(),
                problem: Some(detail),
                ..report
            });
        }
        Err(error) => return Err(error),
    };
    Ok(CardReport { status, ..report })
}

/// The report on a card that does not become a contact.
pub(super) fn unread(index: usize, card: RejectedCard) -> CardReport {
    let is_group = card.group.is_some();
    CardReport {
        index,
        id: None,
        name: card.group,
        status: if is_group {
            CardStatus::Group
        } else {
            CardStatus::Rejected
        },
        taken: card.taken_names,
        kept: Vec::new(),
        rejected: card.rejected,
        problem: (!is_group).then_some(card.problem),
        edited_since: false,
        contact: None,
    }
}

pub(super) fn count(counts: &mut ImportCounts, card: &CardReport) {
    let count = match card.status {
        CardStatus::Created => &mut counts.created,
        CardStatus::Updated => &mut counts.updated,
        CardStatus::Unchanged => &mut counts.unchanged,
        CardStatus::Group => &mut counts.groups,
        CardStatus::Rejected => &mut counts.rejected,
    };
    *count += 1;
    if card.status != CardStatus::Rejected {
        counts.rejected_values += card.rejected.len();
    }
}
