//! Two devices edit one contact without a connection, and then merge.
use grapevine_crdt::{Crdt, LwwMap, Replica};

fn main() {
    // A real program reads the time of day here, in milliseconds.
    let mut ann = Replica::new(|| 1_000);
    let mut bob = Replica::new(|| 2_000);
    let mut laptop = LwwMap::new();
    laptop.insert(&mut ann, "name", "Ada");
    let mut phone = laptop.clone();

    laptop.insert(&mut ann, "city", "London");
    laptop.insert(&mut ann, "name", "Ada Byron");
    phone.insert(&mut bob, "name", "Ada Lovelace");

    laptop.merge(&phone.delta(&laptop.version()));
    phone.merge(&laptop.delta(&phone.version()));
    assert_eq!(laptop, phone);
    assert_eq!(phone.get("name"), Some(&"Ada Lovelace"));
    assert!(phone.conflicts("name").eq([&"Ada Byron"]));
}
