//! A gossip datagram, sealed or in plain form, and the content of a sealed one.

use grapevine_cluster::{decode_datagram, is_sealed_datagram};
use grapevine_secret::{Secret, Secrets};

pub(super) fn run(bytes: &[u8]) {
    let _garbage = decode_datagram(bytes);
    let secrets = Secrets::new(vec![Secret::from_bytes([7; 32])]).expect("one secret is valid");
    let keys = secrets.keys("grapevine");
    let _garbage = is_sealed_datagram(&keys[0], bytes);
}
