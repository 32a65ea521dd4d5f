//! The last-writer-wins register.

use serde::{Deserialize, Serialize};

use crate::{
    Replica,
    raw::{Deadline, OrMapView},
    state::{NOW_MS, State},
    traits::forward_to_field,
};

/// One value. Of concurrent changes, the later one wins.
///
/// ```
/// use grapevine_crdt::{Crdt, LwwRegister, Replica};
///
/// let (mut ann, mut bob) = (Replica::new(|| 1), Replica::new(|| 2));
/// let (mut here, mut there) = (LwwRegister::new(), LwwRegister::new());
/// here.set(&mut ann, "light");
/// there.set(&mut bob, "dark");
/// here.merge(&there);
/// assert_eq!(here.get(), Some(&"dark"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LwwRegister<T>(State<(), T>);

forward_to_field!(LwwRegister<T>, T);

impl<T> LwwRegister<T> {
    /// Replaces the value.
    pub fn set(&mut self, replica: &mut Replica, value: T) {
        self.write(replica, Some(value));
    }

    /// Removes the value.
    pub fn clear(&mut self, replica: &mut Replica) {
        self.write(replica, None);
    }

    /// Returns the value, if there is one.
    #[must_use]
    pub fn get(&self) -> Option<&T> {
        self.0.values(&()).first().copied()
    }

    fn write(&mut self, replica: &mut Replica, value: Option<T>) {
        let content = value.is_some().then(|| (Vec::new(), Deadline::Never));
        self.0.write(replica, (), value, |entity, dot, time| {
            let map = OrMapView::new(entity);
            let mut write = map.write(dot, time, NOW_MS);
            write.set_register(content);
            write.finish()
        });
    }
}
