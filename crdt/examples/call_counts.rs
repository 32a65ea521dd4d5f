//! A contact book with a counter of calls for each person. Two devices edit it offline, and merge.
//!
//! `cargo run -p grapevine-crdt --example call_counts`

use std::{error::Error, time::UNIX_EPOCH};

use grapevine_crdt::{Document, GCounter, LwwRegister, OrMap, OrSet, Replica, impl_crdt};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Contact {
    name: LwwRegister<String>,
    phones: OrSet<String>,
    calls: GCounter,
}

impl_crdt!(Contact {
    name,
    phones,
    calls
});

type Book = Document<OrMap<u32, Contact>>;

const ADA: u32 = 1;

fn main() -> Result<(), Box<dyn Error>> {
    let mut ann = Replica::new(now_ms);
    let mut bob = Replica::new(now_ms);
    let mut laptop = Book::new();
    let mut phone = Book::new();

    laptop.edit(&mut ann, |book, writer| {
        let ada = book.update(writer, ADA);
        ada.name.set(writer, "Ada Byron".to_owned());
        ada.calls.increment(writer, 5);
    });
    send(&laptop, &mut phone)?;

    // Now the devices have no connection.
    laptop.edit(&mut ann, |book, writer| {
        let ada = book.update(writer, ADA);
        ada.name.set(writer, "Ada Lovelace".to_owned());
        ada.calls.increment(writer, 3);
    });
    phone.edit(&mut bob, |book, writer| {
        let ada = book.update(writer, ADA);
        ada.phones.insert(writer, "020 7946 0001".to_owned());
        ada.calls.increment(writer, 2);
    });

    send(&laptop, &mut phone)?;
    send(&phone, &mut laptop)?;
    assert_eq!(laptop, phone);
    assert_eq!(laptop[&ADA].calls.value(), 10);
    println!("{:?}", laptop[&ADA]);

    laptop.compact([phone.version()])?;
    Ok(())
}

/// Sends the changes that `to` lacks, as they would cross a network.
fn send(from: &Book, to: &mut Book) -> serde_json::Result<()> {
    let message = serde_json::to_vec(&from.delta(to.version()))?;
    to.merge(&serde_json::from_slice(&message)?);
    Ok(())
}

fn now_ms() -> u64 {
    let elapsed = UNIX_EPOCH.elapsed().unwrap_or_default();
    elapsed.as_millis().try_into().unwrap_or(u64::MAX)
}
