//! A phone wipes the address book over `CardDAV`, and one command on another node restores it.

use std::{env, fmt::Write as _, time::Instant};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures_util::{StreamExt as _, stream};
use reqwest::Method;
use uuid::Uuid;

use crate::support::{
    client::NodeClient,
    cluster::{all_agree, clients},
    process::{NodeProcess, Start},
    program::{error_message, json_of, run_on, text_of},
};

/// `.ci/run` sets `WIPE_CONTACTS` so high that the restore takes several requests.
const CONTACTS: usize = 40;
const GROUPS: usize = 4;
const KIND: &str = "X-ADDRESSBOOKSERVER-KIND:group\r\n";
const REQUESTS_AT_ONCE: usize = 16;

fn uid(number: usize) -> String {
    let uuid = Uuid::from_u128(0xabcd_0000_0000_4000_8000_0000_0000_0000 + number as u128);
    uuid.to_string().to_uppercase()
}

fn card(number: usize, name: &str, more: &str) -> String {
    let uid = uid(number);
    format!(
        "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:{uid}\r\nFN:{name}\r\nN:{name};;;;\r\n{more}END:VCARD\r\n"
    )
}

fn contact_card(number: usize) -> String {
    let mut photo = vec![0xff, 0xd8, 0xff, 0xe0];
    photo.extend(number.to_be_bytes().repeat(256));
    let more = format!(
        "TEL;TYPE=CELL:+44 20 7946 {number:04}\r\nCATEGORIES:Floor {}\r\nX-SHOE:{number}\r\n\
         PHOTO;ENCODING=b;TYPE=JPEG:{}\r\n",
        number % 3,
        BASE64_STANDARD.encode(photo)
    );
    card(number, &format!("Person {number}"), &more)
}

fn group_card(group: usize, contacts: usize) -> String {
    let mut more = KIND.to_owned();
    for member in (group..contacts).step_by(GROUPS) {
        write!(
            more,
            "X-ADDRESSBOOKSERVER-MEMBER:urn:uuid:{}\r\n",
            uid(member)
        )
        .expect("a string");
    }
    card(contacts + group, &format!("Team {group}"), &more)
}

/// Sends a request for each of these cards, and returns the responses in order.
async fn each_card(
    node: &NodeClient,
    method: Method,
    numbers: std::ops::Range<usize>,
    card: impl Fn(usize) -> Option<String>,
) -> Vec<String> {
    let send = async |number| {
        let path = format!("/dav/contacts/{}.vcf", uid(number));
        let body = card(number).map(|card| ("text/vcard", card.into_bytes()));
        let response = node.bytes(method.clone(), &path, body).await;
        String::from_utf8(response.expect("the request succeeds")).expect("UTF-8")
    };
    let responses = stream::iter(numbers).map(send);
    responses.buffered(REQUESTS_AT_ONCE).collect().await
}

