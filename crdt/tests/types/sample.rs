//! A tree of folders that has every type at every depth, and random changes to it.

use grapevine_crdt::{
    Crdt, DocumentWriter, GCounter, LwwMap, LwwRegister, OrMap, OrSet, PnCounter, impl_crdt,
};
use proptest::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Folder {
    pub(crate) visits: GCounter,
    pub(crate) balance: PnCounter,
    pub(crate) name: LwwRegister<u8>,
    pub(crate) settings: LwwMap<bool, u8>,
    pub(crate) tags: OrSet<bool>,
    pub(crate) children: OrMap<bool, Folder>,
}

impl_crdt!(Folder {
    visits,
    balance,
    name,
    settings,
    tags,
    children
});

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Action {
    Visit(u8),
    Add(i8),
    Reset,
    SetName(u8),
    TakeName,
    Insert(bool, u8),
    Remove(bool),
    Tag(bool),
    Untag(bool),
    RemoveChild(bool),
    Clear,
}

#[derive(Clone, Debug)]
pub(crate) struct Change {
    /// The keys from the root to the folder.
    pub(crate) path: Vec<bool>,
    pub(crate) action: Action,
}

impl Change {
    pub(crate) fn apply(&self, mut folder: &mut Folder, writer: &mut DocumentWriter<'_>) {
        for key in &self.path {
            folder = folder.children.update(writer, *key);
        }
        match self.action {
            Action::Visit(by) => folder.visits.increment(writer, by.into()),
            Action::Add(by) => folder.balance.add(writer, by.into()),
            Action::Reset => folder.balance.reset(writer),
            Action::SetName(name) => _ = folder.name.set(writer, name),
            Action::TakeName => _ = folder.name.take(writer),
            Action::Insert(key, value) => _ = folder.settings.insert(writer, key, value),
            Action::Remove(key) => _ = folder.settings.remove(writer, &key),
            Action::Tag(tag) => _ = folder.tags.insert(writer, tag),
            Action::Untag(tag) => _ = folder.tags.remove(writer, &tag),
            Action::RemoveChild(key) => _ = folder.children.remove(writer, &key),
            Action::Clear => folder.clear(writer),
        }
    }
}

pub(crate) fn changes() -> impl Strategy<Value = Change> {
    // Most changes have the same key, so that they meet.
    let key = || prop::bool::weighted(0.85);
    let action = prop_oneof![
        1 => any::<u8>().prop_map(Action::Visit),
        4 => any::<i8>().prop_map(Action::Add),
        2 => Just(Action::Reset),
        2 => any::<u8>().prop_map(Action::SetName),
        1 => Just(Action::TakeName),
        2 => (key(), any::<u8>()).prop_map(|(key, value)| Action::Insert(key, value)),
        1 => key().prop_map(Action::Remove),
        1 => key().prop_map(Action::Tag),
        1 => key().prop_map(Action::Untag),
        2 => key().prop_map(Action::RemoveChild),
        1 => Just(Action::Clear),
    ];
    (prop::collection::vec(key(), 0..3), action).prop_map(|(path, action)| Change { path, action })
}
