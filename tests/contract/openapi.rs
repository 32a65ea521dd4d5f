//! The API description against running nodes: every documented operation exists and no other, and
//! every example works and gets a documented response.

mod operation;

use std::collections::{BTreeMap, BTreeSet};

use grapevine_config::{LogConfig, logging};
use grapevine_secret::{Invitation, KeyPair};
use reqwest::{Client, Method, Response, header::CONTENT_TYPE};
use serde_json::{Value, json};

use self::operation::{METHODS, check, check_response, operations};
use crate::support::{
    client::http_client,
    invitations::join,
    nodes::{TestCluster, TestNode, url, with_secret_file},
    wait::until,
};

async fn described(client: &Client, node: &str) -> Value {
    let response = client.get(format!("{node}/openapi.json")).send().await;
    response
        .expect("the node answers")
        .json()
        .await
        .expect("the text is JSON")
}

/// Sends an offline edit that had not seen a note, so that one of the two becomes a conflict.
/// Returns the id of a conflict of the item.
async fn conflict(client: &Client, node: &str, collection: &str, key: &str) -> String {
    let item = format!("/v1/{collection}/{key}");
    let patch = json!({"note": uuid::Uuid::now_v7()});
    let noted = client.patch(format!("{node}{item}")).json(&patch);
    let noted = noted.send().await.expect("the node answers").status();
    assert!(noted.is_success(), "{noted}");
    let edit = json!({"id": uuid::Uuid::now_v7(), "at": "2020-01-01T00:00:00Z",
        "collection": collection, "key": key,
        "op": "patch", "patch": {"note": uuid::Uuid::now_v7()}});
    let edits = json!({"now": "2020-01-01T00:00:00Z", "edits": [edit]});
    let merged = client.post(format!("{node}/v1/merge")).json(&edits);
    let merged = merged.send().await.expect("the node answers").status();
    assert!(merged.is_success(), "{merged}");
    let page = get(client, node, &format!("{item}/conflicts")).await;
    let page: Value = page.json().await.expect("the text is JSON");
    let id = page["items"][0]["id"].as_str();
    id.expect("the item has a conflict").to_owned()
}

/// Creates the data that the examples name. Returns the values that only the nodes can know, by the
/// name of the parameter.
async fn seed(client: &Client, node: &str) -> BTreeMap<String, String> {
    let send = async |method: &str, path: &str, body: Value| {
        let method = Method::from_bytes(method.as_bytes()).expect("a method");
        let request = client.request(method, format!("{node}{path}")).json(&body);
        let response = request.send().await.expect("the node answers");
        assert!(response.status().is_success(), "{path}: {response:?}");
        let bytes = response.bytes().await.expect("the response is complete");
        serde_json::from_slice::<Value>(&bytes).unwrap_or_default()
    };
    for id in ["ada", "ada-2"] {
        let contact = json!({"name": "Ada Lovelace", "note": "she counts", "groups": ["friends"],
            "phones": [{"id": "first", "label": "mobile", "number": "+44 20 7946 0000"}],
            "emails": [{"id": "first", "label": "work", "address": "ada@example.org"}],
            "urls": [{"id": "first", "label": "blog", "url": "https://ada.example.org/"}],
            "addresses": [{"id": "first", "label": "home", "street": "12 St James's Square"}]});
        send("PUT", &format!("/v1/contacts/{id}"), contact).await;
    }
    let photo = client.put(format!("{node}/v1/contacts/ada/photo"));
    let photo = photo.header(CONTENT_TYPE, "image/png").body("a photo");
    let photo = photo.send().await.expect("the node answers").status();
    assert!(photo.is_success(), "{photo}");
    send("POST", "/v1/counters/visits/increment", json!({})).await;
    send(
        "PUT",
        "/v1/counters/visits/tallies/kiosk-7",
        json!({"value": 12}),
    )
    .await;
    send("PUT", "/v1/kv/greetings/hello", json!("hello")).await;
    let empty_file = json!({"file": "orders/17/~files/01974c2e-8a00-7000-8000-00000000000a",
        "size": 0, "sha256": "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"});
    send("PUT", "/v1/maps/orders%2F17", json!({"note": empty_file})).await;
    // The first lease of a cluster has the token 1, and the same request gets the same lease.
    let lease = client.post(format!("{node}/v1/leases/report/acquire"));
    let lease = lease.header("Idempotency-Key", "report");
    let lease = lease.json(&json!({"holder": "ada", "ttl": 3_600}));
    let lease = lease.send().await.expect("the node answers").status();
    assert!(lease.is_success(), "{lease}");
    let settings = json!({"theme": "dark", "visits": 7});
    send("PUT", "/v1/maps/settings-ada", settings).await;
    send("PUT", "/v1/schemas/order-", json!({})).await;
    let members = json!({"members": ["ada"]});
    send("PUT", "/v1/sets/online", members).await;
    let message = json!({"author": "ada", "body": "hello"});
    let message = send("POST", "/v1/topics/news/messages", message).await;
    let contact_conflict = conflict(client, node, "contacts", "ada").await;
    let map_conflict = conflict(client, node, "maps", "settings-ada").await;
    let token = send(
        "POST",
        "/v1/tokens",
        json!({"name": "reader", "role": "read"}),
    )
    .await;
    // Make a change that can be undone.
    let patch = json!({"title": uuid::Uuid::now_v7()});
    let edited = client
        .patch(format!("{node}/v1/contacts/ada"))
        .json(&patch)
        .send()
        .await;
    assert!(edited.expect("the node answers").status().is_success());
    let text = |value: &Value| value.as_str().expect("the value is a string").to_owned();
    BTreeMap::from([
        ("message".to_owned(), text(&message["id"])),
        ("token".to_owned(), text(&token["id"])),
        ("conflict".to_owned(), contact_conflict),
        ("map conflict".to_owned(), map_conflict),
    ])
}

