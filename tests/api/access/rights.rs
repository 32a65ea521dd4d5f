//! Every operation of the API description against a short table of what each token may do.

use reqwest::{RequestBuilder, header::CONTENT_TYPE};
use serde_json::{Value, json};

use super::{
    shares::{begin_upload, read_status},
    world::{World, token_of},
};
use crate::support::responses::{expect, send};

/// The operations that need no token.
const OPEN: [&str; 5] = [
    "getDescription",
    "getDocs",
    "ping",
    "getHealth",
    "getReadiness",
];
/// The operations that need the role `admin`.
const ADMIN: [&str; 37] = [
    "createInvitation",
    "listInvitations",
    "revokeInvitation",
    "setScope",
    "addWritePrefixes",
    "putSchema",
    "deleteSchema",
    "checkSchema",
    "getUsers",
    "setUserBlock",
    "setQuota",
    "pruneFiles",
    "purgeUserData",
    "loadMetadata",
    "confirmToken",
    "revokeAllTokens",
    "listHints",
    "dropHint",
    "backUp",
    "getBackupStatus",
    "confirmBackup",
    "createFirstToken",
    "createToken",
    "forgetMember",
    "getLogLevel",
    "getToken",
    "importBundle",
    "leaveCluster",
    "listTokens",
    "rebalance",
    "recover",
    "revokeToken",
    "rotateSecret",
    "setLogLevel",
    "putVoters",
    "purgeCounter",
    "unbind",
];
/// The operations that change nothing, although they are a POST.
const READ_BY_POST: [&str; 2] = ["exportBundle", "createTicket"];
/// The operations that the role `add` allows beyond `read`. A batch refuses each write on its own.
const ADD: [&str; 2] = ["postMessage", "batch"];
/// The operations that the role `read` allows, and `add` does not.
const HIDDEN_FROM_PAGES: [&str; 14] = [
    "listSchemas",
    "getSchema",
    "listMetadata",
    "exportBundle",
    "getCluster",
    "getConvergence",
    "getLayout",
    "locateKey",
    "getReplica",
    "getMetrics",
    "getVoters",
    "listLeases",
    "getLease",
    "streamLease",
];
/// The operations that every token may use, however it is limited. They show only what it allows.
const FILTERED: [&str; 9] = [
    "countConflicts",
    "listAllConflicts",
    "batch",
    "createTicket",
    "getChanges",
    "getCluster",
    "getOwnToken",
    "merge",
    "watch",
];
const COLLECTIONS: [&str; 6] = ["contacts", "counters", "kv", "maps", "sets", "topics"];

struct Operation<'a> {
    method: &'a str,
    path: String,
    documented: &'a Value,
}

impl<'a> Operation<'a> {
    /// Fills in the examples of the required parameters.
    fn new(path: &str, method: &'a str, documented: &'a Value) -> Self {
        let parameters = documented["parameters"].as_array().into_iter().flatten();
        let required = parameters
            .filter(|parameter| parameter["required"] == true && parameter["in"] != "header");
        let path = required.fold(path.to_owned(), |path, parameter| {
            let name = parameter["name"].as_str().expect("a name");
            let examples = [&parameter["example"], &parameter["schema"]["example"]];
            let example = examples.into_iter().find_map(Value::as_str);
            let example = example.expect("each required parameter has an example");
            if parameter["in"] == "path" {
                return path.replace(&format!("{{{name}}}"), example);
            }
            let separator = if path.contains('?') { '&' } else { '?' };
            format!("{path}{separator}{name}={example}")
        });
        Self {
            method,
            path,
            documented,
        }
    }

