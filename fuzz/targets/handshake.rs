//! The handshake of a connection and the bytes after it: accepted and dialled connections, with and
//! without a cluster secret.

use grapevine_cluster::transport::{Connection, Role, admit};
use grapevine_secret::{Keyring, Secret, Secrets};
use grapevine_sync::PROTOCOL_VERSION;
use tokio::io::AsyncReadExt as _;

pub(super) fn run(bytes: &[u8]) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("the runtime starts");
    let secrets = Secrets::new(vec![Secret::from_bytes([7; 32])]).expect("one secret is valid");
    for secrets in [secrets, Secrets::default()] {
        let (keyring, _keys) = Keyring::new(&secrets, "grapevine");
        for role in [Role::Accepted, Role::Dialled { attempt: 0 }] {
            let connection = Connection {
                reading: Box::new(std::io::Cursor::new(bytes.to_vec())),
                writing: Box::new(tokio::io::sink()),
                remote: "fuzz".to_owned(),
            };
            runtime.block_on(async {
                let admitted =
                    admit(connection, role, &keyring, "grapevine", PROTOCOL_VERSION).await;
                if let Ok(mut admitted) = admitted {
                    let mut rest = Vec::new();
                    let _garbage = admitted.connection.reading.read_to_end(&mut rest).await;
                    assert!(
                        rest.len() <= bytes.len(),
                        "no more bytes are read than were received"
                    );
                }
            });
        }
    }
}