/// Imports a new contact, and returns the id of the import.
async fn import(client: &Client, node: &str) -> String {
    let card = format!("BEGIN:VCARD\nFN:{}\nEND:VCARD\n", uuid::Uuid::now_v7());
    let request = client.post(format!("{node}/v1/contacts/import")).body(card);
    let response = request.send().await.expect("the node answers");
    let report: Value = response.json().await.expect("the text is JSON");
    report["import_id"].as_str().expect("an id").to_owned()
}

async fn get(client: &Client, node: &str, path: &str) -> Response {
    let response = client.get(format!("{node}{path}")).send().await;
    response.expect("the node answers")
}

/// Makes the node "here" the only voter, and waits until it is ready.
async fn become_voter(client: &Client, http: &str) {
    let voters = client.put(format!("{http}/v1/cluster/voters"));
    let voters = voters.json(&json!({"voters": ["here"]})).send().await;
    assert!(voters.expect("the node answers").status().is_success());
    until("a ready node", async || {
        client
            .get(format!("{http}/readyz"))
            .send()
            .await?
            .error_for_status()
    })
    .await;
}

/// Returns the replica id of a member that is gone.
async fn lost_member(client: &Client, at: &TestNode, site: &TestCluster) -> String {
    let lost = site.start("lost", &[at]).secret().await;
    let http = url(&lost);
    let put = client.put(format!("{http}/v1/kv/mine")).body("mine").send();
    assert!(put.await.expect("the node answers").status().is_success());
    let seen = get(client, &http, "/v1/cluster")
        .await
        .json::<Value>()
        .await;
    let replica = seen.expect("the text is JSON")["node"]["replica"].clone();
    let replica = replica.as_str().expect("the node has written").to_owned();
    let member = async || {
        let seen = get(client, &url(at), "/v1/cluster")
            .await
            .json::<Value>()
            .await;
        let seen = seen.expect("the text is JSON");
        let members = seen["members"].as_array().expect("a list").clone();
        members
            .into_iter()
            .find(|member| member["replica"] == replica.as_str())
    };
    until("member", async || member().await.ok_or("not yet")).await;
    lost.shutdown().await;
    until("lost member", async || {
        let member = member().await;
        let lost = member
            .as_ref()
            .is_some_and(|member| member["alive"] == false);
        lost.then_some(()).ok_or(member)
    })
    .await;
    replica
}

/// Returns the id of a new invitation.
async fn invite(client: &Client, http: &str) -> String {
    let request = client.post(format!("{http}/v1/cluster/invitations"));
    let response = request.json(&json!({"kind": "leaf"})).send().await;
    let created: Value = response.expect("a response").json().await.expect("JSON");
    created["id"].as_str().expect("an id").to_owned()
}

