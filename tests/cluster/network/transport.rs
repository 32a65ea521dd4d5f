//! One suite for every transport: the guarantees of a link hold over TCP and in memory.

use std::{sync::Arc, time::Duration};

use grapevine_cluster::transport::{
    Connection, Connector, Frame, FrameError, Link, LinkConfig, Listener, MAX_CHUNK_BYTES,
    PeerIdentity, Role, TcpConnector, Traffic, admit,
};
use grapevine_model::{PARTITIONS, PartitionSummary, Root};
use grapevine_secret::{Keyring, Secret, Secrets};
use grapevine_sync::{MAX_FRAME_BYTES, Message, PROTOCOL_VERSION};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    time::timeout,
};

use crate::support::{nodes::MemoryNetwork, wait::DEADLINE};

async fn tcp() -> (Connection, Connection) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("the socket is bound");
    pair(listener, TcpConnector, &address.to_string()).await
}

async fn memory() -> (Connection, Connection) {
    let network = MemoryNetwork::default();
    let listener = network.listen("there").expect("the address is free");
    pair(listener, network, "there").await
}

/// The same connection with a cluster secret. The code above it must not notice a difference.
async fn sealed((left, right): (Connection, Connection)) -> (Connection, Connection) {
    let secrets = Secrets::new(vec![Secret::random()]).expect("one");
    let (keyring, _keys) = Keyring::new(&secrets, "grapevine");
    let dialled = Role::Dialled { attempt: 0 };
    let (left, right) = tokio::join!(
        admit(left, dialled, &keyring, "grapevine", PROTOCOL_VERSION),
        admit(
            right,
            Role::Accepted,
            &keyring,
            "grapevine",
            PROTOCOL_VERSION
        ),
    );
    let left = left.expect("both sides have the secret");
    let right = right.expect("both sides have the secret");
    assert!(matches!(left.identity, PeerIdentity::Secret(_)));
    (left.connection, right.connection)
}

async fn pair(
    mut listener: impl Listener,
    connector: impl Connector,
    address: &str,
) -> (Connection, Connection) {
    let (dialled, accepted) = tokio::join!(connector.connect(address), listener.accept());
    (
        dialled.expect("the address has a listener"),
        accepted.expect("the connection arrives"),
    )
}

fn probe(number: u128) -> Message {
    Message::Probe { root: Root(number) }
}

fn summaries(number: u128) -> Message {
    let Message::Summaries { partitions, .. } = long_summaries(PARTITIONS) else {
        unreachable!("`long_summaries` makes summaries")
    };
    Message::Summaries {
        root: Root(number),
        partitions,
    }
}

/// A message of about 35 bytes for each of `partitions`.
fn long_summaries(partitions: usize) -> Message {
    let partition = PartitionSummary {
        vector_hash: u128::MAX,
        digest: u128::MAX,
        ..PartitionSummary::default()
    };
    Message::Summaries {
        root: Root(1),
        partitions: vec![partition; partitions],
    }
}

/// A frame that cannot be compressed.
fn noise(bytes: usize) -> Frame {
    let mut message = vec![0; bytes];
    rand::fill(&mut message[..]);
    frame(&Message::Call {
        message: message.into(),
    })
}

/// Runs `work` while `link` reads the acknowledgements that let it send.
async fn sending<T>(link: &mut Link, work: impl Future<Output = T>) -> T {
    tokio::select! {
        done = work => done,
        ended = link.receiver.receive() => panic!("{ended:?}"),
    }
}

fn frame(message: &Message) -> Frame {
    Frame::encode(message).expect("the message is small")
}

fn open(connection: Connection) -> Link {
    open_with(connection, &LinkConfig::default())
}

fn open_with(connection: Connection, config: &LinkConfig) -> Link {
    let mut link = Link::open(connection, config, Arc::new(Traffic::default()));
    link.receiver.trust();
    link
}

async fn next(link: &mut Link) -> Result<Option<Message>, FrameError> {
    timeout(DEADLINE, link.receiver.receive())
        .await
        .expect("a message arrives in time")
        .map(|received| received.map(|received| received.message))
}

