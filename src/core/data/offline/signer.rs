//! Signs the versions of key-values and maps.
//!
//! An offline edit cancels the writes in its version, also those that reach the node later. So an
//! invented version could cancel the writes of the future. The signature proves that some node had
//! these writes. Without it, an edit cancels only the writes that its node has.
//!
//! A cluster without a secret signs with a fixed key, because anybody can join it and write any
//! cell.
//!
//! An invented version can also name a short lifetime for the values of its edit. So the stamps of
//! an offline edit get the longest lifetime in their record, and still name the editor when those
//! values have expired.

use std::fmt::Debug;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use grapevine_crdt::raw::{Entity, HiddenValues};
use grapevine_model::{Collection, EntityId, EntityVersion};
use grapevine_secret::{Keyring, SecretKeys};
use serde_json::Value;

/// The key of a cluster without a secret. Anybody can join such a cluster, and write any cell.
const PUBLIC_KEY: [u8; 32] = [0; 32];

type Signature = [u8; EntityVersion::SIGNATURE_BYTES];

/// Signs with the current cluster secret, and verifies with each accepted one. Cheap to clone.
#[derive(Clone, Debug)]
pub struct VersionSigner(Keyring);

impl VersionSigner {
    /// Signs with the secrets in `keyring`, so that every hub accepts the versions.
    #[must_use]
    pub const fn new(keyring: Keyring) -> Self {
        Self(keyring)
    }

    /// Returns the version of `entity` that a client needs for an offline edit.
    #[must_use]
    pub fn version(&self, id: &EntityId, entity: &Entity, hidden: HiddenValues) -> String {
        let mut version = EntityVersion::from_entity(entity)
            .with_hidden(hidden)
            .to_text();
        self.sign(id, &mut version);
        version
    }

    /// Adds the signature to the text of a version of `id`. Edits of other collections than
    /// key-values and maps need none, because they never cancel writes that arrive later.
    pub fn sign(&self, id: &EntityId, version: &mut String) {
        if matches!(id.collection(), Collection::Kv | Collection::Maps)
            && let Ok(mut bytes) = URL_SAFE_NO_PAD.decode(version.as_bytes())
        {
            let signature = signature(self.0.keys()[0].as_ref(), id, &bytes);
            bytes.extend(signature);
            *version = URL_SAFE_NO_PAD.encode(bytes);
        }
    }

    /// Signs the `version` in the JSON that this cluster has made of the entity `id`.
    pub fn sign_json(&self, id: &EntityId, json: &mut Value) {
        if let Some(Value::String(version)) = json.get_mut("version") {
            self.sign(id, version);
        }
    }

    /// Returns true if a node has signed this version of `id`.
    #[must_use]
    pub fn verify(&self, id: &EntityId, version: &str) -> bool {
        let bytes = URL_SAFE_NO_PAD.decode(version).unwrap_or_default();
        let Some((version, given)) = bytes.split_last_chunk() else {
            return false;
        };
        // Integers are compared in constant time.
        let given = u64::from_be_bytes(*given);
        self.0
            .keys()
            .iter()
            .any(|keys| u64::from_be_bytes(signature(keys.as_ref(), id, version)) == given)
    }
}

fn signature(keys: Option<&SecretKeys>, id: &EntityId, version: &[u8]) -> Signature {
    let mut signature = Signature::default();
    blake3::Hasher::new_keyed(keys.map_or(&PUBLIC_KEY, |keys| keys.versions.bytes()))
        .update(&[u8::from(id.collection())])
        .update(&(id.key().len() as u64).to_be_bytes())
        .update(id.key().as_bytes())
        .update(version)
        .finalize_xof()
        .fill(&mut signature);
    signature
}

#[cfg(test)]
mod tests {
    use grapevine_secret::{Secret, Secrets};

    use super::*;

    fn signer(secrets: &[u8]) -> VersionSigner {
        let secrets = secrets.iter().map(|byte| Secret::from_bytes([*byte; 32]));
        let secrets = Secrets::new(secrets.collect()).expect("the secrets differ");
        VersionSigner::new(Keyring::new(&secrets, "grapevine").0)
    }

    #[test]
    fn a_signature_is_valid_for_one_entity_while_its_secret_is_accepted() {
        let id = |collection, key: &str| EntityId::new(collection, key).expect("a valid key");
        let map = id(Collection::Maps, "a");
        let mut version = EntityVersion::default().to_text();
        assert!(!signer(&[1]).verify(&map, &version));
        signer(&[1]).sign(&map, &mut version);
        assert!(signer(&[2, 1]).verify(&map, &version));
        assert!(!signer(&[2]).verify(&map, &version));
        assert!(!signer(&[1]).verify(&id(Collection::Maps, "b"), &version));
        assert!(!signer(&[1]).verify(&id(Collection::Kv, "a"), &version));
    }
}
