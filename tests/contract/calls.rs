//! Commands and replies between nodes keep their CBOR encoding, also those of features.

use ciborium::{Value, cbor};
use grapevine_api::Counter;
use grapevine_contacts::{ContactCommand, ContactReply};
use grapevine_model::{Collection, EntityId};
use grapevine_redis::keyspace::{KeyReply, KeysCommand, KeysReply};
use grapevine_service::{
    Command, EncodedReply, EncodedWrite, Features, KvCommand, Lifetime, Preconditions, Reply,
    Write, cbor,
};
use serde::Serialize;

fn all_features() -> Features {
    let all = [
        grapevine_contacts::FEATURE,
        grapevine_carddav::FEATURE,
        grapevine_redis::FEATURE,
    ];
    Features::new(&all)
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    cbor::to_vec(value).expect("the value can be encoded")
}

type Literal = Result<Value, ciborium::value::Error>;

fn id() -> EntityId {
    EntityId::new(Collection::Kv, "key").expect("the key is valid")
}

/// Returns the byte string in which the value of a feature travels.
fn embedded(value: Literal) -> Value {
    Value::Bytes(encode(&value.expect("the value is valid")))
}

/// Decodes `sent`, and checks that the result has the same encoding.
fn command(sent: Literal) -> Command {
    let sent = sent.expect("the value is valid");
    let bytes = encode(&(id(), sent, Preconditions::default()));
    let encoded: EncodedWrite = cbor::decode(&bytes).expect("it is a write");
    let write = encoded.decode(&all_features()).expect("a feature knows it");
    let again = EncodedWrite::new(write.clone()).expect("it can be encoded");
    assert_eq!(encode(&again), bytes);
    write.command
}

fn feature_command(feature: &str, sent: Literal) -> Command {
    let bytes = embedded(sent);
    command(cbor!({"Feature" => [feature, bytes]}))
}

/// Like [`command`], for a reply.
fn reply(sent: Literal) -> Reply {
    let bytes = encode(&sent.expect("the value is valid"));
    let encoded: EncodedReply = cbor::decode(&bytes).expect("it is a reply");
    let reply = encoded.decode(&all_features()).expect("a feature knows it");
    let again = EncodedReply::new(reply.clone()).expect("it can be encoded");
    assert_eq!(encode(&again), bytes);
    reply
}

#[test]
fn a_command_is_decoded_by_the_feature_that_knows_it() {
    let core = command(cbor!({"Core" => {"Kv" => {"Add" => [-5, "Keep"]}}}));
    assert!(matches!(
        core,
        Command::Kv(KvCommand::Add(-5, Lifetime::Keep))
    ));
    let contact = feature_command("Contacts", cbor!({"Patch" => {"note" => 0.1}}));
    assert!(matches!(
        contact.as_feature(),
        Some(ContactCommand::Patch(_))
    ));
    let keys = feature_command("Redis", cbor!([]));
    assert_eq!(keys.as_feature(), Some(&KeysCommand(Vec::new())));
    for card in [cbor!("DeleteCard"), cbor!({"NameBook" => null})] {
        let card = feature_command("CardDav", card);
        assert!(card.as_feature::<ContactCommand>().is_none());
    }
}

#[test]
fn a_reply_is_decoded_by_the_feature_that_knows_it() {
    assert!(matches!(
        reply(cbor!({"Core" => "Deleted"})),
        Reply::Deleted
    ));
    let card = embedded(cbor!({"Card" => {"is_new" => true}}));
    let card = reply(cbor!({"Replayed" => {"Feature" => card}}));
    assert_eq!(
        card.original().as_feature(),
        Some(&ContactReply::Card { is_new: true })
    );
    let keys = embedded(cbor!({"Keys" => ["Done"]}));
    let transaction = reply(cbor!({"Transaction" => [{"Feature" => keys}]}));
    let Reply::Transaction(replies) = transaction else {
        panic!("{transaction:?}");
    };
    let done = KeysReply::Keys(vec![KeyReply::Done]);
    assert_eq!(replies[0].as_feature(), Some(&done));
}

#[test]
fn a_reply_keeps_counts_beyond_64_bits() {
    let limit = i128::from(u64::MAX);
    for value in [-3 * limit, -limit, -1, limit, 3 * limit] {
        let key = "visits".to_owned();
        let bytes = encode(&EncodedReply::Core(Reply::Counter(Counter {
            key,
            value,
            expires_at: None,
        })));
        let encoded: EncodedReply = cbor::decode(&bytes).expect("it is a reply");
        let reply = encoded.decode(&all_features()).expect("the core knows it");
        assert!(matches!(reply, Reply::Counter(counter) if counter.value == value));
    }
}

#[test]
fn a_node_without_the_feature_refuses_its_command() {
    let write = Write::new(id(), ContactCommand::Delete);
    let encoded = EncodedWrite::new(write).expect("it can be encoded");
    let decoded = encoded.decode(&Features::new(&[]));
    let error = decoded.expect_err("no feature knows it").to_string();
    assert!(
        error.contains("no feature knows this Contacts command"),
        "{error}"
    );
}
