//! A node that stops answers the requests that wait for something.

use std::time::Duration;

use grapevine_crdt::raw::{Dot, ReplicaId, Seq};
use grapevine_model::{Collection, EntityId, SessionToken};

use crate::{
    sessions::HEADER,
    support::{
        nodes::TestNode,
        responses::{expect_problem, send},
    },
};

/// If the stop did not end the waits, they would end with another problem after this time.
const LONG: Duration = Duration::from_secs(60);

#[tokio::test]
async fn a_node_that_stops_sends_waiting_clients_to_another_node() {
    let mut server = TestNode::start_api()
        .service(|options| options.token_wait = LONG)
        .await;
    let counter = server.request("GET", "/v1/counters/visits?at-least=1&wait=60s");
    let ada = EntityId::new(Collection::Contacts, "ada").expect("a valid key");
    let mut token = SessionToken::default();
    let unknown = Dot::new(ReplicaId::from_bytes([1; 16]), Seq::new(1));
    token.insert(ada.partition(), unknown);
    let token = token.to_text();
    let read = server.request("GET", "/v1/kv/a").header(HEADER, &token);
    let write = server
        .request("DELETE", "/v1/contacts/ada")
        .header(HEADER, &token);
    let waiting = [counter, read, write].map(|request| tokio::spawn(send(request)));
    server.wait_for_requests(waiting.len()).await;
    server.begin_stop();
    for response in waiting {
        let response = response.await.expect("the task does not panic");
        assert_eq!(response.headers()["connection"], "close");
        let problem = expect_problem(response, 503, None).await;
        assert_eq!(problem["type"], "urn:problem-type:grapevine:unavailable");
    }
    server.shutdown().await;
}
