//! A bundle from another node.

use grapevine_store::bundle::verify;

pub(super) fn run(bytes: &[u8]) {
    if let Ok(imported) = verify(bytes) {
        assert!(imported.partitions <= 256, "there are only 256 partitions");
    }
}