async fn frames_keep_their_order_in_both_directions((left, right): (Connection, Connection)) {
    let mut left = open(left);
    let mut right = open(right);
    for number in 0..1_000 {
        assert!(left.sender.send_control(frame(&probe(number))));
        assert!(right.sender.send_control(frame(&probe(number + 1_000))));
    }
    for number in 0..1_000 {
        assert_eq!(
            next(&mut right).await.expect("the frame is complete"),
            Some(probe(number))
        );
        let back = Some(probe(number + 1_000));
        assert_eq!(next(&mut left).await.expect("the frame is complete"), back);
    }
}

async fn a_push_overtakes_a_long_page((left, right): (Connection, Connection)) {
    let mut left = open(left);
    let mut right = open(right);
    let sender = left.sender.clone();
    assert!(sender.send_page(frame(&probe(1))) && sender.send_page(noise(2_000_000)));
    let receiving = async {
        assert_eq!(next(&mut right).await.expect("a frame"), Some(probe(1)));
        assert!(sender.push(frame(&probe(7))));
        assert_eq!(next(&mut right).await.expect("a frame"), Some(probe(7)));
        let page = next(&mut right).await.expect("a frame");
        assert!(matches!(page, Some(Message::Call { .. })));
    };
    sending(&mut left, receiving).await;
}

async fn a_frame_over_the_limit_is_refused((mut left, right): (Connection, Connection)) {
    // A chunk with a zstd frame, whose only block is the length of a frame, not compressed.
    let length = u32::try_from(MAX_FRAME_BYTES + 1).expect("the value fits");
    let header = [0x81, 0, 0, 13, 0x28, 0xb5, 0x2f, 0xfd, 0, 0, 4 << 3, 0, 0];
    let chunk = [&header[..], &length.to_be_bytes()].concat();
    let written = left.writing.write_all(&chunk).await;
    written.expect("the connection is open");
    let mut right = open(right);
    let error = next(&mut right).await.expect_err("the frame is too long");
    assert!(matches!(error, FrameError::TooLarge { .. }), "{error}");
}

async fn an_unknown_peer_may_only_send_a_small_hello((mut left, right): (Connection, Connection)) {
    let length = u32::try_from(MAX_CHUNK_BYTES + 1).expect("the value fits");
    let written = left.writing.write_all(&length.to_be_bytes()).await;
    written.expect("the connection is open");
    let mut right = Link::open(right, &LinkConfig::default(), Arc::default());
    let error = next(&mut right).await.expect_err("the frame is too long");
    assert!(matches!(error, FrameError::TooLarge { .. }), "{error}");
}

async fn an_incomplete_frame_is_an_error((mut left, right): (Connection, Connection)) {
    let whole = frame(&probe(1));
    let bytes = frame(&summaries(2));
    let torn = &bytes.bytes()[..bytes.bytes().len() - 1];
    left.writing
        .write_all(whole.bytes())
        .await
        .expect("the connection is open");
    left.writing
        .write_all(torn)
        .await
        .expect("the connection is open");
    left.writing
        .shutdown()
        .await
        .expect("the connection is open");
    let mut right = open(right);
    assert_eq!(
        next(&mut right).await.expect("the frame is complete"),
        Some(probe(1))
    );
    let error = next(&mut right).await.expect_err("the frame is incomplete");
    assert!(matches!(error, FrameError::Torn), "{error}");
}

async fn garbage_is_an_error_and_no_panic((mut left, right): (Connection, Connection)) {
    let body = [0xff; 100];
    let length = u32::try_from(body.len()).expect("the value fits");
    left.writing
        .write_all(&length.to_be_bytes())
        .await
        .expect("the connection is open");
    left.writing
        .write_all(&body)
        .await
        .expect("the connection is open");
    let mut right = open(right);
    let error = next(&mut right).await.expect_err("the frame is invalid");
    assert!(matches!(error, FrameError::Garbage(_)), "{error}");
}

