//! `/docs`: the API description in Swagger UI. The program contains all files of the page.

use std::sync::Arc;

use axum::{
    body::Body,
    http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE},
    response::IntoResponse as _,
};
use utoipa_swagger_ui::Config;

use crate::{problem::Problem, request::api_request::ApiResult};

/// The path prefix of the scripts and styles.
pub(crate) const FOLDER: &str = "/docs/";
const INDEX: &str = "index.html";
/// The page loads nothing from other servers, and runs no inline script.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; \
    img-src 'self' data: blob:; connect-src 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Read this API description as a web page
///
/// The page can send requests to this node, and works without a network.
#[utoipa::path(
    get, path = "/docs", tag = "description", operation_id = "getDocs",
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
#[allow(clippy::unused_async, reason = "handlers are async")]
pub(crate) async fn get() -> ApiResult {
    file(INDEX)
}

/// Responds with a file of Swagger UI.
pub(crate) fn file(name: &str) -> ApiResult {
    // The base layout has no field for other descriptions, and calls no online validator.
    let config = Config::from("/openapi.json").use_base_layout();
    let file = utoipa_swagger_ui::serve(name, Arc::new(config))
        .map_err(|error| Problem::internal(&error))?
        .ok_or_else(|| Problem::not_found(format!("the page has no file {name}")))?;
    let body = if name == INDEX {
        // Its links are relative, but `/docs` is outside the folder.
        let html = String::from_utf8_lossy(&file.bytes).replace("\"index.css", "\"./index.css");
        Body::from(html.replace("\"./", &format!("\"{FOLDER}")))
    } else {
        Body::from(file.bytes)
    };
    let headers = [
        (CONTENT_TYPE, file.content_type.as_str()),
        (CONTENT_SECURITY_POLICY, POLICY),
    ];
    Ok((headers, body).into_response())
}
