use grapevine_secret::{KeyringWriter, Secret, Secrets};

use super::*;

const ANN: SocketAddr = SocketAddr::new(
    std::net::IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1)),
    1,
);
const BOB: SocketAddr = SocketAddr::new(
    std::net::IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 2)),
    2,
);
const EVE: SocketAddr = SocketAddr::new(
    std::net::IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 3)),
    3,
);

fn secrets(bytes: &[u8]) -> Secrets {
    let secrets = bytes.iter().map(|byte| Secret::from_bytes([*byte; 32]));
    Secrets::new(secrets.collect()).expect("at most two secrets")
}

fn sealer(process: u8, with: &[u8]) -> (Sealer, KeyringWriter) {
    let (keyring, writer) = Keyring::new(&secrets(with), "grapevine");
    let random = RandomValues {
        process: [process; 16],
        token_key: [process; 32],
    };
    (Sealer::new(keyring, random), writer)
}

fn message(incoming: Result<Incoming, SealError>) -> Vec<u8> {
    match incoming {
        Ok(Incoming::Message(message)) => message,
        other => panic!("expected a message, got {other:?}"),
    }
}

/// Sends `text` from `ann` to `bob`, who have not exchanged tokens yet. Returns the datagram with
/// the message.
fn meet(ann: &mut Sealer, bob: &mut Sealer, text: &[u8]) -> Vec<u8> {
    let Outgoing::AfterToken(greeting) = ann.prepare(BOB, text.to_vec()) else {
        panic!("ann has no token for bob yet");
    };
    let Ok(Incoming::Unproven(reply)) = bob.take(ANN, &greeting) else {
        panic!("a request for a token has no valid proof");
    };
    assert!(reply.len() <= greeting.len());
    let Ok(Incoming::AddressToken(Some((to, datagram)))) = ann.take(BOB, &reply) else {
        panic!("the message waited for this token");
    };
    assert_eq!(to, BOB);
    assert_eq!(message(bob.take(ANN, &datagram)), text);
    datagram
}

fn now(outgoing: Outgoing) -> Vec<u8> {
    match outgoing {
        Outgoing::Now(datagram) => datagram,
        other => panic!("expected a message to send now, got {other:?}"),
    }
}

#[test]
fn a_first_message_needs_one_extra_round_trip_and_its_answer_none() {
    let (mut ann, _a) = sealer(1, &[7]);
    let (mut bob, _b) = sealer(2, &[7]);
    meet(&mut ann, &mut bob, b"syn");
    // The first message brought the token for the reply.
    let reply = now(bob.prepare(ANN, b"syn-ack".to_vec()));
    assert_eq!(message(ann.take(BOB, &reply)), b"syn-ack");
    let ack = now(ann.prepare(BOB, b"ack".to_vec()));
    assert_eq!(message(bob.take(ANN, &ack)), b"ack");
}

#[test]
fn a_recorded_datagram_is_refused_by_the_same_another_and_a_restarted_node() {
    let (mut ann, _a) = sealer(1, &[7]);
    let (mut bob, _b) = sealer(2, &[7]);
    let recorded = meet(&mut ann, &mut bob, b"syn");
    assert_eq!(bob.take(ANN, &recorded), Err(SealError::Repeated));
    let refused = |sealer: &mut Sealer, from| match sealer.take(from, &recorded) {
        Ok(Incoming::Unproven(reply)) => assert!(reply.len() <= recorded.len()),
        other => panic!("{other:?}"),
    };
    assert_eq!(bob.take(EVE, &recorded), Err(SealError::Repeated));
    refused(&mut sealer(2, &[7]).0, EVE);
    // The same node after a restart: all its random values are new.
    refused(&mut sealer(3, &[7]).0, ANN);
}

#[test]
fn a_captured_datagram_from_another_address_gets_a_short_answer_only() {
    let (mut ann, _a) = sealer(1, &[7]);
    let (mut bob, _b) = sealer(2, &[7]);
    meet(&mut ann, &mut bob, b"syn");
    let fresh = now(ann.prepare(BOB, b"syn".repeat(100)));
    let Ok(Incoming::Unproven(reply)) = bob.take(EVE, &fresh) else {
        panic!("the datagram comes from another address");
    };
    assert!(reply.len() <= SEALED_EXTRA_BYTES);
    // The message is still accepted from the right address.
    assert_eq!(message(bob.take(ANN, &fresh)), b"syn".repeat(100));
}