/// Lets a leaf with a scope use an invitation, and returns its name.
async fn join_shop(client: &Client, http: &str) -> String {
    let request = client.post(format!("{http}/v1/cluster/invitations"));
    let draft = json!({"kind": "leaf", "write": ["shops/{name}/"]});
    let response = request.json(&draft).send().await;
    let created: Value = response.expect("a response").json().await.expect("JSON");
    let invitation = Invitation::parse(created["invitation"].as_str().expect("a text"));
    let grant = join(&invitation.expect("it is valid"), &KeyPair::random()).await;
    grant.expect("the hub accepts it").name().to_owned()
}

/// Returns a client that sends `token`.
fn bearing(token: &str) -> Client {
    let mut headers = reqwest::header::HeaderMap::new();
    let value = format!("Bearer {token}").parse().expect("a header");
    headers.insert(reqwest::header::AUTHORIZATION, value);
    let client = Client::builder()
        .no_proxy()
        .default_headers(headers)
        .build();
    client.expect("the client can be built")
}

/// Returns a live member that both nodes see, and that holds the same data as `at`.
async fn joined(client: &Client, at: &TestNode, site: &TestCluster) -> TestNode {
    let leaver = site.start("leaver", &[at]).secret().await;
    for (node, other) in [(at, &leaver), (&leaver, at)] {
        until("two live members that agree", async || {
            let seen = client.get(format!("{}/v1/cluster", url(node))).send().await;
            let seen: Value = seen
                .expect("the node answers")
                .json()
                .await
                .expect("the text is JSON");
            let members = seen["members"].as_array().into_iter().flatten();
            let mut members = members.filter(|member| member["name"] == other.name());
            let there = members.any(|member| member["alive"] == true && member["agrees"] == true);
            there.then_some(()).ok_or(seen)
        })
        .await;
    }
    leaver
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn every_example_in_the_api_description_works() {
    // One of the examples changes the log level.
    logging::start(&LogConfig::default(), "error");
    let site = TestCluster::new();
    let here = TestNode::start(with_secret_file(site.config("here", &[]))).await;
    let client = http_client();
    let http = url(&here);
    let description = described(&client, &http).await;
    become_voter(&client, &http).await;
    let lost = lost_member(&client, &here, &site).await;
    let first = operations(&description);
    let first = first.first().expect("there are operations");
    assert_eq!(first.name(), "createFirstToken");
    let request = first.request(&client, &http, &BTreeMap::new(), false);
    let created = request.send().await.expect("the node answers");
    assert_eq!(created.status().as_u16(), 201);
    let created: Value = created.json().await.expect("the text is JSON");
    let schema = &first.documented["responses"]["201"]["content"]["application/json"]["schema"];
    check(&description, schema, &created, first.name());
    let client = bearing(created["token"].as_str().expect("a token"));
    let mut tried = 0;
    let mut seeded = seed(&client, &http).await;
    let mut others = operations(&description).split_off(1);
    // The cluster converges only without its lost member.
    others.sort_by_key(|operation| operation.name() != "forgetMember");
    for operation in others {
        for body in operation.bodies() {
            for with_optional in [false, true] {
                // These operations work only once.
                if !with_optional && ["forgetMember", "leaveCluster"].contains(&operation.name()) {
                    continue;
                }
                let mut known = seeded.clone();
                let message = known.remove("message").expect("the message was posted");
                let token = known.remove("token").expect("the token was created");
                match operation.name() {
                    "forgetMember" => known.insert("id".to_owned(), lost.clone()),
                    "getToken" | "revokeToken" | "confirmToken" => {
                        known.insert("id".to_owned(), token)
                    }
                    "revokeInvitation" => {
                        known.insert("id".to_owned(), invite(&client, &http).await)
                    }
                    "setScope" => known.insert("name".to_owned(), join_shop(&client, &http).await),
                    "undoImport" => known.insert("id".to_owned(), import(&client, &http).await),
                    "getMessage" | "deleteMessage" => known.insert("id".to_owned(), message),
                    // Each idempotency key is used for one request.
                    _ => known.insert(
                        "Idempotency-Key".to_owned(),
                        uuid::Uuid::now_v7().to_string(),
                    ),
                };
                if operation.path.starts_with("/v1/maps/") {
                    known.insert("conflict".to_owned(), seeded["map conflict"].clone());
                }
                if operation.name() == "acquireLease" {
                    let free = uuid::Uuid::now_v7().to_string();
                    known.insert("lease".to_owned(), free);
                }
                let mut target = http.clone();
                let mut leaver = None;
                if operation.name() == "leaveCluster" {
                    let node = joined(&client, &here, &site).await;
                    target = url(&node);
                    leaver = Some(node);
                }
                let mut request = operation.request(&client, &target, &known, with_optional);
                if ["importBundle", "recover"].contains(&operation.name()) {
                    let export = client.post(format!("{http}/v1/bundle/export")).send().await;
                    let bundle = export.expect("the node answers").bytes().await;
                    request = request.body(bundle.expect("the response is complete"));
                } else if operation.name() == "revokeAllTokens" {
                    request = request.json(&json!({"keep": [created["id"]]}));
                } else if operation.name() == "renameGroup" {
                    request = request.json(&json!({"from": "friends", "to": uuid::Uuid::now_v7()}));
                } else if let Some((kind, bytes)) = body.clone() {
                    request = request.header(CONTENT_TYPE, kind).body(bytes);
                }
                let response = request.send().await.expect("the node answers");
                let status = response.status();
                // A node without a layout has no hint. The tests of hints drop a real one.
                let lacks_hint = operation.name() == "dropHint" && status.as_u16() == 404;
                if !status.is_success() && !lacks_hint {
                    let text = response.text().await.unwrap_or_default();
                    panic!(
                        "the example of {} gets the answer {status}: {text}",
                        operation.name()
                    );
                }
                check_response(&description, &operation, response).await;
                if let Some(leaver) = leaver {
                    leaver.shutdown().await;
                }
                if operation.method != "get" {
                    seeded = seed(&client, &http).await;
                }
                tried += 1;
            }
        }
    }
    assert!(tried > 100, "{tried} requests");
    here.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_the_documented_operations_exist() {
    let site = TestCluster::new();
    let here = site.start("here", &[]).secret().await;
    let client = http_client();
    let http = url(&here);
    let description = described(&client, &http).await;
    assert_eq!(
        description["openapi"].as_str().map(|version| &version[..4]),
        Some("3.1.")
    );
    let paths = description["paths"].as_object().expect("there are paths");
    for (path, item) in paths {
        let target = path.replace(['{', '}'], "");
        // A key may have slashes, so `/v1/kv/key/increment` is also the path of a key.
        let is_of_key = |method: &str| {
            path == "/v1/kv/{key}/increment" && paths["/v1/kv/{key}"][method].is_object()
        };
        let mut allowed: Vec<String> = METHODS
            .into_iter()
            .filter(|method| item[method].is_object() || is_of_key(method))
            .map(str::to_uppercase)
            .collect();
        if allowed.contains(&"GET".to_owned()) {
            allowed.push("HEAD".to_owned());
        }
        allowed.sort();
        let request = client.request(Method::TRACE, format!("{http}{target}"));
        let response = request.send().await.expect("the node answers");
        assert_eq!(response.status().as_u16(), 405, "{path}");
        let allow = response.headers()["allow"]
            .to_str()
            .expect("the response is text");
        let mut allow: Vec<&str> = allow.split(',').map(str::trim).collect();
        allow.sort_unstable();
        assert_eq!(allow, allowed, "{path}");
    }
    let response = get(&client, &http, "/v1/nothing").await;
    assert_eq!(response.status().as_u16(), 404);
    here.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_example_of_a_response_matches_its_schema() {
    let site = TestCluster::new();
    let here = site.start("here", &[]).secret().await;
    let client = http_client();
    let description = described(&client, &url(&here)).await;
    let mut checked = 0;
    for operation in operations(&description) {
        let responses = operation.documented["responses"]
            .as_object()
            .expect("an operation has answers");
        let bodies = responses.values().map(|response| &response["content"]);
        for content in bodies.chain([&operation.documented["requestBody"]["content"]]) {
            for (kind, content) in content.as_object().into_iter().flatten() {
                let example = &content["example"];
                if kind.ends_with("json") && !example.is_null() {
                    check(&description, &content["schema"], example, operation.name());
                    checked += 1;
                }
            }
        }
    }
    assert!(checked > 20, "{checked} examples");
    here.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_documentation_page_works_without_a_network() {
    let site = TestCluster::new();
    let here = site.start("here", &[]).secret().await;
    let client = http_client();
    let http = url(&here);
    let page = get(&client, &http, "/docs").await;
    let policy = page.headers()["content-security-policy"].to_str();
    let policy = policy.expect("ASCII").to_owned();
    assert!(policy.starts_with("default-src 'none'; script-src 'self';"));
    let page = page.text().await.expect("the response is text");
    for outside in ["http:", "https:", "*"] {
        assert!(!page.contains(outside) && !policy.contains(outside));
    }
    let links = ["src=\"", "href=\""].map(|start| page.split(start).skip(1));
    let mut files = String::new();
    for link in links.into_iter().flatten() {
        let (path, _) = link.split_once('"').expect("the attribute ends");
        let path = path.strip_prefix('.').expect("the link is relative");
        let file = get(&client, &http, path).await;
        assert_eq!(file.status(), 200, "{path}");
        files += &file.text().await.expect("the response is complete");
    }
    let mut sections = Vec::new();
    for link in files.split(r#""url": "./docs/"#).skip(1) {
        let (file, _) = link.split_once('"').expect("the string ends");
        let response = get(&client, &http, &format!("/docs/{file}")).await;
        sections.push(response.json::<Value>().await.expect("a description"));
    }
    let count = |description| operations(description).len();
    let data = &sections[0];
    assert!(count(data) <= 30);
    assert!(data["paths"]["/v1/changes"].is_object() && data["paths"]["/v1/merge"].is_object());
    let whole = described(&client, &http).await;
    assert_eq!(sections.iter().map(count).sum::<usize>(), count(&whole));
    let index = get(&client, &http, "/docs/index.html").await;
    assert_eq!(index.url().path(), "/docs");
    here.shutdown().await;
}

async fn description_of_new_node() -> Value {
    let site = TestCluster::new();
    let here = site.start("here", &[]).secret().await;
    let description = described(&http_client(), &url(&here)).await;
    here.shutdown().await;
    description
}

#[tokio::test(flavor = "multi_thread")]
async fn the_description_has_no_null_outside_of_examples() {
    fn nulls(value: &Value, at: &str, found: &mut Vec<String>) {
        match value {
            Value::Null => found.push(at.to_owned()),
            Value::Object(members) => {
                for (name, value) in members.iter().filter(|(name, _)| *name != "example") {
                    nulls(value, &format!("{at}/{name}"), found);
                }
            }
            Value::Array(items) => items.iter().for_each(|item| nulls(item, at, found)),
            Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }

    let mut found = Vec::new();
    nulls(&description_of_new_node().await, "", &mut found);
    assert_eq!(found, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_has_its_own_name_a_summary_and_tags() {
    let description = description_of_new_node().await;
    let mut names = BTreeSet::new();
    for operation in operations(&description) {
        let name = operation.name();
        assert!(
            names.insert(name.to_owned()),
            "two operations are named {name}"
        );
        for member in ["summary", "tags"] {
            assert!(
                !operation.documented[member].is_null(),
                "{name} has no {member}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_wrong_json_body_gets_a_valid_example() {
    const JSON: &str = "application/json";
    const FORM: &str = "application/x-www-form-urlencoded";
    let site = TestCluster::new();
    let here = site.start("here", &[]).secret().await;
    let client = http_client();
    let http = url(&here);
    let description = described(&client, &http).await;
    let known = BTreeMap::from(
        ["id", "conflict"].map(|name| (name.to_owned(), "0123456789abcdef".repeat(2))),
    );
    for operation in operations(&description) {
        let name = operation.name();
        let request_body = &operation.documented["requestBody"];
        let Some(content) = request_body["content"].get(JSON) else {
            continue;
        };
        let mut bodies = vec![(JSON, "{"), (JSON, r#"{"a": 1, "a": 1}"#), (FORM, "a=1")];
        bodies.extend((request_body["required"] == true).then_some((JSON, "")));
        for (kind, body) in bodies {
            let request = operation.request(&client, &http, &known, false);
            let response = request.header(CONTENT_TYPE, kind).body(body).send().await;
            let problem: Value = response.expect("a response").json().await.expect("JSON");
            assert!(!problem["example"].is_null(), "{name}: {problem}");
            check(&description, &content["schema"], &problem["example"], name);
        }
    }
    here.shutdown().await;
}
