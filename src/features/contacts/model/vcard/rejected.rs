//! The report on a card that does not become a contact.

use grapevine_api::RejectedProperty;

/// A card that does not become a contact.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RejectedCard {
    /// The reason why it is rejected; empty if it is a group.
    pub problem: String,
    /// The name of the group, if the card is a group. Its members are then put into this group.
    pub group: Option<String>,
    /// The names of the properties that were used, one for each line.
    pub taken_names: Vec<String>,
    /// The properties that were not used, each with the reason.
    pub rejected: Vec<RejectedProperty>,
}

impl RejectedCard {
    /// A card with this `problem`, and the properties that were rejected before it was found.
    pub(crate) fn new(problem: String, rejected: Vec<RejectedProperty>) -> Self {
        Self {
            problem,
            rejected,
            ..Self::default()
        }
    }
}