#[test]
fn a_restarted_node_is_reachable_after_one_lost_message() {
    let (mut ann, _a) = sealer(1, &[7]);
    let (mut bob, _b) = sealer(2, &[7]);
    meet(&mut ann, &mut bob, b"syn");
    let (mut bob, _b) = sealer(9, &[7]);
    let lost = now(ann.prepare(BOB, b"syn".to_vec()));
    let Ok(Incoming::Unproven(reply)) = bob.take(ANN, &lost) else {
        panic!("the proof is for the earlier process");
    };
    assert_eq!(ann.take(BOB, &reply), Ok(Incoming::AddressToken(None)));
    let next = now(ann.prepare(BOB, b"syn".to_vec()));
    assert_eq!(message(bob.take(ANN, &next)), b"syn");
}

#[test]
fn an_old_answer_does_not_replace_a_valid_token() {
    let (mut ann, _a) = sealer(1, &[7]);
    let (mut bob, _b) = sealer(2, &[7]);
    let Outgoing::AfterToken(greeting) = ann.prepare(BOB, b"syn".to_vec()) else {
        panic!("ann has no token for bob yet");
    };
    let Ok(Incoming::Unproven(recorded)) = bob.take(ANN, &greeting) else {
        panic!("a request for a token has no valid proof");
    };
    assert!(ann.take(BOB, &recorded).is_ok());
    assert_eq!(ann.take(BOB, &recorded), Err(SealError::Repeated));
    let (mut ann, _a) = sealer(5, &[7]);
    assert_eq!(ann.take(BOB, &recorded), Err(SealError::Repeated));
}

#[test]
fn a_peer_that_answers_from_another_of_its_addresses_is_understood() {
    let (mut ann, _a) = sealer(1, &[7]);
    let (mut bob, _b) = sealer(2, &[7]);
    // Bob receives at BOB, but sends from EVE.
    meet(&mut ann, &mut bob, b"syn");
    let reply = now(bob.prepare(ANN, b"syn-ack".to_vec()));
    let Ok(Incoming::Unproven(token)) = ann.take(EVE, &reply) else {
        panic!("the token was for BOB");
    };
    assert_eq!(bob.take(ANN, &token), Ok(Incoming::AddressToken(None)));
    for round in 0..3 {
        let syn = now(ann.prepare(BOB, vec![round]));
        assert_eq!(message(bob.take(ANN, &syn)), [round]);
        let reply = now(bob.prepare(ANN, b"syn-ack".to_vec()));
        assert_eq!(message(ann.take(EVE, &reply)), b"syn-ack");
    }
}

#[test]
fn nodes_one_step_apart_in_a_change_of_secrets_understand_each_other() {
    let steps: [&[u8]; 4] = [&[7], &[7, 8], &[8, 7], &[8]];
    let (mut ann, ann_keys) = sealer(1, steps[0]);
    let (mut bob, bob_keys) = sealer(2, steps[0]);
    meet(&mut ann, &mut bob, b"syn");
    let both = |ann: &mut Sealer, bob: &mut Sealer| {
        let there = now(ann.prepare(BOB, b"there".to_vec()));
        assert_eq!(message(bob.take(ANN, &there)), b"there");
        let back = now(bob.prepare(ANN, b"back".to_vec()));
        assert_eq!(message(ann.take(BOB, &back)), b"back");
    };
    for step in &steps[1..] {
        ann_keys.replace(&secrets(step));
        both(&mut ann, &mut bob);
        bob_keys.replace(&secrets(step));
        both(&mut ann, &mut bob);
    }
    let (mut eve, _e) = sealer(3, &[7]);
    let Outgoing::AfterToken(greeting) = eve.prepare(BOB, Vec::new()) else {
        panic!("eve has no token for bob yet");
    };
    assert_eq!(bob.take(EVE, &greeting), Err(SealError::Stranger));
}

