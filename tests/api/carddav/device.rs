//! A device with an address book program, and a person who uses the API of the same node.

use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};

use super::{BOOK, between};
use crate::support::{
    nodes::TestNode,
    responses::{etag, expect, send},
};

pub(super) const THUNDERBIRD: &str = "Mozilla/5.0 Gecko/20100101 Thunderbird/128.3.0";
pub(super) const VDIRSYNCER: &str = "vdirsyncer/0.21.0";
pub(super) const MAC: &str = "macOS/14.5 (23F79) AddressBookCore/2695";
pub(super) const IPHONE: &str = "iOS/17.5 (21F79) dataaccessd/1.0";

/// A card as a program has it.
#[derive(Clone, Debug)]
pub(super) struct LocalCard {
    pub(super) name: String,
    /// The unfolded text.
    pub(super) text: String,
    /// The `ETag`, if the program has one.
    pub(super) tag: Option<String>,
}

impl LocalCard {
    /// Returns the card with `old` replaced by `new`.
    #[track_caller]
    pub(super) fn with(&self, old: &str, new: &str) -> Self {
        assert!(self.text.contains(old), "{old} is not in {}", self.text);
        let text = self.text.replace(old, new);
        Self {
            text,
            ..self.clone()
        }
    }

    pub(super) fn adding(&self, line: &str) -> Self {
        self.with("END:VCARD", &format!("{line}\r\nEND:VCARD"))
    }

    /// Returns the card without the lines that contain one of `parts`.
    pub(super) fn without(&self, parts: &[&str]) -> Self {
        let lines = self.text.split_inclusive("\r\n");
        let lines = lines.filter(|line| !parts.iter().any(|part| line.contains(part)));
        let text = lines.collect();
        Self {
            text,
            ..self.clone()
        }
    }
}

pub(super) struct Device {
    http: Client,
    url: String,
    agent: &'static str,
}

impl Device {
    pub(super) fn new(server: &TestNode, agent: &'static str) -> Self {
        let request = server.request("GET", "/").build().expect("a valid request");
        Self::at(request.url().as_str().trim_end_matches('/'), agent)
    }

    pub(super) fn at(url: &str, agent: &'static str) -> Self {
        let http = Client::builder().no_proxy().build();
        Self {
            http: http.expect("the client can be built"),
            url: url.to_owned(),
            agent,
        }
    }

    pub(super) fn request(&self, method: &str, path: &str) -> RequestBuilder {
        let url = format!("{}{path}", self.url);
        let request = self.http.request(method.parse().expect("a method"), url);
        request.header("User-Agent", self.agent)
    }

    /// Adds the card `uid`.
    pub(super) async fn create(&self, uid: &str, text: String) -> LocalCard {
        let name = format!("{uid}.vcf");
        self.save(LocalCard {
            name,
            text,
            tag: None,
        })
        .await
    }

    /// Sends a card, which must be accepted. Thunderbird sends no precondition.
    pub(super) async fn save(&self, card: LocalCard) -> LocalCard {
        let request = self.request("PUT", &format!("{BOOK}{}", card.name));
        let request = match &card.tag {
            _ if self.agent == THUNDERBIRD => request,
            Some(tag) => request.header("If-Match", tag),
            None => request.header("If-None-Match", "*"),
        };
        let response = send(request.body(card.text.clone())).await;
        let tag = response.headers().get("etag").map(|_| etag(&response));
        let status = response.status();
        assert!(status.is_success(), "{status} {:?}", response.text().await);
        LocalCard { tag, ..card }
    }

    pub(super) async fn fetch(&self, name: &str) -> LocalCard {
        let response = send(self.request("GET", &format!("{BOOK}{name}"))).await;
        assert_eq!(response.status(), 200, "{name}");
        let tag = Some(etag(&response));
        let text = response.text().await.expect("a card is text");
        let name = name.to_owned();
        let text = text.replace("\r\n ", "");
        LocalCard { name, text, tag }
    }

    pub(super) async fn delete(&self, card: &LocalCard) -> u16 {
        let request = self.request("DELETE", &format!("{BOOK}{}", card.name));
        let request = request.header("If-Match", card.tag.as_ref().expect("a tag"));
        send(request).await.status().as_u16()
    }

    /// Returns the cards of all groups, sorted by the names of the groups.
    pub(super) async fn group_cards(&self) -> Vec<LocalCard> {
        let list = send(self.request("PROPFIND", BOOK).header("Depth", "1")).await;
        let list = list.text().await.expect("the response is text");
        let mut cards = Vec::new();
        for rest in list.split("<response><href>/dav/contacts/").skip(2) {
            let (name, _) = rest.split_once('<').expect("the end of the element");
            cards.push(self.fetch(name).await);
        }
        cards.retain(|card| card.text.contains("KIND:group"));
        cards.sort_by_key(|card| between(&card.text, "FN:", "\r\n"));
        cards
    }

    /// Makes a request to the API, which must succeed.
    pub(super) async fn api(&self, method: &str, path: &str, body: Value) -> Value {
        let request = self.request(method, &format!("/v1/{path}"));
        let response = send(if body.is_null() {
            request
        } else {
            request.json(&body)
        })
        .await;
        let status = response.status();
        assert!(status.is_success(), "{status} {:?}", response.text().await);
        expect(response, status.as_u16()).await
    }

    pub(super) async fn contacts(&self) -> Vec<Value> {
        let page = self.api("GET", "contacts", Value::Null).await;
        page["items"].as_array().expect("a list").clone()
    }

    /// Returns the contact whose name begins with `name`, and its path in the API.
    pub(super) async fn contact(&self, name: &str) -> (Value, String) {
        let mut contacts = self.contacts().await.into_iter();
        let found = contacts.find(|contact| {
            contact["name"]
                .as_str()
                .is_some_and(|text| text.starts_with(name))
        });
        let contact = found.expect(name);
        let path = format!("contacts/{}", contact["id"].as_str().expect("an id"));
        (contact, path)
    }

    pub(super) async fn patch(&self, name: &str, patch: Value) {
        self.api("PATCH", &self.contact(name).await.1, patch).await;
    }

    /// Returns the field and the lost value of each conflict of a contact.
    pub(super) async fn conflicts(&self, name: &str) -> Value {
        let path = format!("{}/conflicts", self.contact(name).await.1);
        let page = self.api("GET", &path, Value::Null).await;
        let conflicts = page["items"].as_array().expect("a list").iter();
        conflicts
            .map(|conflict| json!([conflict["field"], conflict["value"]]))
            .collect()
    }

    /// Returns the groups of all contacts, by their names.
    pub(super) async fn groups(&self) -> Value {
        let contacts = self.contacts().await.into_iter();
        let name = |contact: &Value| contact["name"].as_str().expect("a name").to_owned();
        contacts
            .map(|contact| (name(&contact), contact["groups"].clone()))
            .collect()
    }
}

/// Returns the member `member` of each entry of a list.
pub(super) fn each(list: &Value, member: &str) -> Value {
    let entries = list.as_array().expect("a list").iter();
    entries.map(|entry| entry[member].clone()).collect()
}
