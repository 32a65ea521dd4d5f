//! Calls over a link in memory.

use std::{future::pending, sync::Arc, time::Duration};

use grapevine_util::codec;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{Call, CallConnection, CallError, CallLink, Endpoint, Handler, link::Envelope};
use crate::transport::{Connection, Link, LinkConfig};

const WITHIN: Duration = Duration::from_secs(60);

/// Fails for an odd number, and never ends for 0.
#[derive(Serialize, Deserialize)]
struct Halve(u32);

impl Call for Halve {
    const NAME: &'static str = "halve";
    type Response = u32;
    type Error = ();
}

struct Calculator;

impl Handler<Halve> for Calculator {
    async fn handle(&self, Halve(number): Halve) -> Result<u32, ()> {
        if number == 0 {
            pending::<()>().await;
        }
        number.is_multiple_of(2).then_some(number / 2).ok_or(())
    }
}

fn calculator() -> Endpoint {
    let mut endpoint = Endpoint::default();
    endpoint.register::<Halve>(Arc::new(Calculator));
    endpoint
}

fn connect() -> (CallConnection, CallLink) {
    let open = |stream| {
        let (reading, writing) = tokio::io::split(stream);
        let connection = Connection {
            reading: Box::new(reading),
            writing: Box::new(writing),
            remote: String::new(),
        };
        let mut link = Link::open(connection, &LinkConfig::default(), Arc::default());
        link.receiver.trust();
        CallLink::from(link)
    };
    let (ours, theirs) = tokio::io::duplex(1_024);
    (CallConnection::new(open(ours)), open(theirs))
}

fn serve(endpoint: Endpoint) -> CallConnection {
    let (connection, link) = connect();
    let (sender, links) = mpsc::channel(1);
    sender.try_send(link).expect("the queue is empty");
    tokio::spawn(endpoint.serve(links, CancellationToken::new(), Duration::ZERO));
    connection
}

#[tokio::test]
async fn the_result_says_whether_a_call_has_run() {
    let connection = serve(calculator());
    let late = connection.call(&Halve(0), Duration::ZERO).await;
    assert!(matches!(late, Err(CallError::NoResponse(_))));
    assert!(matches!(connection.call(&Halve(6), WITHIN).await, Ok(3)));
    let odd = connection.call(&Halve(7), WITHIN).await;
    assert!(matches!(odd, Err(CallError::Failed(()))));
    let unknown = serve(Endpoint::default()).call(&Halve(6), WITHIN).await;
    assert!(matches!(unknown, Err(CallError::NotRun(_))));
}

#[tokio::test]
async fn a_link_that_is_served_once_ends_at_the_second_request() {
    let (connection, link) = connect();
    tokio::spawn(async move { calculator().serve_once(link).await });
    assert!(matches!(connection.call(&Halve(6), WITHIN).await, Ok(3)));
    let second = connection.call(&Halve(6), WITHIN).await;
    assert!(matches!(second, Err(CallError::NoResponse(_))));
    let third = connection.call(&Halve(6), WITHIN).await;
    assert!(matches!(third, Err(CallError::NotRun(_))));
}

#[tokio::test]
async fn a_shared_link_skips_an_invalid_message() {
    let (_connection, sync_link) = connect();
    let (mut link, inbox) = CallLink::shared(sync_link.sender.clone());
    let valid = codec::encode(&Envelope::Cancel(7)).expect("it is small");
    for message in [vec![0xff], valid] {
        inbox.try_send(message.into()).expect("the queue has room");
    }
    assert!(matches!(link.receive().await, Some(Envelope::Cancel(7))));
}