    fn name(&self) -> &'a str {
        self.documented["operationId"].as_str().expect("a name")
    }

    /// The lowest role that may use it; `None` if it needs no token.
    fn role(&self) -> Option<&'static str> {
        let name = self.name();
        if OPEN.contains(&name) {
            None
        } else if ADMIN.contains(&name) {
            Some("admin")
        } else if name == "getMetrics" {
            Some("metrics")
        } else if self.method == "get" || READ_BY_POST.contains(&name) {
            Some("read")
        } else if ADD.contains(&name) {
            Some("add")
        } else {
            Some("write")
        }
    }

    /// Returns true if a token that may write only in `collection` may use the operation.
    fn is_within(&self, collection: &str) -> bool {
        let target = match self.path.split('/').nth(2).unwrap_or_default() {
            "groups" | "imports" | "trash" => "contacts",
            segment => segment,
        };
        let is_own = target == collection && self.role() != Some("admin");
        self.role().is_none() || is_own || FILTERED.contains(&self.name())
    }

    /// The request, with the example of its body.
    fn request(&self, world: &World, token: &str) -> RequestBuilder {
        let method = self.method.to_uppercase();
        let request = world.request(0, token, &method, &self.path);
        let content = self.documented["requestBody"]["content"].as_object();
        let Some(contents) = content else {
            return request;
        };
        let with_example = contents
            .iter()
            .find(|(_, content)| !content["example"].is_null());
        let (kind, content) = with_example
            .or(contents.iter().next())
            .expect("a body has a type");
        let body = match &content["example"] {
            Value::Null if kind == "application/json" => "{}".to_owned(),
            Value::Null => "x".to_owned(),
            Value::String(text) if kind != "application/json" => text.clone(),
            json => json.to_string(),
        };
        request.header(CONTENT_TYPE, kind).body(body)
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn every_operation_checks_the_rights_of_its_token() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let description = send(world.request(0, "", "GET", "/openapi.json")).await;
    let description = expect(description, 200).await;
    let paths = description["paths"].as_object().expect("paths");
    let operations: Vec<Operation<'_>> = paths
        .iter()
        .flat_map(|(path, item)| {
            let item = item.as_object().expect("an object").iter();
            item.map(move |(method, documented)| Operation::new(path, method, documented))
        })
        .collect();
    assert!(operations.len() > 60, "{}", operations.len());
    let mut wrong = Vec::new();
    let mut check = |operation: &Operation<'_>, who: &str, status: u16, expected: Option<u16>| {
        let refused = Some(status).filter(|status| [401, 403].contains(status));
        if refused != expected {
            wrong.push(format!("{} {who}: {status}", operation.name()));
        }
    };
    for operation in &operations {
        let response = send(operation.request(&world, "")).await;
        let expected = operation.role().map(|_| 401);
        check(
            operation,
            "without a token",
            response.status().as_u16(),
            expected,
        );
    }
    for collection in COLLECTIONS {
        let token = world.limited(&admin, "write", collection, "").await;
        for operation in &operations {
            let response = send(operation.request(&world, &token)).await;
            let is_allowed = operation.is_within(collection) && operation.role() != Some("admin");
            let expected = (!is_allowed).then_some(403);
            let who = format!("limited to {collection}");
            check(operation, &who, response.status().as_u16(), expected);
            // The refusal must not wait for the body.
            if !is_allowed && operation.documented["requestBody"].is_object() {
                let request = format!(
                    "{} {}",
                    operation.method.to_uppercase(),
                    operation.path.replace(' ', "%20")
                );
                let mut upload = begin_upload(&world, &token, &request, 0).await;
                let status = read_status(&mut upload).await;
                // The upload says that it is JSON.
                let is_json =
                    operation.documented["requestBody"]["content"]["application/json"].is_object();
                assert!(
                    status == "403" || (status == "415" && !is_json),
                    "{request}: {status}"
                );
            }
        }
    }
    let token = world.limited(&admin, "write", "contacts", "a*").await;
    for path in ["/v1/contacts", "/v1/contacts/import", "/v1/groups/rename"] {
        let operation = operations
            .iter()
            .find(|operation| operation.method == "post" && operation.path == path);
        expect(
            send(operation.expect(path).request(&world, &token)).await,
            403,
        )
        .await;
    }
    let roles = ["metrics", "read", "add", "write", "admin"];
    for (index, role) in roles.into_iter().enumerate() {
        let token = token_of(&world.token(&admin, json!({"role": role})).await);
        for operation in &operations {
            let response = send(operation.request(&world, &token)).await;
            let least = roles
                .iter()
                .position(|role| Some(*role) == operation.role());
            let is_hidden = role == "add" && HIDDEN_FROM_PAGES.contains(&operation.name());
            let is_refused = is_hidden || least.is_some_and(|least| index < least);
            let expected = is_refused.then_some(403);
            if response.status().as_u16() == 403 {
                let challenge = &response.headers()["www-authenticate"];
                let insufficient = "Bearer realm=\"grapevine\", error=\"insufficient_scope\"";
                assert_eq!(challenge, insufficient, "{}", operation.name());
            }
            check(operation, role, response.status().as_u16(), expected);
        }
    }
    assert_eq!(wrong, [""; 0]);
}