#[test]
fn a_node_without_a_secret_and_one_with_a_secret_refuse_each_other() {
    let (mut open, _o) = sealer(1, &[]);
    let (mut sealed, _s) = sealer(2, &[7]);
    let plain = now(open.prepare(BOB, vec![1, 2, 3]));
    assert_eq!(plain, [1, 2, 3]);
    assert_eq!(sealed.take(ANN, &plain), Err(SealError::Unsealed));
    let Outgoing::AfterToken(greeting) = sealed.prepare(ANN, vec![1]) else {
        panic!("there is no token for this address yet");
    };
    assert_eq!(open.take(BOB, &greeting), Err(SealError::Sealed));
}

#[test]
fn a_message_that_is_too_large_for_a_datagram_is_returned() {
    let (mut open, _o) = sealer(1, &[]);
    let (mut sealed, _s) = sealer(2, &[7]);
    let largest = vec![1; MAX_DATAGRAM_BYTES];
    assert_eq!(now(open.prepare(BOB, largest.clone())), largest);
    assert_eq!(
        sealed.prepare(BOB, largest.clone()),
        Outgoing::TooLarge(largest)
    );
    let (mut ann, _a) = sealer(1, &[7]);
    let (mut bob, _b) = sealer(2, &[7]);
    let largest = vec![1; MAX_DATAGRAM_BYTES - SEALED_EXTRA_BYTES];
    assert_eq!(meet(&mut ann, &mut bob, &largest).len(), MAX_DATAGRAM_BYTES);
}

#[test]
fn state_is_bounded_and_a_recording_is_refused_after_windows_are_cleared() {
    let (mut ann, _a) = sealer(1, &[7]);
    let (mut bob, _b) = sealer(2, &[7]);
    let recorded = meet(&mut ann, &mut bob, b"syn");
    for process in 0..u32::try_from(MAX_PROCESSES).expect("few") + 10 {
        let id = DatagramId {
            process: {
                let mut bytes = [9; 16];
                bytes[..4].copy_from_slice(&process.to_be_bytes());
                bytes
            },
            number: 0,
        };
        assert_eq!(bob.mark_received(id), Ok(()));
        bob.learn(SocketAddr::from((process.to_be_bytes(), 1)), [0; 16]);
        let _waits = bob.prepare(SocketAddr::from((process.to_be_bytes(), 9)), vec![1]);
    }
    assert!(bob.windows.len() <= MAX_PROCESSES);
    assert!(bob.tokens.len() <= MAX_ADDRESSES);
    assert!(bob.waiting.len() <= MAX_WAITING);
    assert!(
        !bob.windows.contains_key(&[1; 16]),
        "the window was cleared"
    );
    assert!(matches!(
        bob.take(ANN, &recorded),
        Ok(Incoming::Unproven(_))
    ));
}

#[test]
fn a_node_does_not_answer_its_own_datagram() {
    let (mut ann, _a) = sealer(1, &[7]);
    let Outgoing::AfterToken(greeting) = ann.prepare(BOB, Vec::new()) else {
        panic!("ann has no token for bob yet");
    };
    assert_eq!(
        ann.take(BOB, &greeting).ok(),
        Some(Incoming::AddressToken(None))
    );
}

#[test]
fn the_answer_to_a_recorded_greeting_does_not_replace_a_token() {
    let (mut ann, _a) = sealer(1, &[7]);
    let (mut bob, _b) = sealer(2, &[7]);
    let Outgoing::AfterToken(greeting) = ann.prepare(BOB, b"syn".to_vec()) else {
        panic!("ann has no token for bob yet");
    };
    for from in [ANN, EVE] {
        let Ok(Incoming::Unproven(reply)) = bob.take(from, &greeting) else {
            panic!("a greeting is answered");
        };
        assert_eq!(ann.take(BOB, &reply).is_ok(), from == ANN);
    }
    let next = now(ann.prepare(BOB, b"next".to_vec()));
    assert_eq!(message(bob.take(ANN, &next)), b"next");
}
