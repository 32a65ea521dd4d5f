//! The space that the hints of each user take, so that one user cannot take all of it.

use std::collections::BTreeMap;

use grapevine_model::GrantId;

use super::hint::HintId;

/// A user gets one of this many parts of the space for hints.
const PARTS: u64 = 8;

/// The user of each hint, and the bytes of each user.
#[derive(Default)]
pub(super) struct UserSpace {
    users: BTreeMap<HintId, GrantId>,
    bytes: BTreeMap<GrantId, u64>,
}

impl UserSpace {
    /// Counts a hint. Returns false if it does not fit into the user's part of `max_bytes`.
    pub(super) fn try_add(
        &mut self,
        user: GrantId,
        id: HintId,
        bytes: u64,
        max_bytes: u64,
    ) -> bool {
        let total = self.bytes.get(&user).unwrap_or(&0) + bytes;
        let fits = total <= max_bytes / PARTS;
        if fits {
            self.users.insert(id, user);
            self.bytes.insert(user, total);
        }
        fits
    }

    pub(super) fn remove(&mut self, id: HintId, bytes: u64) {
        if let Some(user) = self.users.remove(&id)
            && let Some(total) = self.bytes.remove(&user)
            && total > bytes
        {
            self.bytes.insert(user, total - bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivered_hint_frees_the_space_of_its_user() {
        let mut space = UserSpace::default();
        let user = GrantId::default();
        let [first, second] = [1, 2].map(HintId::new);
        assert!(space.try_add(user, first, 60, 800));
        assert!(!space.try_add(user, second, 60, 800));
        space.remove(first, 60);
        assert!(space.try_add(user, second, 60, 800));
    }
}
