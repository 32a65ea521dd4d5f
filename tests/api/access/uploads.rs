//! An upload outlasts the expiry of its JWT for a bounded time.

use std::{fs, sync::Arc, time::Duration};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use grapevine_model::RightTemplate;
use grapevine_util::clock::WallClock as _;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::shares::read_status;
use crate::support::nodes::{ShiftedClock, TestCluster, TestNode};

const MINUTE: Duration = Duration::from_mins(1);

/// A node that accepts the JWTs of `key`.
struct Login {
    node: TestNode,
    key: Ed25519KeyPair,
    clock: Arc<ShiftedClock>,
    _site: TestCluster,
}

impl Login {
    async fn start() -> Self {
        let site = TestCluster::new();
        let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("the seed has 32 bytes");
        let public = BASE64_URL_SAFE_NO_PAD.encode(key.public_key());
        let jwks = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": public}]});
        let path = site.data("keys.json");
        fs::write(&path, jwks.to_string()).expect("the file can be written");
        let mut config = site.config("alone", &[]);
        config.jwt_issuer = Some("login".to_owned());
        config.jwt_audience = Some("app".to_owned());
        config.jwt_keys = Some(path.display().to_string());
        config.jwt_write = vec![RightTemplate::parse("users/{sub}/").expect("a template")];
        config.max_clock_skew_ms = 3_600_000;
        let clock = Arc::new(ShiftedClock::default());
        let node = TestNode::start(config).secret().founder();
        Self {
            node: node.clock(clock.clone()).await,
            key,
            clock,
            _site: site,
        }
    }

    /// Sends the headers of a write with a JWT that lasts a minute. Returns once the node has
    /// admitted the request.
    async fn begin_upload(&self) -> TcpStream {
        let expiry_s = self.clock.unix_ms() / 1_000 + MINUTE.as_secs();
        let claims = json!({"iss": "login", "aud": "app", "sub": "ann", "exp": expiry_s});
        let message = [json!({"alg": "EdDSA"}), claims]
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()))
            .join(".");
        let signature = BASE64_URL_SAFE_NO_PAD.encode(self.key.sign(message.as_bytes()));
        let head = format!(
            "PUT /v1/kv/users%2Fann%2Fa HTTP/1.1\r\nhost: a\r\nexpect: 100-continue\r\n\
             authorization: Bearer {message}.{signature}\r\ncontent-length: 1\r\n\r\n"
        );
        let stream = TcpStream::connect(self.node.http_addr()).await;
        let mut stream = stream.expect("the node listens");
        let sent = stream.write_all(head.as_bytes()).await;
        sent.expect("the node reads");
        assert_eq!(read_status(&mut stream).await, "100");
        let mut rest = *b" Continue\r\n\r\n";
        let read = stream.read_exact(&mut rest).await;
        read.expect("the response is complete");
        stream
    }
}

async fn finish(mut upload: TcpStream) -> String {
    upload.write_all(b"x").await.expect("the node reads");
    read_status(&mut upload).await
}

#[tokio::test]
async fn the_jwt_of_an_upload_does_not_expire_for_15_minutes() {
    let login = Login::start().await;
    let in_time = login.begin_upload().await;
    let late = login.begin_upload().await;
    login.clock.advance(14 * MINUTE);
    assert_eq!(finish(in_time).await, "204");
    login.clock.advance(MINUTE);
    assert_eq!(finish(late).await, "401");
}
