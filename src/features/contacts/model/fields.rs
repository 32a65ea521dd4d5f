//! The parts of a contact, their limits, and how they are stored.

pub(crate) mod address_parts;
pub(crate) mod attributes;
pub mod card_data;
pub(crate) mod element;
pub(crate) mod entries;
pub mod membership;
pub(crate) mod name_parts;
pub mod photo;
pub(crate) mod raw_property;
pub(crate) mod rules;