#[tokio::test]
async fn an_unknown_path_needs_a_token_too() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    assert_eq!(world.status("", "GET", "/v1/nowhere").await, 401);
    assert_eq!(world.status(&admin, "GET", "/v1/nowhere").await, 404);
}

#[tokio::test]
async fn a_limit_holds_for_every_spelling_of_a_key() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let cases: [(&str, &str, &[&str], &[&str]); 4] = [
        (
            "kv",
            "a/b*",
            &["kv/a/b", "kv/a%2Fb", "kv/a/b/c", "kv/%61/bc"],
            &["kv/a/", "kv/A/b", "kv/a%252Fb", "counters/a%2Fb"],
        ),
        // A contact id that is a UUID is stored in lower case.
        (
            "contacts",
            "ABCD*",
            &["contacts/ABCDE"],
            &["contacts/ABCD0000-0000-0000-0000-000000000000"],
        ),
        (
            "contacts",
            "a*",
            &["contacts/ab"],
            &["contacts/export", "contacts/duplicates", "contacts/b"],
        ),
        (
            "topics",
            "news/",
            &["topics/news/messages"],
            &["topics/newsletter/messages"],
        ),
    ];
    for (collection, prefix, allowed, refused) in cases {
        let token = world.limited(&admin, "write", collection, prefix).await;
        for path in allowed {
            let status = world.status(&token, "GET", &format!("/v1/{path}")).await;
            assert!([200, 404].contains(&status), "{path}: {status}");
        }
        for path in refused {
            let status = world.status(&token, "GET", &format!("/v1/{path}")).await;
            assert_eq!(status, 403, "{path}");
        }
    }
    let token = world.limited(&admin, "write", "contacts", "a*").await;
    for (path, is_allowed) in [
        ("a/merge/b", false),
        ("a/merge/ab", true),
        ("a/unmerge/b", false),
        ("a/unmerge/ab", true),
    ] {
        let path = format!("/v1/contacts/{path}");
        let status = world.status(&token, "POST", &path).await;
        assert_eq!(status != 403, is_allowed, "{path}: {status}");
    }
}

#[tokio::test]
async fn a_token_for_metrics_has_no_rights_to_data_and_opens_no_redis_connection() {
    let world = World::set(|config| config.redis = "127.0.0.1:0".parse().ok()).await;
    let admin = world.first().await;
    let token = token_of(&world.token(&admin, json!({"role": "metrics"})).await);
    let mut redis = world.redis(&admin).await;
    assert!(
        redis
            .request(&format!("AUTH {token}"))
            .await
            .starts_with("-NOPERM")
    );
    assert!(redis.request("GET key").await.starts_with("-NOAUTH"));
    let draft = json!({"rights": [{"role": "metrics", "prefix": "a/"}]});
    expect(
        send(world.request(0, &admin, "POST", "/v1/tokens").json(&draft)).await,
        422,
    )
    .await;
    world.close().await;
}
