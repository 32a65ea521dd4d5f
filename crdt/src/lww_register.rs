//! The last-writer-wins register.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    Crdt, DocumentWriter, Version,
    primitives::{Dot, Register, RegisterWrite, Timestamp},
    tombstones::{Tombstone, Tombstones},
};

/// One value. Of concurrent values, the later one wins, and the others stay as conflicts.
///
/// ```
/// use grapevine_crdt::{Document, LwwRegister, Replica};
///
/// let mut ann = Replica::new(|| 1_000);
/// let mut bob = Replica::new(|| 2_000);
/// let mut here = Document::<LwwRegister<&str>>::new();
/// let mut there = here.clone();
/// here.edit(&mut ann, |theme, writer| theme.set(writer, "light"));
/// there.edit(&mut bob, |theme, writer| theme.set(writer, "dark"));
/// here.merge(&there);
/// assert_eq!(here.get(), Some(&"dark"));
/// assert!(here.conflicts().eq([&"light"]));
/// ```
pub struct LwwRegister<T> {
    writes: Option<Register<Write<T>>>,
    tombstones: Tombstones,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Write<T> {
    pub(crate) dot: Dot,
    pub(crate) time: Timestamp,
    pub(crate) value: T,
}

impl<T> RegisterWrite for Write<T> {
    fn dot(&self) -> Dot {
        self.dot
    }

    fn rank(&self) -> u64 {
        self.time.as_u64()
    }

    /// A replica has seen its own earlier writes. Those of other replicas get a tombstone.
    fn replaces(&self, dot: Dot) -> bool {
        self.dot.replica == dot.replica && self.dot.seq > dot.seq
    }
}

impl<T> LwwRegister<T> {
    /// Returns the value, if there is one.
    #[must_use]
    pub fn get(&self) -> Option<&T> {
        self.writes().next().map(|write| &write.value)
    }

    /// Returns the values that lost to a concurrent one, the latest first.
    pub fn conflicts(&self) -> impl Iterator<Item = &T> {
        self.writes().skip(1).map(|write| &write.value)
    }

    /// Replaces the value and its conflicts. Returns the old value.
    pub fn set(&mut self, writer: &mut DocumentWriter<'_>, value: T) -> Option<T> {
        let seen = self.writes().next().map(|write| write.time);
        let write = Write {
            dot: writer.next_dot(),
            time: writer.next_time(seen.unwrap_or_default()),
            value,
        };
        self.replace(write.dot, Some(write))
    }

    /// Removes the value and its conflicts, and returns the value. A concurrent value stays.
    pub fn take(&mut self, writer: &mut DocumentWriter<'_>) -> Option<T> {
        self.get()?;
        self.replace(writer.next_dot(), None)
    }

    pub(crate) fn from_parts(
        writes: impl IntoIterator<Item = Write<T>>,
        tombstones: Tombstones,
    ) -> Self {
        let mut register = Self {
            writes: None,
            tombstones,
        };
        for write in writes {
            register.merge_write(write);
        }
        register
    }

    pub(crate) fn writes(&self) -> impl Iterator<Item = &Write<T>> {
        self.writes.iter().flat_map(Register::iter)
    }

    pub(crate) fn tombstones(&self) -> &Tombstones {
        &self.tombstones
    }

    /// Cancels all writes by the change `dot`, and stores `new`. Returns the old value.
    fn replace(&mut self, dot: Dot, new: Option<Write<T>>) -> Option<T> {
        for old in self.writes.iter().flat_map(Register::iter) {
            if new.as_ref().is_none_or(|new| !new.replaces(old.dot)) {
                self.tombstones.insert(Tombstone {
                    target: old.dot,
                    cancelled_by: dot,
                    baseline: (),
                });
            }
        }
        let old = std::mem::replace(&mut self.writes, new.map(Register::new))?;
        old.into_writes().next().map(|write| write.value)
    }

    fn merge_write(&mut self, write: Write<T>) -> bool {
        if self.tombstones.cancels(write.dot) {
            return false;
        }
        if let Some(writes) = &mut self.writes {
            return writes.merge(write);
        }
        self.writes = Some(Register::new(write));
        true
    }
}

impl<T: Clone> Crdt for LwwRegister<T> {
    fn merge(&mut self, other: Self) -> bool {
        let mut has_changed = self.tombstones.merge(other.tombstones);
        if let Some(writes) = self.writes.take() {
            self.writes = writes.filter(|write| !self.tombstones.cancels(write.dot));
        }
        for write in other.writes.into_iter().flat_map(Register::into_writes) {
            has_changed |= self.merge_write(write);
        }
        has_changed
    }

    fn delta(&self, since: &Version) -> Self {
        let writes = self.writes().filter(|write| !since.contains(write.dot));
        Self::from_parts(writes.cloned(), self.tombstones.delta(since))
    }

    fn clear(&mut self, writer: &mut DocumentWriter<'_>) {
        self.take(writer);
    }

    fn is_cleared(&self) -> bool {
        self.writes.is_none()
    }

    fn compact(&mut self, stable: &Version) {
        self.tombstones = self.tombstones.delta(stable);
    }

    fn dots(&self) -> impl Iterator<Item = Dot> {
        self.writes()
            .map(|write| write.dot)
            .chain(self.tombstones.dots())
    }
}

impl<T> Default for LwwRegister<T> {
    fn default() -> Self {
        Self::from_parts([], Tombstones::default())
    }
}

impl<T: fmt::Debug> fmt::Debug for LwwRegister<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(formatter)
    }
}

impl<T: PartialEq> PartialEq for LwwRegister<T> {
    fn eq(&self, other: &Self) -> bool {
        self.get() == other.get()
    }
}

impl<T: Eq> Eq for LwwRegister<T> {}

impl<T: Serialize> Serialize for LwwRegister<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.writes().collect::<Vec<_>>(), &self.tombstones).serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for LwwRegister<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (writes, tombstones): (Vec<_>, _) = Deserialize::deserialize(deserializer)?;
        Ok(Self::from_parts(writes, tombstones))
    }
}