async fn bytes_after_a_message_are_an_error((mut left, right): (Connection, Connection)) {
    let mut bytes = frame(&probe(1)).bytes().to_vec();
    bytes.push(0);
    bytes[3] += 1;
    left.writing
        .write_all(&bytes)
        .await
        .expect("the connection is open");
    let mut right = open(right);
    let error = next(&mut right)
        .await
        .expect_err("the frame has a byte too many");
    assert!(matches!(error, FrameError::Garbage(_)), "{error}");
}

async fn a_peer_that_does_not_read_takes_bounded_memory((left, right): (Connection, Connection)) {
    let config = LinkConfig {
        max_push_frames: 10,
        max_reply_bytes: 100_000,
        ..LinkConfig::default()
    };
    let traffic = Arc::new(Traffic::default());
    let left = Link::open(left, &config, Arc::clone(&traffic));
    let (mut refused_pushes, mut refused_replies) = (0, 0);
    for _ in 0..200 {
        refused_pushes += u64::from(!left.sender.push(noise(9_000)));
        refused_replies += u64::from(!left.sender.send_control(noise(9_000)));
        tokio::task::yield_now().await;
    }
    assert!(refused_pushes > 0 && refused_replies > 0);
    left.sender.finish();
    let mut right = open(right);
    let mut received = 0;
    while next(&mut right).await.expect("a complete frame").is_some() {
        received += 1;
    }
    // A queued push is dropped too if it waits for long. A queued reply always arrives.
    let totals = traffic.totals();
    assert!(totals.pushes_dropped >= refused_pushes);
    assert_eq!(totals.replies_dropped, refused_replies);
    assert_eq!(received + totals.pushes_dropped + refused_replies, 400);
}

async fn a_link_to_a_peer_that_reads_nothing_is_closed((left, right): (Connection, Connection)) {
    let config = LinkConfig {
        keep_alive_period: Duration::from_millis(5),
        stalled_after: Duration::from_millis(50),
        ..LinkConfig::default()
    };
    let mut left = open_with(left, &config);
    assert!(left.sender.send_page(noise(1_000_000)));
    let ended = next(&mut left).await.expect("our side closed the link");
    assert_eq!(ended, None);
    drop(right);
}

async fn a_link_to_a_silent_peer_is_closed((left, right): (Connection, Connection)) {
    let config = LinkConfig {
        silent_after: Duration::from_millis(50),
        ..LinkConfig::default()
    };
    let mut left = open_with(left, &config);
    let error = next(&mut left).await.expect_err("no message arrives");
    assert!(matches!(error, FrameError::Silent(_)), "{error}");
    drop(right);
}

async fn an_idle_link_stays_open((left, right): (Connection, Connection)) {
    let config = LinkConfig {
        keep_alive_period: Duration::from_millis(5),
        silent_after: Duration::from_millis(500),
        ..LinkConfig::default()
    };
    let left = open_with(left, &config);
    let mut right = right;
    let mut seen = [1; 400];
    let read = timeout(DEADLINE, right.reading.read_exact(&mut seen)).await;
    read.expect("100 keep-alives arrive in time")
        .expect("the connection is open");
    assert_eq!(seen, [0; 400]);
    let mut right = open_with(right, &config);
    assert!(left.sender.send_control(frame(&probe(3))));
    assert_eq!(
        next(&mut right).await.expect("the frame is complete"),
        Some(probe(3))
    );
}

async fn one_side_can_finish_while_the_other_goes_on((left, right): (Connection, Connection)) {
    let mut left = open(left);
    let mut right = open(right);
    assert!(left.sender.send_control(frame(&probe(1))));
    left.sender.finish();
    assert!(!left.sender.send_control(frame(&probe(2))));
    assert_eq!(
        next(&mut right).await.expect("the frame is complete"),
        Some(probe(1))
    );
    assert_eq!(next(&mut right).await.expect("the end is clean"), None);
    assert!(right.sender.send_control(frame(&probe(3))));
    assert_eq!(
        next(&mut left).await.expect("the frame is complete"),
        Some(probe(3))
    );
}

