//! The rounds in which a node changes from an old secret to a new one.
//!
//! The secrets of the node are the only state. The old secret is listed as retired from the first
//! round on. This shows which of the two is the old one, and that no person is making the change.
//!
//! | after round | secrets |
//! |---|---|
//! | 1 | `OLD NEW retired:OLD` |
//! | 2 | `NEW OLD retired:OLD` |
//! | 3 | `NEW retired:OLD` |
//!
//! Open links stay during a rotation: from the second round on, they count as links with the new
//! secret. A change by hand closes them.

use serde::{Deserialize, Serialize};

use super::{Fingerprint, Secret, Secrets};

const PROOF_CONTEXT: &str = "grapevine 2026 cluster secret proof";

/// The change from one secret to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rotation {
    /// The secret that is replaced.
    pub old: Fingerprint,
    /// Its successor.
    pub new: Fingerprint,
}

/// The progress of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationState {
    /// The node accepts only this secret: before round 1, or after round 3.
    Idle(Fingerprint),
    /// After round 1: it sends with the old secret, and accepts the new one too.
    AcceptsNew(Rotation),
    /// After round 2: it sends with the new secret, and accepts the old one too.
    SendsNew(Rotation),
}

/// Shows that its sender has a secret, without revealing that secret.
#[derive(Clone, Serialize, Deserialize)]
pub struct SecretProof([u8; 32]);

impl SecretProof {
    /// Returns the proof of `secret`.
    #[must_use]
    pub fn new(secret: &Secret) -> Self {
        Self(blake3::derive_key(PROOF_CONTEXT, secret.bytes()))
    }

    fn matches(&self, secret: &Secret) -> bool {
        // Hashes are compared in constant time.
        blake3::Hash::from_bytes(self.0) == Self::new(secret).0
    }
}

impl core::fmt::Debug for SecretProof {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("SecretProof")
    }
}

impl Secrets {
    /// Returns the progress of this node; `None` without a secret, and during a manual change.
    #[must_use]
    pub fn rotation_state(&self) -> Option<RotationState> {
        let rotation = |old: &Secret, new: &Secret| {
            let is_marked = self.retired.first() == Some(old) && old.lineage() == new.lineage();
            is_marked.then(|| Rotation {
                old: old.fingerprint(),
                new: new.fingerprint(),
            })
        };
        match &self.accepted[..] {
            [Some(secret)] => Some(RotationState::Idle(secret.fingerprint())),
            [Some(first), Some(second)] => rotation(first, second)
                .map(RotationState::AcceptsNew)
                .or_else(|| rotation(second, first).map(RotationState::SendsNew)),
            _ => None,
        }
    }

    /// Returns true if a person has given this node two secrets. One of them may be stolen, so the
    /// other must not be sent to any node.
    #[must_use]
    pub fn is_in_manual_change(&self) -> bool {
        !self.is_empty() && self.rotation_state().is_none()
    }

    /// Returns the accepted or retired secret with this fingerprint.
    #[must_use]
    pub fn find(&self, fingerprint: Fingerprint) -> Option<&Secret> {
        let mut secrets = self.accepted.iter().flatten().chain(&self.retired);
        secrets.find(|secret| secret.fingerprint() == fingerprint)
    }

    /// Returns the new secret of a rotation in progress, for a node that has the old one.
    #[must_use]
    pub fn new_secret(&self, proof: &SecretProof) -> Option<&Secret> {
        match self.rotation_state()? {
            RotationState::Idle(_) => None,
            RotationState::AcceptsNew(rotation) | RotationState::SendsNew(rotation) => {
                let old = self.find(rotation.old)?;
                self.find(rotation.new).filter(|_| proof.matches(old))
            }
        }
    }

    /// Returns the secrets after round 1, if `proof` is that of the old secret and `new` is a
    /// successor of it. It replaces another new secret, unless this node already sends with that.
    #[must_use]
    pub fn after_first_round(&self, proof: &SecretProof, new: &Secret) -> Option<Self> {
        let old = match self.rotation_state()? {
            RotationState::Idle(old) | RotationState::AcceptsNew(Rotation { old, .. }) => old,
            RotationState::SendsNew(_) => return None,
        };
        let old = self.find(old)?;
        let earlier = self.retired.iter().filter(|secret| *secret != old);
        (proof.matches(old) && new != old && new.lineage() == old.lineage()).then(|| Self {
            accepted: vec![Some(old.clone()), Some(new.clone())],
            retired: [old].into_iter().chain(earlier).cloned().collect(),
        })
    }

    /// Returns the secrets after round 2 or 3, if a rotation is in progress.
    #[must_use]
    pub fn after_next_round(&self) -> Option<Self> {
        let mut next = self.clone();
        match self.rotation_state()? {
            RotationState::Idle(_) => return None,
            RotationState::AcceptsNew(_) => next.accepted.reverse(),
            RotationState::SendsNew(_) => next.accepted.truncate(1),
        }
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_with_the_old_secret_sets_or_gets_the_new_one() {
        let old = Secret::random();
        let new = old.successor();
        let proof = SecretProof::new(&old);
        let forgery = SecretProof::new(&old.successor());
        let idle = Secrets::new(vec![old]).expect("one secret");
        assert_eq!(idle.after_first_round(&forgery, &new), None);
        assert_eq!(idle.after_first_round(&proof, &Secret::random()), None);
        let first = idle.after_first_round(&proof, &new).expect("round 1");
        assert_eq!(first.new_secret(&forgery), None);
        assert_eq!(first.new_secret(&proof), Some(&new));
        let second = first.after_next_round().expect("round 2");
        assert_eq!(second.after_first_round(&proof, &new.successor()), None);
        let third = second.after_next_round().expect("round 3");
        assert_eq!(third.new_secret(&proof), None);
        assert_eq!((third.keys("").len(), third.backup_keys().len()), (1, 2));
    }

    #[test]
    fn the_secrets_of_a_manual_change_are_neither_sent_nor_changed() {
        let old = Secret::random();
        let proof = SecretProof::new(&old);
        let routine = format!("{} {}", *old.reveal(), *old.successor().reveal());
        let after_theft = format!(
            "{0} {1} retired:{0}",
            *old.reveal(),
            *Secret::random().reveal()
        );
        for text in [routine, after_theft] {
            let secrets = Secrets::parse(&text).expect("two secrets");
            assert!(secrets.is_in_manual_change());
            assert_eq!(secrets.new_secret(&proof), None);
            assert_eq!(secrets.after_first_round(&proof, &old.successor()), None);
            assert_eq!(secrets.after_next_round(), None);
        }
    }
}
