//! Serves the files of the page as `page/NAME`, and those of the client as `client/NAME`.
//!
//! They are the same for everybody, so they need no access token.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    io::{self, Write as _},
    sync::{LazyLock, Mutex},
};

use axum::{
    Router,
    body::{Body, Bytes},
    http::{HeaderMap, HeaderValue, header},
    response::Response,
    routing::{MethodRouter, get},
};
use flate2::{Compression, write::GzEncoder};
use grapevine_http::{
    AcceptEncoding, FeatureRoutes, Policy, Routes,
    problem::Problem,
    request::{ApiResult, Path, conditions},
};
use grapevine_service::Tag;

use crate::files::{self, VERSION, minified};

const PAGE: &str = "page/index.html";
const CLIENT: &str = "client/client.js";
const SERVICE_WORKER: &str = "page/service-worker.js";
/// Where the page has its other files. The version of the files follows, so a browser that has them
/// needs not ask again.
const FOLDER: &str = "/web/";
const VERSIONED_FILES: &str = "/web/{version}/{*name}";
/// Stands for the version in `index.html`.
const PLACEHOLDER: &str = "/web/VERSION/";
/// Stands for the links that let a browser load all modules at once, not one after the other as
/// they import each other.
const PRELOADS: &str = "<!-- preloads -->";
/// The list of all files that the page needs without a network, beside `page/`.
const FILE_LIST: &str = "files.json";

/// Scripts and styles come from this node alone, and nothing runs that is written in the HTML. The
/// page may ask other nodes, to go on when this one fails. `blob:` and `data:` are for photos,
/// which need an access token.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob: data:; connect-src 'self' http: https:; \
     worker-src 'self'; manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types grapevine",
);
const GZIP: HeaderValue = HeaderValue::from_static("gzip");
const ACCEPT_ENCODING: HeaderValue = HeaderValue::from_static("Accept-Encoding");

/// The routes of the page. They are not part of the API, so its description does not have them.
pub fn routes() -> FeatureRoutes {
    Routes::default()
        .undescribed(Policy::OPEN, "/", file(PAGE))
        .undescribed(Policy::OPEN, "/client.js", file(CLIENT))
        .undescribed(Policy::OPEN, "/service-worker.js", file(SERVICE_WORKER))
        .undescribed(Policy::OPEN, VERSIONED_FILES, get(versioned_file))
        .undescribed(
            Policy::OPEN,
            "/web/{version}",
            get(async || Problem::not_found("the page has no such file")),
        )
}

/// The routes of the playground, for the server of `grapevine dev`.
pub fn playground<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/", file("playground/index.html"))
        .route(VERSIONED_FILES, get(versioned_file))
}

fn file<S: Clone + Send + Sync + 'static>(name: &'static str) -> MethodRouter<S> {
    get(move |headers: HeaderMap| async move { respond(name, &headers, None) })
}

async fn versioned_file(
    Path((version, name)): Path<(String, String)>,
    headers: HeaderMap,
) -> ApiResult {
    respond(&name, &headers, Some(&version))
}

/// Answers with a file, of the version `requested` if there is one.
fn respond(name: &str, headers: &HeaderMap, requested: Option<&str>) -> ApiResult {
    let file = match name {
        FILE_LIST => Some(Cow::Borrowed(OFFLINE_FILES.as_bytes())),
        _ => files::get(name),
    };
    let file = file.ok_or_else(|| Problem::not_found(format!("the page has no file {name}")))?;
    let version = VERSION.as_str();
    let is_code = media_type(name) == SCRIPT || media_type(name) == STYLES;
    let plain = match file {
        data if name == PAGE => {
            let html = String::from_utf8_lossy(&data).replace(PRELOADS, &PRELOAD_LINKS);
            html.replace(PLACEHOLDER, &format!("{FOLDER}{version}/"))
                .into()
        }
        // At `/client.js`, the modules are not beside the file that imports them.
        data if name == CLIENT && requested.is_none() => String::from_utf8_lossy(&data)
            .replace("from \"./", &format!("from \".{FOLDER}{version}/client/"))
            .into(),
        // The comments of libraries name their licenses.
        data if is_code && !name.starts_with("page/vendor/") => {
            minified(&String::from_utf8_lossy(&data)).into()
        }
        Cow::Borrowed(data) => Bytes::from_static(data),
        Cow::Owned(data) => data.into(),
    };
    let gzip = AcceptEncoding::from_headers(headers).accepts_gzip();
    let body = if gzip { compressed(&plain) } else { plain };
    let preconditions = conditions::read(headers)?;
    let full = || Response::new(Body::from(body.clone()));
    let mut response =
        conditions::tagged_response(&preconditions, &Tag::from_content(&body), full)?;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, media_type(name));
    headers.insert(header::CONTENT_SECURITY_POLICY, POLICY);
    headers.insert(header::VARY, ACCEPT_ENCODING);
    if gzip {
        headers.insert(header::CONTENT_ENCODING, GZIP);
    }
    if requested.is_some_and(|requested| requested != version) {
        // The page came from a node with another version. Its service worker must not keep a
        // mixture.
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    Ok(response)
}

/// The links for the modules that the first paint needs.
static PRELOAD_LINKS: LazyLock<String> = LazyLock::new(|| {
    let link = |name| format!("<link rel=\"modulepreload\" href=\".{PLACEHOLDER}{name}\" />");
    files::first_modules().into_iter().map(link).collect()
});

/// The content of [`FILE_LIST`]. The names are ours, and need no escapes.
static OFFLINE_FILES: LazyLock<String> =
    LazyLock::new(|| format!("{:?}", Vec::from_iter(files::offline_files())));

const STYLES: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

fn media_type(name: &str) -> HeaderValue {
    HeaderValue::from_static(match name.rsplit_once('.').map(|(_, end)| end) {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => SCRIPT,
        Some("css") => STYLES,
        Some("json") => "application/json",
        Some("svg") => "image/svg+xml",
        Some("webmanifest") => "application/manifest+json",
        _ => "text/plain; charset=utf-8",
    })
}

/// Compresses a file, once for as long as the program runs.
fn compressed(plain: &Bytes) -> Bytes {
    static DONE: Mutex<BTreeMap<[u8; 32], Bytes>> = Mutex::new(BTreeMap::new());
    let compress = || {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        encoder.write_all(plain)?;
        Ok::<_, io::Error>(encoder.finish()?.into())
    };
    let mut done = DONE.lock().expect("no holder of the lock panics");
    let file = done.entry(*blake3::hash(plain).as_bytes());
    let file = file.or_insert_with(|| compress().expect("writing to memory does not fail"));
    file.clone()
}
