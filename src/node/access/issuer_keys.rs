//! Loads the public keys of the issuer of JWTs from a file or a URL, and follows their changes.
//!
//! The last keys from a URL stay in the data directory, so the node accepts its users after a start
//! without a network. A failed attempt never removes a key.

use std::{net::IpAddr, path::PathBuf, sync::Arc, time::Duration};

use grapevine_config::{NodeConfig, redact};
use grapevine_secret::{read_bounded, write_private};
use grapevine_service::access::{Issuer, KeySet};
use http_body_util::{BodyExt as _, Limited};
use hyper::{
    Request, StatusCode, Uri,
    client::conn::http1,
    header::{HOST, USER_AGENT},
};
use hyper_util::{client::proxy::matcher::Matcher, rt::TokioIo};
use rustls::ClientConfig;
use serde_json::{Value, json};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use crate::{
    NodeError,
    https::{BoxError, client_config, open_stream, with_causes},
};

/// The file in the data directory with the last keys from a URL. Each node that has accepted JWTs
/// has one.
const CACHE_FILE: &str = "jwks.json";
const MAX_JWKS_BYTES: usize = 1_024 * 1_024;
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);
const FILE_PERIOD: Duration = Duration::from_secs(1);
const URL_PERIOD: Duration = Duration::from_secs(300);
/// The least time between two attempts. Anybody can cause one, with a token that has an unknown
/// key.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// While such attempts find no new key, the pause grows by this much each time.
const PAUSE_STEP: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(30);

enum Source {
    File(PathBuf),
    Url(Uri, Arc<ClientConfig>),
}

/// Keeps the keys of an issuer up to date.
pub(crate) struct KeyLoader {
    issuer: Arc<Issuer>,
    source: Source,
    cache_file: PathBuf,
}

impl KeyLoader {
    /// Reads the keys from the disk, if the settings name an issuer. Does not wait for the network.
    pub(crate) async fn open(config: &NodeConfig) -> Result<Option<Self>, NodeError> {
        let (Some(issuer), Some(location)) = (Issuer::from_config(config), &config.jwt_keys) else {
            return Ok(None);
        };
        let failed = |error| NodeError::Jwt(format!("`jwt_keys` is {}: {error}", redact(location)));
        let loader = Self {
            issuer: Arc::new(issuer),
            source: Source::new(location, config.insecure).map_err(failed)?,
            cache_file: config.data.join(CACHE_FILE),
        };
        match &loader.source {
            Source::File(_) => drop(loader.reload().await.map_err(failed)?),
            Source::Url(url, _) => {
                let cache = read_json(loader.cache_file.clone())
                    .await
                    .unwrap_or_default();
                if let Ok(keys) = KeySet::from_jwks(&cache[url.to_string()]) {
                    loader.issuer.set_keys(keys);
                }
            }
        }
        // A full disk must not stop the start. The next one tries again.
        if !loader.cache_file.exists()
            && let Err(error) = loader.store(json!({})).await
        {
            tracing::warn!(error = with_causes(&*error), "cannot write {CACHE_FILE}");
        }
        Ok(Some(loader))
    }

    /// Returns true if the node has users' data, and so must not become open when somebody removes
    /// the settings for JWTs. Such a node is often on loopback, behind a proxy.
    pub(crate) fn keeps_closed(config: &NodeConfig) -> bool {
        !config.insecure && !config.is_playground && config.data.join(CACHE_FILE).exists()
    }

    pub(crate) fn issuer(&self) -> Arc<Issuer> {
        Arc::clone(&self.issuer)
    }

    /// Loads the keys periodically, and when a token has an unknown key.
    pub(crate) async fn run(self) {
        let period = match self.source {
            Source::File(_) => FILE_PERIOD,
            Source::Url(..) => URL_PERIOD,
        };
        let mut pause = MIN_PAUSE;
        let mut last_error = None;
        loop {
            let result = self.reload().await.map_err(|error| with_causes(&*error));
            let has_changed = result == Ok(true);
            let error = result.err();
            if error.is_some() && error != last_error {
                tracing::warn!(error, "cannot update the keys of the JWT issuer");
            }
            last_error = error;
            sleep(pause).await;
            // A node without keys is not ready, so a load balancer sends it no token.
            let needs_key = self.issuer.keys().is_none()
                || timeout(period, self.issuer.unknown_key_requested())
                    .await
                    .is_ok();
            pause = if needs_key && !has_changed {
                (pause + PAUSE_STEP).min(MAX_PAUSE).min(period)
            } else {
                MIN_PAUSE
            };
        }
    }

    /// Returns true if the keys have changed.
    async fn reload(&self) -> Result<bool, BoxError> {
        let jwks = match &self.source {
            Source::File(path) => read_json(path.clone()).await?,
            Source::Url(url, tls) => timeout(FETCH_TIMEOUT, fetch(url, tls)).await??,
        };
        let keys = KeySet::from_jwks(&jwks)?;
        let has_changed = self.issuer.keys().as_deref() != Some(&keys);
        if has_changed && keys.count() == 0 {
            tracing::warn!("the JWT issuer has no usable key, so all JWTs are refused");
        } else if has_changed {
            tracing::info!(keys = keys.count(), "loaded the keys of the JWT issuer");
        }
        let stored = match &self.source {
            Source::File(_) => Ok(()),
            Source::Url(url, _) => self.store(json!({ url.to_string(): jwks })).await,
        };
        // Also with a full disk, because the issuer may have removed a stolen key.
        self.issuer.set_keys(keys);
        stored.map(|()| has_changed)
    }

    /// Replaces the cache file in one step, if its content differs.
    async fn store(&self, cache: Value) -> Result<(), BoxError> {
        let path = self.cache_file.clone();
        if read_json(path.clone())
            .await
            .is_ok_and(|stored| stored == cache)
        {
            return Ok(());
        }
        let write = move || write_private(&path, cache.to_string().as_bytes());
        Ok(spawn_blocking(write).await??)
    }
}

impl Source {
    fn new(location: &str, insecure: bool) -> Result<Self, BoxError> {
        if !location.contains("://") {
            return Ok(Self::File(location.into()));
        }
        let url: Uri = location.parse()?;
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match url.scheme_str() {
            Some("https") => {}
            Some("http") if is_local || insecure => {}
            _ => return Err("use https://, or anyone on the network can replace the keys".into()),
        }
        Ok(Self::Url(url, Arc::new(client_config())))
    }
}

async fn fetch(url: &Uri, tls: &Arc<ClientConfig>) -> Result<Value, BoxError> {
    // Without TLS, a proxy could replace the keys.
    let proxies = match url.scheme_str() {
        Some("https") => Matcher::from_env(),
        _ => Matcher::builder().build_lossy(),
    };
    let stream = open_stream(url, Arc::clone(tls), &proxies).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // The task ends when the sender and the response are dropped.
    tokio::spawn(connection);
    let request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, url.authority().map_or("", |host| host.as_str()))
        .header(USER_AGENT, "grapevine")
        .body(String::new())?;
    let response = sender.send_request(request).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("the response has the status {}", response.status()).into());
    }
    let body = Limited::new(response.into_body(), MAX_JWKS_BYTES)
        .collect()
        .await?;
    Ok(serde_json::from_slice(&body.to_bytes())?)
}

async fn read_json(path: PathBuf) -> Result<Value, BoxError> {
    let text = spawn_blocking(move || read_bounded(&path, MAX_JWKS_BYTES as u64)).await??;
    Ok(serde_json::from_str(&text)?)
}
