//! A client that keeps a copy of the data by reading changes.

use std::collections::BTreeMap;

use reqwest::RequestBuilder;
use serde_json::Value;

use crate::support::{
    nodes::{TestCluster, TestNode},
    responses::{expect, send},
};

/// No reading in these tests needs more pages.
const MAX_PAGES: usize = 300;

/// The HTTP API of a node.
pub(crate) trait Endpoint {
    fn request(&self, method: &str, path: &str) -> RequestBuilder;
}

impl Endpoint for TestNode {
    fn request(&self, method: &str, path: &str) -> RequestBuilder {
        Self::request(self, method, path)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Protocol {
    Changes,
    CardDav,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageOutcome {
    More,
    End,
    Behind,
    Gone,
}

pub(crate) struct Mirror {
    protocol: Protocol,
    token: String,
    pub(crate) copy: BTreeMap<String, Value>,
    /// How often a node told the client to begin again.
    pub(crate) restarts: usize,
}

impl Mirror {
    pub(crate) fn new(protocol: Protocol) -> Self {
        Self {
            protocol,
            token: String::new(),
            copy: BTreeMap::new(),
            restarts: 0,
        }
    }

    pub(crate) async fn read_page(&mut self, node: &impl Endpoint, limit: usize) -> PageOutcome {
        let outcome = match self.protocol {
            Protocol::Changes => self.read_changes(node, limit).await,
            Protocol::CardDav => self.read_cards(node, limit).await,
        };
        if outcome == PageOutcome::Gone {
            self.token.clear();
            self.copy.clear();
            self.restarts += 1;
        }
        outcome
    }

    /// Reads to the last page. The nodes take turns, as behind a load balancer.
    pub(crate) async fn read_all(&mut self, nodes: &[TestNode], limit: usize) {
        for node in nodes.iter().cycle().take(MAX_PAGES) {
            if self.read_page(node, limit).await == PageOutcome::End {
                return;
            }
        }
        panic!(
            "the pages do not end; the copy has {} entities",
            self.copy.len()
        );
    }

    /// Checks that the client ends with the data that a new client gets in one page.
    pub(crate) async fn assert_converges(&mut self, cluster: &TestCluster) {
        cluster.sync().await;
        // The first reading may have begun before the last writes.
        for _ in 0..2 {
            self.read_all(&cluster.nodes, 2).await;
        }
        let mut expected = Self::new(self.protocol);
        let outcome = expected.read_page(&cluster.nodes[0], 1_000).await;
        assert_eq!(outcome, PageOutcome::End);
        assert_eq!(self.copy, expected.copy, "{:?}", self.protocol);
    }

    async fn read_changes(&mut self, node: &impl Endpoint, limit: usize) -> PageOutcome {
        let since = if self.token.is_empty() { "" } else { "&since=" };
        let path = format!("/v1/changes?limit={limit}{since}{}", self.token);
        let response = send(node.request("GET", &path)).await;
        let page = match response.status().as_u16() {
            503 => return PageOutcome::Behind,
            410 => return PageOutcome::Gone,
            _ => expect(response, 200).await,
        };
        for item in page["items"].as_array().expect("a page has items") {
            let mut value = item["value"].clone();
            let key = format!("{} {} {}", item["collection"], item["key"], value["member"]);
            if item["deleted"] == true {
                self.copy.remove(&key);
            } else {
                // Garbage collection shortens a version, and that is not a change.
                value.as_object_mut().expect("an object").remove("version");
                self.copy.insert(key, value);
            }
        }
        page["token"]
            .as_str()
            .expect("a token")
            .clone_into(&mut self.token);
        if page["next"].is_null() {
            PageOutcome::End
        } else {
            PageOutcome::More
        }
    }

    async fn read_cards(&mut self, node: &impl Endpoint, limit: usize) -> PageOutcome {
        let body = format!(
            "<sync-collection xmlns=\"DAV:\"><sync-token>{}</sync-token>\
             <limit><nresults>{limit}</nresults></limit><prop><getetag/></prop></sync-collection>",
            self.token
        );
        let response = send(node.request("REPORT", "/dav/contacts/").body(body)).await;
        let status = response.status().as_u16();
        let xml = response.text().await.expect("the response is text");
        match status {
            503 => return PageOutcome::Behind,
            // Thunderbird needs the status, and DAVx5 the element.
            400 if xml.contains("<valid-sync-token/>") => return PageOutcome::Gone,
            _ => assert_eq!(status, 207, "{xml}"),
        }
        for response in xml.split("<response>").skip(1) {
            let href = text_after(response, "<href>").expect("a response has a path");
            match text_after(response, "<getetag>") {
                Some(tag) => self.copy.insert(href, tag.into()),
                None => self.copy.remove(&href),
            };
        }
        self.token = text_after(&xml, "<sync-token>").expect("a token");
        if xml.contains("HTTP/1.1 507") {
            PageOutcome::More
        } else {
            PageOutcome::End
        }
    }
}

fn text_after(xml: &str, tag: &str) -> Option<String> {
    let (text, _) = xml.split_once(tag)?.1.split_once('<')?;
    Some(text.to_owned())
}
