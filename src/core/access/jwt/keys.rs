//! The public keys of an issuer, from a JSON Web Key Set (RFC 7517).

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind,
    jwk::{AlgorithmParameters, EllipticCurve, Jwk},
};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::{
    Deserialize, Deserializer,
    de::{Error as _, IgnoredAny},
};
use serde_json::Value;

use super::InvalidJwt;

/// The maximum number of usable keys. A token without `kid` is checked with each of them.
const MAX_KEYS: usize = 32;
/// 2048 bits (RFC 7518, section 3.3).
const MIN_RSA_BYTES: usize = 256;
const ED25519_BYTES: usize = 32;
/// The accepted values of the header `typ`. An issuer signs other types too, such as logout tokens.
const TOKEN_TYPES: [&str; 4] = ["jwt", "at+jwt", "application/jwt", "application/at+jwt"];
/// The members of a public key that have a number in base64.
const NUMBER_MEMBERS: [&str; 4] = ["n", "e", "x", "y"];

/// The keys that can verify a signature.
#[derive(Debug, Default, PartialEq)]
pub struct KeySet {
    keys: Vec<PublicKey>,
    /// The ids of the keys that are meant for signatures, but are weak, damaged or unsupported.
    unusable: Vec<String>,
}

/// The header of a token. That of `jsonwebtoken` does not know the name `Ed25519`.
#[derive(Deserialize)]
pub(super) struct Header {
    #[serde(deserialize_with = "read_algorithm")]
    alg: Algorithm,
    kid: Option<String>,
    typ: Option<String>,
    crit: Option<IgnoredAny>,
}

fn read_algorithm<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Algorithm, D::Error> {
    match String::deserialize(deserializer)?.as_str() {
        // RFC 9864 replaces the name `EdDSA` by that of the curve.
        "Ed25519" => Ok(Algorithm::EdDSA),
        name => name.parse().map_err(D::Error::custom),
    }
}

#[derive(Debug)]
struct PublicKey {
    id: Option<String>,
    /// Each key has one algorithm (RFC 8725, section 3.1).
    algorithm: Algorithm,
    key: DecodingKey,
    /// A hash of the key. An issuer can give the same id to another key.
    fingerprint: String,
}

impl KeySet {
    /// Reads a JWKS. Leaves out shared secrets, weak keys, keys for encryption, and unknown kinds.
    pub fn from_jwks(jwks: &Value) -> Result<Self, serde_json::Error> {
        let all = jwks["keys"].as_array();
        let all = all.ok_or_else(|| serde_json::Error::missing_field("keys"))?;
        let mut keys = Vec::new();
        let mut unusable = Vec::new();
        for jwk in all.iter().filter(|jwk| is_for_signatures(jwk)) {
            match PublicKey::from_jwk(jwk) {
                Some(key) => keys.push(key),
                None => unusable.push(jwk["kid"].as_str().unwrap_or_default().to_owned()),
            }
        }
        if keys.len() > MAX_KEYS {
            return Err(serde_json::Error::custom(format!(
                "it has more than {MAX_KEYS} keys"
            )));
        }
        Ok(Self { keys, unusable })
    }

    /// Returns the number of keys.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn unusable_ids(&self) -> &[String] {
        &self.unusable
    }

    pub(super) fn contains(&self, fingerprint: &str) -> bool {
        self.keys.iter().any(|key| key.fingerprint == fingerprint)
    }

    pub(super) fn has_key_for(&self, header: &Header) -> bool {
        self.keys.iter().any(|key| key.fits(header))
    }

    /// Checks the signature and the issuer of a token. Returns its claims, and the fingerprint of
    /// its key.
    pub(super) fn verify(&self, token: &str, issuer: &str) -> Result<(Value, String), InvalidJwt> {
        let header = read_header(token)?;
        let (message, signature) = token.rsplit_once('.').ok_or(InvalidJwt::Malformed)?;
        let (_, payload) = message.split_once('.').ok_or(InvalidJwt::Malformed)?;
        let signature = decode_part(signature)?;
        let key = self
            .keys
            .iter()
            .find(|key| key.fits(&header) && key.has_signed(message.as_bytes(), &signature))
            .ok_or(InvalidJwt::Signature)?;

        let claims: Value =
            serde_json::from_slice(&decode_part(payload)?).map_err(|_| InvalidJwt::Malformed)?;
        if claims["iss"] != issuer {
            return Err(InvalidJwt::Claim("iss".to_owned()));
        }
        Ok((claims, key.fingerprint.clone()))
    }
}

fn decode_part(part: &str) -> Result<Vec<u8>, InvalidJwt> {
    BASE64_URL_SAFE_NO_PAD
        .decode(part)
        .map_err(|_| InvalidJwt::Malformed)
}

