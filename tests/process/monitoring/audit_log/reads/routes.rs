//! Walks through all routes of the API description. Add a new route to one of the three lists.

use std::{collections::BTreeSet, fs};

use serde_json::Value;

use super::{SECRET, SeededNode};
use crate::support::{
    program::{text, text_of},
    wait::until,
};

/// The routes that read user data. Each line has the route, a request, and all its entries. `$`
/// stands for an id that the node has chosen.
const READS: &str = r#"
/v1/kv | GET /v1/kv?prefix=k/&values=true | list kv k/* 2
/v1/kv/{key} | GET /v1/kv/k/1 | get kv k/1 1
/v1/maps | GET /v1/maps?prefix=m | list maps m* 1
/v1/maps | GET /v1/maps?where={"hush":"hush"} | search maps * 1
/v1/maps | GET /v1/maps?where={"hush":"hush"}&count=true | count maps * 1
/v1/maps/{key} | GET /v1/maps/m | get maps m 1
/v1/maps/{key}/conflicts | GET /v1/maps/m/conflicts | conflicts maps m 0
/v1/conflicts | GET /v1/conflicts | conflicts * 0
/v1/files/{key} | GET /v1/files/$file | file kv $file 1
/v1/sets | GET /v1/sets | list sets * 1
/v1/sets/{key} | GET /v1/sets/s | get sets s 1
/v1/sets/{key}/members | GET /v1/sets/s/members | list sets s 2
/v1/sets/{key}/members/{member} | GET /v1/sets/s/members/hush | get sets s 1
/v1/counters | GET /v1/counters | list counters * 1
/v1/counters/{key} | GET /v1/counters/c?at-least=1 | get counters c 1
/v1/counters/{key}/tallies | GET /v1/counters/c/tallies | get counters c 1
/v1/counters/{key}/tallies/{writer} | GET /v1/counters/c/tallies/till | get counters c 1
/v1/topics | GET /v1/topics | list topics * 1
/v1/topics/{key} | GET /v1/topics/t | get topics t 1
/v1/topics/{key}/messages | GET /v1/topics/t/messages | list topics t/* 1
/v1/topics/{key}/messages/{id} | GET /v1/topics/t/messages/$message | get topics t/$message 1
/v1/topics/{key}/stream | GET /v1/topics/t/stream | watch topics t/*
/v1/changes | GET /v1/changes?prefix=k/ | changes k/* 2
/v1/changes | GET /v1/changes?collection=maps&key=m | changes maps m 1
/v1/watch | GET /v1/watch?collection=maps&where={"hush":"hush"} | watch maps *
/v1/watch | GET /v1/watch?filters=[{"prefix":"a"},{"prefix":"b"}] | watch a*, watch b*
/v1/contacts | GET /v1/contacts | list contacts * 3
/v1/contacts | GET /v1/contacts?q=hush&group=hush | search contacts * 1
/v1/contacts/duplicates | GET /v1/contacts/duplicates | duplicates contacts * 1
/v1/contacts/export | GET /v1/contacts/export?q=hush | export contacts * 2
/v1/contacts/export | GET /v1/contacts/export?ids=ada | export contacts ada 1
/v1/contacts/summary | GET /v1/contacts/summary | summary contacts * 2
/v1/contacts/{id} | GET /v1/contacts/ada | get contacts ada 1
/v1/contacts/{id}/card | GET /v1/contacts/ada/card | get contacts ada 1
/v1/contacts/{id}/photo | GET /v1/contacts/ada/photo | get contacts ada 1
/v1/contacts/{id}/conflicts | GET /v1/contacts/ada/conflicts | conflicts contacts ada 0
/v1/contacts/{id}/history | GET /v1/contacts/gone/history | history contacts gone 1
/v1/contacts/{id}/merge | GET /v1/contacts/ada/merge?with=twin
    | get contacts ada 1, get contacts twin 1
/v1/imports | GET /v1/imports | imports contacts * 1
/v1/trash | GET /v1/trash?q=hush | trash contacts * 1
/v1/leases | GET /v1/leases | leases list fences * 1
/v1/leases/{lease} | GET /v1/leases/l | leases get fences l 1
/v1/leases/{lease}/stream | GET /v1/leases/l/stream | leases watch fences l
/v1/leases/{lease}/renew | POST /v1/leases/l/renew {"token":$fence} | leases renew fences l 1
/v1/metadata/{collection} | GET /v1/metadata/counters | list counters * 1
/v1/schemas/{prefix}/check | POST /v1/schemas/m/check {"required":["a"]} | list maps m* 1
/v1/unbind | POST /v1/unbind {"prefix":"k/","dry_run":true} | preview unbind fences k/*
/v1/backup | GET /v1/backup | backup
/v1/bundle/export | POST /v1/bundle/export {} | bundle export
"#;

/// The writes whose response can have stored data, with one of their entries. A write is logged
/// also if it fails, so some of these requests name things that do not exist.
const WRITES: &str = r#"
/v1/batch | POST /v1/batch {"writes":[{"collection":"counters","op":"increment","key":"c"}]}
    | counters c
/v1/merge | POST /v1/merge {"edits":[{"id":"$uuid","collection":"kv","op":"put","key":"n",
    "text":"hush","at":"2025-01-01T00:00:00Z"}],"now":"2025-01-01T00:00:00Z"} | merge kv n
/v1/kv/{key}/increment | POST /v1/kv/number/increment | kv number
/v1/maps/{key} | PUT /v1/maps/m {"hush":"hush"} | maps m
/v1/maps/{key} | PATCH /v1/maps/m {"a":"hush"} | maps m
/v1/maps/{key}/conflicts/{conflict}/choose | POST /v1/maps/m/conflicts/$conflict/choose | maps m
/v1/maps/{key}/conflicts/{conflict}/dismiss | POST /v1/maps/m/conflicts/$conflict/dismiss | maps m
/v1/sets/{key} | PUT /v1/sets/s {"members":["hush"]} | sets s
/v1/sets/{key} | PATCH /v1/sets/s {"add":["hush3"]} | sets s
/v1/counters/{key} | PATCH /v1/counters/c?ttl=600 | counters c
/v1/counters/{key}/increment | POST /v1/counters/c/increment | counters c
/v1/counters/{key}/reset | POST /v1/counters/c/reset | counters c
/v1/counters/{key}/tallies/{writer} | PUT /v1/counters/c/tallies/till {"value":13} | counters c
/v1/topics/{key} | PUT /v1/topics/t {} | topics t/
/v1/topics/{key} | PATCH /v1/topics/t {} | topics t/
/v1/topics/{key}/messages | POST /v1/topics/t/messages {"author":"hush","body":"hush"} | topics t/
/v1/contacts | POST /v1/contacts {"name":"hush"} | contacts
/v1/contacts/{id} | PUT /v1/contacts/twin {"name":"hush"} | contacts twin
/v1/contacts/{id} | PATCH /v1/contacts/ada {"title":"hush"} | contacts ada
/v1/contacts/{id}/undo | POST /v1/contacts/ada/undo | contacts ada
/v1/contacts/{id}/card | PUT /v1/contacts/ada/card $card | contacts ada
/v1/contacts/{id}/photo | PUT /v1/contacts/twin/photo GIF89a-hush | contacts twin
/v1/contacts/{id}/photo | DELETE /v1/contacts/twin/photo | contacts twin
/v1/contacts/{id}/conflicts/{conflict}/choose | POST /v1/contacts/ada/conflicts/$conflict/choose
    | contacts ada
/v1/contacts/{id}/conflicts/{conflict}/dismiss | POST /v1/contacts/ada/conflicts/$conflict/dismiss
    | contacts ada
/v1/contacts/{id}/merge/{other} | POST /v1/contacts/ada/merge/twin | contacts twin
/v1/contacts/{id}/unmerge/{other} | POST /v1/contacts/ada/unmerge/twin | contacts twin
/v1/contacts/{id}/restore | POST /v1/contacts/gone/restore | contacts gone
/v1/contacts/import | POST /v1/contacts/import?dry_run=true $vcard | contacts preview import
/v1/imports/{id}/undo | POST /v1/imports/$import/undo | contacts undo import
/v1/leases/{lease}/acquire | POST /v1/leases/l/acquire {"holder":"hush2"} | leases acquire
/v1/admin/files/prune | POST /v1/admin/files/prune {"dry_run":true} | files prune
/v1/recover | POST /v1/recover?dry_run=true no-backup | recover
"#;

/// The routes whose response has no stored value of a user: at most settings, totals, or the state
/// of the cluster.
const WITHOUT_USER_DATA: &str = "
GET /docs, GET /healthz, GET /metrics, GET /openapi.json, GET /ping, GET /readyz,
GET /v1/admin/log-level, PUT /v1/admin/log-level, GET /v1/admin/users, PUT /v1/admin/users/block,
POST /v1/admin/users/purge, PUT /v1/admin/users/quota,
POST /v1/backup/confirm, GET /v1/backup/status, POST /v1/bundle, GET /v1/bundle/token,
GET /v1/cluster, GET /v1/cluster/convergence, GET /v1/cluster/hints, DELETE /v1/cluster/hints/{id},
GET /v1/cluster/invitations, POST /v1/cluster/invitations, DELETE /v1/cluster/invitations/{id},
GET /v1/cluster/layout, POST /v1/cluster/leave, GET /v1/cluster/locate,
GET /v1/cluster/replicas/{id},
DELETE /v1/cluster/members/{id}, POST /v1/cluster/rebalance, POST /v1/cluster/scopes,
PUT /v1/cluster/scopes/{name}, POST /v1/cluster/secret/rotate,
GET /v1/cluster/voters, PUT /v1/cluster/voters, POST /v1/leases/{lease}/release,
GET /v1/conflicts/count, POST /v1/metadata,
DELETE /v1/contacts/{id}, POST /v1/groups/rename, POST /v1/trash/restore,
DELETE /v1/counters/{key}, POST /v1/counters/{key}/purge,
DELETE /v1/kv/{key}, PATCH /v1/kv/{key}, PUT /v1/kv/{key}, DELETE /v1/maps/{key},
DELETE /v1/sets/{key}, DELETE /v1/topics/{key}, DELETE /v1/topics/{key}/messages/{id},
GET /v1/schemas, GET /v1/schemas/{prefix}, PUT /v1/schemas/{prefix}, DELETE /v1/schemas/{prefix},
POST /v1/tickets, GET /v1/tokens, POST /v1/tokens, POST /v1/tokens/first, GET /v1/tokens/self,
POST /v1/tokens/revoke-all, GET /v1/tokens/{id}, DELETE /v1/tokens/{id},
POST /v1/tokens/{id}/confirm
";

const VCARD: &str = "BEGIN:VCARD\r\nVERSION:4.0\r\nFN:Grace\r\nNOTE:x\r\nEND:VCARD\r\n";

struct Case {
    /// The method and the path, as the API description has them.
    route: String,
    request: String,
    logged: String,
}

/// Reads a list. An indented line continues the one before it.
fn cases(list: &str, ids: &[(&str, String)]) -> Vec<Case> {
    let list = list.trim().replace("\n   ", "");
    let read = |line: &str| {
        let fill = |part: &str| {
            ids.iter()
                .fold(part.to_owned(), |part, (name, id)| part.replace(name, id))
        };
        let parts: Vec<_> = line.split(" | ").map(fill).collect();
        let [path, request, logged] = parts.try_into().expect("a line has three parts");
        let (method, _) = request.split_once(' ').expect("a method and a path");
        Case {
            route: format!("{method} {path}"),
            request,
            logged,
        }
    };
    list.lines().map(read).collect()
}

impl SeededNode {
    /// Returns the JSON of a request, as soon as that succeeds. Leases need a moment for a leader.
    async fn json(&self, request: &str) -> Value {
        let body = until(request, async || match self.send(request).await {
            (..300, body) => Ok(body),
            failure => Err(failure),
        });
        serde_json::from_str(&body.await).unwrap_or_default()
    }

    /// Stores the things for which the node chooses ids. Returns the text for each `$`.
    async fn seed_ids(&self) -> Vec<(&'static str, String)> {
        let file = self.audited.node.data().with_file_name("scan.txt");
        fs::write(&file, SECRET).expect("the file can be written");
        let attach = ["file", "attach", "m", "files", text(&file)];
        let file = text_of(&self.audited.node.url(), &attach);
        let post = r#"POST /v1/topics/t/messages {"author":"hush","body":"hush"}"#;
        let acquire = r#"POST /v1/leases/l/acquire {"holder":"hush","ttl":600}"#;
        self.json(&format!("POST /v1/contacts/import {VCARD}"))
            .await;
        self.json(r#"PUT /v1/cluster/voters {"voters":["one"]}"#)
            .await;
        let id = |json: &Value| json["id"].as_str().expect("an id").to_owned();
        vec![
            ("$file", file.trim().to_owned()),
            ("$message", id(&self.json(post).await)),
            ("$fence", self.json(acquire).await["token"].to_string()),
            (
                "$import",
                id(&self.json("GET /v1/imports").await["items"][0]),
            ),
            (
                "$card",
                self.json("GET /v1/contacts/ada/card").await.to_string(),
            ),
            ("$vcard", VCARD.to_owned()),
            ("$conflict", "0".repeat(16)),
            ("$uuid", "018f0000-0000-7000-8000-000000000001".to_owned()),
        ]
    }
}

#[tokio::test]
async fn each_route_that_returns_user_data_leaves_an_entry_without_a_value() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut node = SeededNode::start(directory.path()).await;
    let ids = node.seed_ids().await;
    let reads = cases(READS, &ids);
    let writes = cases(WRITES, &ids);

    let description = node.json("GET /openapi.json").await;
    let mut described = BTreeSet::new();
    for (path, methods) in description["paths"].as_object().expect("it has paths") {
        let methods = methods.as_object().expect("a path has methods").keys();
        described.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let routes = reads.iter().chain(&writes).map(|case| case.route.as_str());
    let routes = routes.chain(WITHOUT_USER_DATA.split(',').map(str::trim));
    let classified: BTreeSet<_> = routes.map(str::to_owned).collect();
    let unmatched: Vec<_> = described.symmetric_difference(&classified).collect();
    assert!(
        unmatched.is_empty(),
        "add these routes to a list, or remove them: {unmatched:?}"
    );

    node.new_entries();
    let mut failures = Vec::new();
    for Case {
        request, logged, ..
    } in reads
    {
        let (status, body) = node.send(&request).await;
        let actual = node.new_summary();
        if status != 200 || actual != logged {
            failures.push(format!("{request} logs {actual:?}; {status} {body}"));
        }
    }
    for Case {
        request, logged, ..
    } in writes
    {
        let (status, body) = node.send(&request).await;
        let actual = node.new_summary();
        if !actual.contains(&logged) {
            failures.push(format!("{request} logs {actual:?}; {status} {body}"));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
    node.assert_no_value_is_logged();
}