/// Returns the export, and the names and members on the cards of the groups.
async fn address_book(node: &NodeProcess, contacts: usize) -> (String, Vec<String>) {
    let client = NodeClient::new(node.url());
    let groups = each_card(&client, Method::GET, contacts..contacts + GROUPS, |_| None).await;
    let lines = groups.iter().flat_map(|card| card.lines());
    let lines = lines.filter(|line| line.starts_with("FN") || line.contains("MEMBER"));
    let export = text_of(&node.url(), &["contacts", "export"]).replace("\r\n ", "");
    // The mark of an export names the writes of the contact, and a restore is one more.
    let is_content = |line: &&str| !line.starts_with("X-GRAPEVINE-EXPORTED");
    let export = export.split_inclusive('\n').filter(is_content).collect();
    (export, lines.map(str::to_owned).collect())
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_wiped_address_book_is_restored_with_one_command_on_a_node_that_never_had_it() {
    let contacts =
        env::var("WIPE_CONTACTS").map_or(CONTACTS, |text| text.parse().expect("a number"));
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let ann = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    let phone = NodeClient::new(ann.url());
    each_card(&phone, Method::PUT, 0..contacts, |number| {
        Some(contact_card(number))
    })
    .await;
    let first = contacts;
    let end = contacts + GROUPS;
    each_card(&phone, Method::PUT, first..end, |number| {
        Some(group_card(number - first, contacts))
    })
    .await;
    let before = address_book(&ann, contacts).await;
    assert_eq!(before.0.matches("\r\nPHOTO").count(), contacts);
    assert_eq!(before.1.len(), contacts + GROUPS);

    // Programs delete in any order. Half of the groups go before their members, and one of each
    // half is emptied first.
    for number in [first, end - 1] {
        let empty = |_| Some(card(number, &format!("Team {}", number - first), KIND));
        each_card(&phone, Method::PUT, number..number + 1, empty).await;
    }
    let middle = first + GROUPS / 2;
    for numbers in [first..middle, 0..contacts, middle..end] {
        each_card(&phone, Method::DELETE, numbers, |_| None).await;
    }
    assert_eq!(text_of(&ann.url(), &["contacts", "list"]), "");
    // This node has no history of the contacts.
    let bob = NodeProcess::start(Start::new("bob", directory.path(), &[ann.seed()]));
    let nodes = [ann, bob];
    all_agree(&clients(&nodes)).await;
    let trash = json_of(&nodes[1].url(), &["contacts", "trash"]);
    assert_eq!(trash.len(), contacts + GROUPS);

    let began = Instant::now();
    let printed = text_of(&nodes[1].url(), &["contacts", "restore", "--since", "1h"]);
    println!("{} in {:?}", printed.trim(), began.elapsed());
    assert_eq!(
        printed,
        format!("restored {contacts} contacts and {GROUPS} groups\n")
    );
    all_agree(&clients(&nodes)).await;
    for node in &nodes {
        let after = address_book(node, contacts).await;
        let difference = after
            .0
            .lines()
            .zip(before.0.lines())
            .find(|(new, old)| new != old);
        assert_eq!(difference, None, "on {}", node.name());
        assert!(
            after == before,
            "the groups or the lengths differ on {}",
            node.name()
        );
        assert_eq!(text_of(&node.url(), &["contacts", "trash"]), "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_contact_or_a_group_is_restored_by_its_name() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    let url = node.url();
    let phone = NodeClient::new(node.url());
    let names = ["Ída Holm", "Bo", "Bo"];
    each_card(&phone, Method::PUT, 0..3, |number| {
        Some(card(number, names[number], ""))
    })
    .await;
    each_card(&phone, Method::PUT, 3..4, |_| Some(group_card(0, 3))).await;
    each_card(&phone, Method::DELETE, 3..4, |_| None).await;
    let members = || json_of(&url, &["contacts", "list", "--group", "Team 0"]).len();
    assert_eq!(members(), 0);
    let printed = text_of(&url, &["contacts", "restore", "Team 0"]);
    assert_eq!(printed, "restored 0 contacts and 1 group\n");
    assert_eq!(members(), 1);

    each_card(&phone, Method::DELETE, 0..3, |_| None).await;
    let history = json_of(&url, &["contacts", "history", "ida holm"]);
    assert_eq!(history[0]["change"], "removed");
    let ida = json_of(&url, &["contacts", "restore", "ida holm"]);
    assert_eq!(ida[0]["name"], names[0]);
    assert_eq!(members(), 1);
    for (name, expected) in [
        ("Bo", "2 deleted contacts are called Bo"),
        ("Cy Dahl", "Cy Dahl is not in the trash"),
    ] {
        let refused = error_message(&run_on(&url, &["contacts", "restore", name]));
        assert!(refused.contains(expected), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_undo_of_a_rename_of_a_group_says_so() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    let phone = NodeClient::new(node.url());
    for name in ["Crew", "Sailors"] {
        each_card(&phone, Method::PUT, 0..1, |_| Some(card(0, name, KIND))).await;
    }
    let printed = text_of(&node.url(), &["contacts", "undo", &uid(0).to_lowercase()]);
    assert!(printed.ends_with("is undone\n"), "{printed}");
    let cards = each_card(&phone, Method::GET, 0..1, |_| None).await;
    assert!(cards[0].contains("FN:Crew"), "{cards:?}");
}
