//! Commands and replies between nodes keep their CBOR encoding, also those of features.

use ciborium::{Value, cbor};
use grapevine_api::Counter;
use grapevine_contacts::{ContactCommand, ContactReply, SCHEMA};
use grapevine_model::Schema;
use grapevine_redis::keyspace::{KeyReply, KeysCommand, KeysReply};
use grapevine_service::{Command, Features, KvCommand, Lifetime, Reply, cbor};
use serde::{Serialize, de::DeserializeOwned};

fn all_features() -> Features {
    let all = [
        grapevine_contacts::FEATURE,
        grapevine_carddav::FEATURE,
        grapevine_redis::FEATURE,
    ];
    Features::new(SCHEMA, &all)
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    cbor::encode(value, &mut bytes).expect("the value can be encoded");
    bytes
}

/// Decodes `sent`, and checks that the result has the same encoding.
fn round_trip<T: Serialize + DeserializeOwned>(sent: Result<Value, ciborium::value::Error>) -> T {
    let bytes = encode(&sent.expect("the value is valid"));
    let decoded = all_features().decode(&bytes).expect("a feature knows it");
    assert_eq!(encode(&decoded), bytes);
    decoded
}

#[test]
fn a_command_is_decoded_by_the_feature_that_knows_it() {
    let core = round_trip(cbor!({"Kv" => {"Add" => [-5, "Keep"]}}));
    assert!(matches!(
        core,
        Command::Kv(KvCommand::Add(-5, Lifetime::Keep))
    ));
    let contact: Command = round_trip(cbor!({"Contact" => {"Patch" => {"note" => 0.1}}}));
    assert!(matches!(
        contact.as_feature(),
        Some(ContactCommand::Patch(_))
    ));
    let keys: Command = round_trip(cbor!({"Keys" => []}));
    assert_eq!(keys.as_feature(), Some(&KeysCommand(Vec::new())));
    // CardDAV shares its tag with contacts.
    for card in [
        cbor!({"Contact" => "DeleteCard"}),
        cbor!({"Contact" => {"NameBook" => null}}),
    ] {
        let card: Command = round_trip(card);
        assert!(card.as_feature::<ContactCommand>().is_none());
    }
}

#[test]
fn a_reply_is_decoded_by_the_feature_that_knows_it() {
    assert!(matches!(round_trip(cbor!("Deleted")), Reply::Deleted));
    let card: Reply = round_trip(cbor!({"Card" => {"is_new" => true}}));
    assert_eq!(
        card.as_feature(),
        Some(&ContactReply::Card { is_new: true })
    );
    let transaction = round_trip(cbor!({"Transaction" => [{"Keys" => ["Done"]}]}));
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
        let bytes = encode(&Reply::Counter(Counter {
            key,
            value,
            expires_at: None,
        }));
        let reply = all_features().decode(&bytes).expect("it is a reply");
        assert!(matches!(reply, Reply::Counter(counter) if counter.value == value));
    }
}

#[test]
fn a_node_without_the_feature_refuses_its_command() {
    let bytes = encode(&Command::from(ContactCommand::Delete));
    let decoded = Features::new(Schema::CORE, &[]).decode::<Command>(&bytes);
    let error = decoded.expect_err("no feature knows it").to_string();
    assert!(
        error.contains("no feature knows this Contact command"),
        "{error}"
    );
}
