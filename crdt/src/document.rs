//! A CRDT with its version: the thing that a program edits, saves and sends.
//!
//! Invariant: the value has the effect of each change in the version. Nested values have no version
//! of their own, so a document with many of them stays small.

use std::{fmt, ops::Deref};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::{Crdt, DocumentWriter, Replica, Version};

/// Begins each saved document. Change it whenever the saved form of any type changes.
const FORMAT: &str = "crdt/1";

/// One copy of a replicated value, or a delta between two copies.
///
/// It dereferences to the value, so you read it directly. Two documents are equal if they have the
/// same changes and show the same value.
///
/// ```
/// use grapevine_crdt::{Document, OrSet, Replica};
///
/// let mut me = Replica::new(|| 1_000);
/// let mut list = Document::<OrSet<String>>::new();
/// list.edit(&mut me, |list, writer| list.insert(writer, "milk".to_owned()));
///
/// let saved = serde_json::to_string(&list)?;
/// let loaded: Document<OrSet<String>> = serde_json::from_str(&saved)?;
/// assert!(loaded.contains("milk"));
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Debug, Default)]
pub struct Document<T> {
    version: Version,
    /// The changes whose tombstones may be gone.
    compacted: Version,
    value: T,
}

impl<T: Crdt> Document<T> {
    /// Returns a document that nobody has changed.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Changes the value, and returns the result of `edit`.
    ///
    /// Use only methods that take the writer. If you assign to a CRDT or move it, the other copies
    /// never learn of that.
    pub fn edit<R>(
        &mut self,
        replica: &mut Replica,
        edit: impl FnOnce(&mut T, &mut DocumentWriter<'_>) -> R,
    ) -> R {
        edit(&mut self.value, &mut replica.writer(&mut self.version))
    }

    /// Names the changes that this copy has.
    #[must_use]
    pub fn version(&self) -> &Version {
        &self.version
    }

    /// Returns the changes that a copy with the version `since` lacks.
    ///
    /// A copy that is older than the last [compaction](Self::compact) gets the whole document.
    /// A copy that has missed a delta also gets the later changes of that writer again.
    #[must_use]
    pub fn delta(&self, since: &Version) -> Self {
        if !since.includes(&self.compacted) {
            return self.clone();
        }
        // A change in a gap may live on only in a later change of its replica, so send those too.
        let since = since.prefixes();
        Self {
            version: self.version.difference(&since),
            compacted: Version::default(),
            value: self.value.delta(&since),
        }
    }

    /// Adds the changes of `other`, which is another copy or a delta.
    ///
    /// Returns true if anything was new, so that the document needs to be saved again.
    pub fn merge(&mut self, other: &Self) -> bool {
        if !self.version.includes(&other.compacted) {
            self.adopt_compaction(other);
        }
        // Known changes are left out, because a late delta must not bring a removed value back.
        let unknown = other.value.delta(&self.version.prefixes());
        let has_changed = self.value.merge(unknown) || !self.version.includes(&other.version);
        self.version = self.version.union(&other.version);
        has_changed
    }

    /// Forgets the removed keys and replaced values that all copies know about.
    ///
    /// `others` has a version of each other copy, such as the one from your last exchange with it.
    /// A copy that is not listed still catches up, for example a new device, or a backup that a
    /// program loads at its start.
    ///
    /// **List each copy that a running [`Replica`] has counted in, and may edit again.** Otherwise
    /// a counter that was reset or removed here can end with different values on different copies.
    ///
    /// ```
    /// use grapevine_crdt::{Document, OrSet, Replica};
    ///
    /// let mut me = Replica::new(|| 1_000);
    /// let mut laptop = Document::<OrSet<&str>>::new();
    /// laptop.edit(&mut me, |list, writer| list.insert(writer, "milk"));
    /// laptop.edit(&mut me, |list, writer| list.remove(writer, "milk"));
    /// let phone = laptop.clone();
    ///
    /// laptop.compact([phone.version()])?;
    /// assert!(!serde_json::to_string(&laptop)?.contains("milk"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If one of the versions has a change that this copy lacks.
    pub fn compact<'a>(
        &mut self,
        others: impl IntoIterator<Item = &'a Version>,
    ) -> Result<(), MissingChangesError> {
        let mut stable = self.version.clone();
        for other in others {
            // The missing change may be a count that continues a slot, and needs the slot's reset.
            if !self.version.includes(other) {
                return Err(MissingChangesError);
            }
            stable = stable.intersection(other);
        }
        let stable = stable.prefixes();
        self.value.compact(&stable);
        self.compacted = self.compacted.union(&stable);
        Ok(())
    }

    /// Drops all that `other` has compacted away, because no tombstone will tell this copy.
    fn adopt_compaction(&mut self, other: &Self) {
        let remaining = Version::from_dots(other.value.dots());
        let dropped = other.compacted.difference(&remaining);
        // Maps index a local edit by its first dot, but `dropped` can have only a part of an edit.
        // A clone has new indexes, with the real dots.
        let reindexed = self.clone().value;
        self.value = reindexed.delta(&dropped);
        self.compacted = self.compacted.union(&other.compacted);
    }
}

impl<T> Deref for Document<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Crdt> Clone for Document<T> {
    fn clone(&self) -> Self {
        Self {
            version: self.version.clone(),
            compacted: self.compacted.clone(),
            value: self.value.delta(&Version::default()),
        }
    }
}

impl<T: PartialEq> PartialEq for Document<T> {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version && self.value == other.value
    }
}

impl<T: Eq> Eq for Document<T> {}

impl<T: Serialize> Serialize for Document<T> {
    /// Writes the format, the two parts of the version, and the value.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let recent = self.version.difference(&self.compacted);
        (FORMAT, &self.compacted, recent, &self.value).serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Document<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (FormatTag, compacted, recent, value) = Deserialize::deserialize(deserializer)?;
        Ok(Self {
            version: Version::union(&compacted, &recent),
            compacted,
            value,
        })
    }
}

/// Refuses another format before the rest of the document is read.
struct FormatTag;

impl<'de> Deserialize<'de> for FormatTag {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match String::deserialize(deserializer)?.as_str() {
            FORMAT => Ok(Self),
            other => Err(de::Error::custom(format_args!(
                "the document has the format {other:?}, but this program reads {FORMAT:?}"
            ))),
        }
    }
}

/// A document was not compacted, because it lacks changes of another copy. It has not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MissingChangesError;

impl fmt::Display for MissingChangesError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("another copy has changes that this one lacks; merge them first")
    }
}

impl std::error::Error for MissingChangesError {}
