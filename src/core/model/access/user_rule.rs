//! The rules that an admin sets for single users: blocks and quotas.
//!
//! Each rule is one register with a number, in the collection of the access tokens. So every node
//! has it, also with a layout, and it is in backups but not in dumps. The latest write wins. A new
//! epoch of the tokens changes no rule, because revoking all tokens must not unblock anybody.

use grapevine_crdt::raw::{Dot, Entity, FieldCell, Timestamp};

use crate::{Collection, EntityId, InvalidKey, data::register::Register};

const VALUE: Register = Register::new("rule");

/// A kind of rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserRule {
    /// Its subject is a user. Its value is the time of the block, in milliseconds since 1970.
    Block,
    /// Its subject is a prefix. Its value is the quota in bytes.
    Quota,
}

impl UserRule {
    /// Returns the text before the subject in the key of a rule. It sorts after every grant id.
    #[must_use]
    pub const fn key_prefix(self) -> &'static str {
        match self {
            Self::Block => "~block/",
            Self::Quota => "~quota/",
        }
    }

    /// Returns the entity that stores the rule for `subject`. Fails if that is too long.
    pub fn entity_id(self, subject: &str) -> Result<EntityId, InvalidKey> {
        EntityId::new(Collection::Tokens, [self.key_prefix(), subject].concat())
    }

    /// Returns the subject, if the entity `id` of the tokens stores a rule of this kind.
    #[must_use]
    pub fn subject(self, id: &EntityId) -> Option<&str> {
        id.key().strip_prefix(self.key_prefix())
    }

    /// Returns the value of a rule; `None` if it was never set, or was removed.
    #[must_use]
    pub fn read(entity: &Entity) -> Option<u64> {
        VALUE.read(entity)
    }

    /// Returns the cells of the write `dot` at `time` that sets or removes a rule.
    #[must_use]
    pub fn write(entity: &Entity, value: Option<u64>, dot: Dot, time: Timestamp) -> Vec<FieldCell> {
        match value {
            Some(value) => vec![VALUE.put(&value, dot, time)],
            None => VALUE.remove(entity, dot, time),
        }
    }
}
