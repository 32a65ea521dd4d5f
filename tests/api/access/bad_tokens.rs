//! Requests with a token that is malformed, expired or revoked, and clients that guess too often.

use serde_json::json;

use super::world::{World, token_of};
use crate::support::{
    responses::{expect, send},
    wait::until,
};

#[tokio::test]
async fn a_malformed_token_is_refused_as_rfc_6750_says() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let other = World::with_nodes(1).await.first().await;
    let mut cut = admin.clone();
    cut.pop();
    let (named, _) = admin.rsplit_once('.').expect("a token has three parts");
    let (_, secret) = other.rsplit_once('.').expect("a token has three parts");
    let mixed = format!("{named}.{secret}");
    for bad in ["x", &cut, &other, &mixed] {
        let refused = send(world.request(0, bad, "GET", "/v1/kv")).await;
        let challenge = &refused.headers()["www-authenticate"];
        assert_eq!(
            challenge,
            "Bearer realm=\"grapevine\", error=\"invalid_token\""
        );
        assert_eq!(refused.headers()["cache-control"], "no-store");
        let problem = expect(refused, 401).await;
        assert_eq!(problem["type"], "urn:problem-type:grapevine:unauthorized");
        assert!(!problem.to_string().contains(bad) || bad == "x");
    }
    let call = async |authorization: &str| {
        let request = world
            .request(0, "", "GET", "/v1/kv")
            .header("authorization", authorization);
        send(request).await
    };
    // Another scheme is not an attempt to use a token: the response names the scheme to use.
    let basic = call("Basic YTpi").await;
    assert_eq!(
        basic.headers()["www-authenticate"],
        "Bearer realm=\"grapevine\""
    );
    assert_eq!(basic.status().as_u16(), 401);
    assert_eq!(
        call(&format!("bEARER {admin}")).await.status().as_u16(),
        200
    );
    let twice = world
        .request(0, &admin, "GET", "/v1/kv")
        .header("authorization", "Bearer x");
    expect(send(twice).await, 400).await;
    // A token in the URL is not accepted: it would be in every log on the way.
    assert_eq!(
        world
            .status("", "GET", &format!("/v1/kv?access_token={admin}"))
            .await,
        401
    );
}

#[tokio::test]
async fn an_expired_token_is_refused() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let token = token_of(
        &world
            .token(&admin, json!({"role": "read", "expires_in": 1}))
            .await,
    );
    until("the token expires", async || {
        let refused = send(world.request(0, &token, "GET", "/v1/kv")).await;
        if refused.status().as_u16() == 200 {
            return Err("the token is still accepted".to_owned());
        }
        // If the token was valid a moment ago, the response says that it has expired.
        let problem = expect(refused, 401).await;
        let why = problem["detail"].as_str().unwrap_or_default();
        if why.contains("expired") {
            Ok(())
        } else {
            Err(why.to_owned())
        }
    })
    .await;
}

#[tokio::test]
async fn a_client_that_guesses_tokens_has_to_wait_and_a_good_token_still_works() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    let mut statuses = Vec::new();
    for number in 0..100 {
        let guess = format!("gvt1.{number:016x}.BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc");
        let refused = send(world.request(0, &guess, "GET", "/v1/kv")).await;
        let status = refused.status().as_u16();
        if status == 429 {
            let wait = refused.headers()["retry-after"].to_str().expect("ASCII");
            assert!((1..=60).contains(&wait.parse::<u64>().expect("seconds")));
            let problem = expect(refused, 429).await;
            assert_eq!(
                problem["type"],
                "urn:problem-type:grapevine:too-many-attempts"
            );
        }
        statuses.push(status);
    }
    assert!(
        statuses[..20].iter().all(|status| *status == 401),
        "{statuses:?}"
    );
    let refused = statuses.iter().filter(|status| **status == 429).count();
    assert!(refused > 50, "{statuses:?}");
    assert_eq!(world.status(&admin, "GET", "/v1/kv").await, 200);
    assert_eq!(world.status("", "GET", "/healthz").await, 200);
}

/// Returns how many of 40 guesses by the client `forwarded` get a 401.
async fn checked_guesses(world: &World, forwarded: impl Fn(usize) -> String) -> usize {
    let mut checked_guesses = 0;
    for number in 0..40 {
        let guess = world.request(0, "nonsense", "GET", "/v1/kv");
        let guess = guess.header("x-forwarded-for", forwarded(number));
        checked_guesses += usize::from(send(guess).await.status().as_u16() == 401);
    }
    checked_guesses
}

#[tokio::test]
async fn a_client_cannot_escape_the_limit_on_guesses_with_a_forged_header() {
    let world = World::with_nodes(1).await;
    world.first().await;
    let checked_guesses = checked_guesses(&world, |number| format!("203.0.113.{number}")).await;
    assert!((20..30).contains(&checked_guesses), "{checked_guesses}");
}