/// Returns the header of a token, unless no key of any key set could make the token valid.
pub(super) fn read_header(token: &str) -> Result<Header, InvalidJwt> {
    let parts: Vec<&str> = token.splitn(4, '.').collect();
    let [header, _claims, _signature] = parts[..] else {
        return Err(InvalidJwt::Malformed);
    };
    let header: Header =
        serde_json::from_slice(&decode_part(header)?).map_err(|_| InvalidJwt::Malformed)?;
    let token_type = header.typ.as_deref().unwrap_or("jwt").to_ascii_lowercase();
    // `crit` lists extensions that a receiver must understand, and we know none (RFC 7515, 4.1.11).
    if !TOKEN_TYPES.contains(&token_type.as_str()) || header.crit.is_some() {
        return Err(InvalidJwt::Malformed);
    }
    if header.alg.family() == AlgorithmFamily::Hmac {
        return Err(InvalidJwt::UnknownKey);
    }
    Ok(header)
}

/// Returns false if the issuer has given a key another purpose, such as encryption.
fn is_for_signatures(jwk: &Value) -> bool {
    let operations = jwk["key_ops"].as_array();
    (jwk["use"].is_null() || jwk["use"] == "sig")
        && operations.is_none_or(|all| all.iter().any(|operation| operation == "verify"))
}

impl PublicKey {
    fn from_jwk(json: &Value) -> Option<Self> {
        let mut json = json.clone();
        // The numbers must be base64url without padding, but some issuers use plain base64.
        for member in NUMBER_MEMBERS {
            if let Some(Value::String(text)) = json.get_mut(member) {
                *text = text
                    .trim_end_matches('=')
                    .replace('+', "-")
                    .replace('/', "_");
            }
        }
        let jwk = Jwk::deserialize(&json).ok()?;
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let algorithm = algorithm(&jwk, &key)?;
        let material = serde_json::to_vec(&jwk.algorithm).ok()?;
        Some(Self {
            id: jwk.common.key_id,
            algorithm,
            key,
            fingerprint: blake3::hash(&material).to_string(),
        })
    }

    fn fits(&self, header: &Header) -> bool {
        header.alg == self.algorithm && (header.kid.is_none() || header.kid == self.id)
    }

    fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        match self.key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let parameters = match self.algorithm {
                    Algorithm::RS256 => &signature::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::RS384 => &signature::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::RS512 => &signature::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::PS256 => &signature::RSA_PSS_2048_8192_SHA256,
                    Algorithm::PS384 => &signature::RSA_PSS_2048_8192_SHA384,
                    Algorithm::PS512 => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                // Some issuers put a zero byte before the modulus (RFC 7518, section 6.3.1.1).
                let [n, e] = [n, e].map(|number| number.strip_prefix(&[0]).unwrap_or(number));
                let key = RsaPublicKeyComponents { n, e };
                key.verify(parameters, message, signature).is_ok()
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let algorithm: &dyn VerificationAlgorithm = match self.algorithm {
                    Algorithm::ES256 => &signature::ECDSA_P256_SHA256_FIXED,
                    Algorithm::ES384 => &signature::ECDSA_P384_SHA384_FIXED,
                    Algorithm::EdDSA => &signature::ED25519,
                    _ => return false,
                };
                let key = UnparsedPublicKey::new(algorithm, point);
                key.verify(message, signature).is_ok()
            }
        }
    }
}

impl PartialEq for PublicKey {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
            && self.algorithm == other.algorithm
            && self.fingerprint == other.fingerprint
    }
}

/// Returns the algorithm of a key; `None` if the key is weak or of an unsupported kind.
fn algorithm(jwk: &Jwk, key: &DecodingKey) -> Option<Algorithm> {
    match (&jwk.algorithm, key.kind()) {
        (AlgorithmParameters::RSA(_), DecodingKeyKind::RsaModulusExponent { n, .. }) => {
            let named = jwk.common.key_algorithm;
            let algorithm = named
                .map_or(Ok(Algorithm::RS256), Algorithm::try_from)
                .ok()?;
            (n.len() >= MIN_RSA_BYTES && algorithm.family() == AlgorithmFamily::Rsa)
                .then_some(algorithm)
        }
        (AlgorithmParameters::EllipticCurve(parameters), _) => match parameters.curve {
            EllipticCurve::P256 => Some(Algorithm::ES256),
            EllipticCurve::P384 => Some(Algorithm::ES384),
            _ => None,
        },
        (AlgorithmParameters::OctetKeyPair(_), DecodingKeyKind::SecretOrDer(bytes)) => {
            (bytes.len() == ED25519_BYTES).then_some(Algorithm::EdDSA)
        }
        _ => None,
    }
}
