//! A set as a whole: its size and its deadlines at one time.

use grapevine_crdt::raw::{Entity, GenerationId, SharedLifetimes};

use crate::{FamilySize, Generations, generations};

/// The facts about a set that need no reading of its members.
#[derive(Clone, Debug)]
pub struct SetState {
    size: FamilySize,
    lifetimes: SharedLifetimes,
    now_ms: u64,
}

impl SetState {
    /// Creates the state at `now_ms`. `lifetimes` is the entity [`SetKey::id`](super::SetKey::id).
    #[must_use]
    pub fn new(size: FamilySize, lifetimes: Entity, now_ms: u64) -> Self {
        Self {
            size,
            lifetimes: SharedLifetimes::new(lifetimes),
            now_ms,
        }
    }

    /// Returns the number of members.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size.count(|id| self.is_live(id))
    }

    /// Returns a hash of the members. It does not depend on who added them, or when.
    #[must_use]
    pub fn members_hash(&self) -> u128 {
        self.size.key_hash(|id| self.is_live(id))
    }

    /// Returns the number of stored members, expired ones included.
    #[must_use]
    pub fn stored(&self) -> u64 {
        self.size.count(|_| true)
    }

    /// Returns true if the entity of a member has a value that has not expired.
    #[must_use]
    pub fn contains(&self, member: &Entity) -> bool {
        generations(member).into_iter().any(|id| self.is_live(id))
    }

    /// Returns the generation that new members join; `None` if the set is absent.
    #[must_use]
    pub fn generation(&self) -> Option<GenerationId> {
        let live = self.in_use().into_iter().filter(|id| self.is_live(*id));
        live.max_by_key(|id| (self.lifetimes.deadline(*id), *id))
    }

    /// Returns the time at which the last member expires, in milliseconds since 1970.
    #[must_use]
    pub fn expires_ms(&self) -> Option<u64> {
        self.lifetimes.deadline(self.generation()?).unix_ms()
    }

    /// Returns the generations of the stored members.
    #[must_use]
    pub fn in_use(&self) -> Generations {
        self.size.generations()
    }

    /// Returns the deadlines of the generations.
    #[must_use]
    pub const fn lifetimes(&self) -> &SharedLifetimes {
        &self.lifetimes
    }

    fn is_live(&self, generation: GenerationId) -> bool {
        self.lifetimes.is_live(generation, self.now_ms)
    }
}