#[tokio::test]
async fn behind_a_proxy_each_client_has_its_own_limit_on_guesses() {
    let world = World::set(|config| {
        config.trusted_proxies = vec!["127.0.0.0/8".parse().expect("a network")];
    })
    .await;
    world.first().await;
    // The address that the client itself wrote into the header does not help it.
    let guesser = checked_guesses(&world, |number| format!("203.0.113.{number}, 192.0.2.1")).await;
    assert!((20..30).contains(&guesser), "{guesser}");
    let other = world.request(0, "nonsense", "GET", "/v1/kv");
    let other = send(other.header("x-forwarded-for", "192.0.2.2, 127.0.0.2")).await;
    assert_eq!(other.status().as_u16(), 401);
}

#[tokio::test]
async fn a_stream_ends_when_its_token_is_revoked() {
    let world = World::set(|config| config.heartbeat_ms = 100).await;
    let open = send(world.request(0, "", "GET", "/v1/watch")).await;
    let admin = world.first().await;
    let created = world.token(&admin, json!({"role": "read"})).await;
    let id = created["id"].as_str().expect("an id");
    let token = token_of(&created);
    let watching = send(world.request(0, &token, "GET", "/v1/watch")).await;
    let listening = send(world.request(0, &token, "GET", "/v1/topics/news/stream")).await;
    assert_eq!(watching.status().as_u16(), 200);
    // A stream that was opened without a token ends when access is closed.
    let ended = async |stream: reqwest::Response| {
        tokio::time::timeout(std::time::Duration::from_secs(30), stream.bytes()).await
    };
    ended(open)
        .await
        .expect("it ends in time")
        .expect("the stream ends without an error");
    assert_eq!(
        world
            .status(&admin, "DELETE", &format!("/v1/tokens/{id}"))
            .await,
        204
    );
    ended(watching)
        .await
        .expect("it ends in time")
        .expect("the stream ends without an error");
    ended(listening)
        .await
        .expect("it ends in time")
        .expect("the stream ends without an error");
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_revoked_token_ends_an_export_and_a_read_that_waits() {
    let world = World::with_nodes(1).await;
    let admin = world.first().await;
    for number in 0..250 {
        let contact = json!({"name": "Ada", "note": "x".repeat(60_000)});
        let path = format!("/v1/contacts/{number}");
        let put = world.request(0, &admin, "PUT", &path).json(&contact);
        assert_eq!(send(put).await.status().as_u16(), 201);
    }
    let created = world.token(&admin, json!({"role": "read"})).await;
    let id = created["id"].as_str().expect("an id");
    let token = token_of(&created);
    let mut exports = Vec::new();
    for (method, path) in [
        ("GET", "/v1/contacts/export"),
        ("POST", "/v1/bundle/export"),
    ] {
        let mut export = send(world.request(0, &token, method, path)).await;
        assert_eq!(export.status().as_u16(), 200, "{path}");
        export
            .chunk()
            .await
            .expect("the export begins")
            .expect("the export has a first chunk");
        exports.push(export);
    }
    let path = "/v1/counters/visits?at-least=1&wait=30s";
    let waiting = tokio::spawn(world.request(0, &token, "GET", path).send());
    until("the read waits", async || {
        let metrics = send(world.request(0, &admin, "GET", "/metrics")).await;
        let text = metrics.text().await.expect("text");
        let waits = text.contains("grapevine_http_requests_under_way 2");
        waits.then_some(()).ok_or(text)
    })
    .await;
    let token_path = format!("/v1/tokens/{id}");
    assert_eq!(world.status(&admin, "DELETE", &token_path).await, 204);
    let counted = world.status(&admin, "POST", "/v1/counters/visits/increment");
    assert_eq!(counted.await, 200);
    let result = waiting
        .await
        .expect("the task does not panic")
        .expect("the waiting read is answered");
    assert_eq!(result.status().as_u16(), 401);
    for export in exports {
        export.bytes().await.expect_err("the export is cut off");
    }
}

#[tokio::test]
async fn a_token_that_is_revoked_while_it_waits_for_a_lease_does_not_get_it() {
    let world = World::set(|_| {}).await;
    let admin = world.first().await;
    let voters = world.request(0, &admin, "PUT", "/v1/cluster/voters");
    expect(send(voters.json(&json!({"voters": ["alone"]}))).await, 200).await;
    let acquire = |token: &str, holder: &str| {
        let request = world.request(0, token, "POST", "/v1/leases/report/acquire");
        send(request.json(&json!({"holder": holder, "ttl": 600, "wait": 30})))
    };
    let lease = expect(acquire(&admin, "ann").await, 200).await;
    let created = world.token(&admin, json!({"role": "write"})).await;
    let waiting = tokio::spawn(acquire(&token_of(&created), "eve"));
    crate::support::wait::eventually("the request waits", async || {
        let metrics = send(world.request(0, &admin, "GET", "/metrics")).await;
        metrics
            .text()
            .await
            .ok()?
            .find("grapevine_http_requests_under_way 2")
    })
    .await;
    let path = format!("/v1/tokens/{}", created["id"].as_str().expect("an id"));
    assert_eq!(world.status(&admin, "DELETE", &path).await, 204);
    let release = world.request(0, &admin, "POST", "/v1/leases/report/release");
    send(release.json(&json!({"token": lease["token"]}))).await;
    assert!(waiting.await.expect("no panic").status().is_client_error());
    expect(acquire(&admin, "bob").await, 200).await;
    world.close().await;
}
