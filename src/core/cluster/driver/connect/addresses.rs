//! The addresses that the layers above give the driver to dial.

use std::collections::BTreeSet;

/// The addresses (`host:port`) at which peers may be.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Addresses {
    /// In the order of the settings.
    pub(crate) seeds: Vec<String>,
    /// Those that are no seeds.
    pub(crate) members: BTreeSet<String>,
}

impl Addresses {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &String> {
        self.seeds.iter().chain(&self.members)
    }
}
