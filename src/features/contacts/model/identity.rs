//! Decides which contact an imported card belongs to, and what it changes there.
//!
//! - `card` derives the ids that a card can have. They are the same on every node.
//! - `person` checks that a contact with such an id is the same person.
//! - `record` remembers the imported cards in the contact, and `facts` their values.
//! - `past` finds the values of a vCard that the contact has had before.
//! - `update` applies only the values that the file has changed.
//! - `damage` tells an edit from the changes that a spreadsheet makes on its own.

mod card;
pub(crate) mod damage;
pub(crate) mod facts;
pub(crate) mod past;
pub(crate) mod person;
pub(crate) mod record;
pub(crate) mod uid;
pub(crate) mod update;

pub use crate::identity::uid::id_of_uid;
pub use card::CardIdentity;
pub(crate) use card::CardText;
pub use past::ContactPast;
pub use person::Evidence;
pub use record::ImportedCards;