async fn an_abort_closes_both_sides((left, right): (Connection, Connection)) {
    let mut left = open(left);
    let mut right = open(right);
    left.sender.abort();
    assert_eq!(
        next(&mut left).await.expect("our side closed the link"),
        None
    );
    drop(left);
    assert!(!matches!(next(&mut right).await, Ok(Some(_))));
}

async fn a_frame_of_several_megabytes_arrives_complete((left, right): (Connection, Connection)) {
    let mut left = open(left);
    let mut right = open(right);
    let large = long_summaries(300_000);
    assert!(left.sender.send_control(frame(&large)));
    let received = sending(&mut left, next(&mut right)).await;
    assert_eq!(received.expect("the frame is complete"), Some(large));
}

macro_rules! suite {
    ($($test:ident),* $(,)?) => {
        mod over_tcp {
            $(#[tokio::test] async fn $test() { super::$test(super::tcp().await).await; })*
        }
        mod in_memory {
            $(#[tokio::test] async fn $test() { super::$test(super::memory().await).await; })*
        }
        mod sealed_over_tcp {
            $(#[tokio::test] async fn $test() {
                super::$test(super::sealed(super::tcp().await).await).await;
            })*
        }
        mod sealed_in_memory {
            $(#[tokio::test] async fn $test() {
                super::$test(super::sealed(super::memory().await).await).await;
            })*
        }
    };
}

suite!(
    frames_keep_their_order_in_both_directions,
    a_push_overtakes_a_long_page,
    a_frame_over_the_limit_is_refused,
    an_unknown_peer_may_only_send_a_small_hello,
    an_incomplete_frame_is_an_error,
    garbage_is_an_error_and_no_panic,
    bytes_after_a_message_are_an_error,
    a_peer_that_does_not_read_takes_bounded_memory,
    a_link_to_a_peer_that_reads_nothing_is_closed,
    a_link_to_a_silent_peer_is_closed,
    an_idle_link_stays_open,
    one_side_can_finish_while_the_other_goes_on,
    an_abort_closes_both_sides,
    a_frame_of_several_megabytes_arrives_complete,
);

#[test]
fn a_message_over_the_limit_is_not_encoded() {
    let error =
        Frame::encode(&long_summaries(MAX_FRAME_BYTES / 34)).expect_err("the message is too long");
    assert!(matches!(error, FrameError::TooLarge { .. }), "{error}");
}

#[tokio::test]
async fn an_address_in_memory_has_only_one_listener() {
    let network = MemoryNetwork::default();
    let listener = network.listen("there").expect("the address is free");
    assert!(network.listen("there").is_err());
    drop(listener);
    assert!(network.connect("there").await.is_err());
    assert!(network.listen("there").is_ok());
}

#[tokio::test]
async fn a_page_goes_on_where_its_connection_broke() {
    const BYTES: usize = 1_000_000;
    let page = noise(BYTES);
    let traffic = Arc::new(Traffic::default());
    let mut partial = None;
    for connections in 1..=20 {
        let (left, right) = memory().await;
        // Each connection carries a sixth of the page.
        let reading = Box::new(right.reading.take(BYTES as u64 / 6));
        let right = Connection { reading, ..right };
        let mut right = Link::open(right, &LinkConfig::default(), Arc::clone(&traffic));
        right.receiver.trust();
        if let Some(partial) = partial.take() {
            right.receiver.offer(partial);
        }
        let mut left = open(left);
        assert!(right.sender.send_page(frame(&probe(1))));
        assert_eq!(next(&mut left).await.expect("a request"), Some(probe(1)));
        assert!(left.sender.send_page(page.clone()));
        if let Ok(Some(message)) = sending(&mut left, next(&mut right)).await {
            assert!(frame(&message) == page && connections > 6);
            assert!(traffic.totals().bytes_in < BYTES as u64 * 3 / 2);
            return;
        }
        partial = right.receiver.into_partial();
    }
    panic!("the page does not arrive");
}
