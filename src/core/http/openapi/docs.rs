//! `/openapi.json`, and `/docs`, which shows it in Swagger UI. The program contains all files of
//! that page.

use std::sync::Arc;

use axum::{
    Extension,
    body::{Body, Bytes},
    http::{
        HeaderMap,
        header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE},
    },
    response::{IntoResponse as _, Response},
};
use serde_json::json;

use crate::{
    openapi::{
        description, manual,
        sections::{self, Section},
    },
    path_prefix,
    problem::Problem,
    request::{ApiResult, Path},
    state::HttpState,
};

/// The path prefix of the scripts and styles.
const FOLDER: &str = "/docs/";
const INDEX: &str = "index.html";
const INITIALIZER: &str = "swagger-initializer.js";
/// The page loads nothing from other servers, and runs no inline script.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; \
    img-src 'self' data: blob:; connect-src 'self'; base-uri 'none'; frame-ancestors 'none'";

/// Get this API description
///
/// In `OpenAPI` 3.1.
#[utoipa::path(
    get, path = "/openapi.json", tag = "admin: health", operation_id = "getDescription",
    responses((status = 200, description = "The API description", body = Object))
)]
pub(crate) async fn get_description(
    Extension(state): Extension<Arc<HttpState>>,
    headers: HeaderMap,
) -> ApiResult {
    let json = state.description_json.get_or_init(|| {
        let description = description(&state.descriptions);
        description.to_string().into()
    });
    Ok(description_response(json, &headers))
}

fn description_response(json: &Bytes, headers: &HeaderMap) -> Response {
    let json = match path_prefix(headers) {
        "" => json.clone(),
        // This is the URL in `servers`.
        prefix => String::from_utf8_lossy(json)
            .replace(r#""url":"/""#, &format!(r#""url":"{prefix}""#))
            .into(),
    };
    ([(CONTENT_TYPE, "application/json")], json).into_response()
}

/// Read this API description as a web page
///
/// The page can send requests to this node, and works without a network. It links to the manual.
#[utoipa::path(
    get, path = "/docs", tag = "admin: health", operation_id = "getDocs",
    responses((status = 200, description = "The page", body = String, content_type = "text/html"))
)]
pub(crate) async fn get() -> ApiResult {
    file(INDEX)
}

pub(crate) async fn get_file(
    Extension(state): Extension<Arc<HttpState>>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> ApiResult {
    let sections = state
        .sections
        .get_or_init(|| sections::split(&description(&state.descriptions)));
    if let Some(section) = sections.iter().find(|section| section.file == name) {
        return Ok(description_response(&section.json, &headers));
    }
    // The links of these pages are relative, so each page has only one address.
    let address = match name.as_str() {
        INDEX => "../docs",
        "manual" => "manual/README.md",
        INITIALIZER => return Ok(initializer(sections)),
        _ => return file(&name),
    };
    Ok(axum::response::Redirect::temporary(address).into_response())
}

pub(crate) async fn get_manual(Path(path): Path<String>) -> ApiResult {
    let (media_type, content) = manual::read(&path)
        .ok_or_else(|| Problem::not_found(format!("the manual has no page {path}; see /docs")))?;
    let headers = [
        (CONTENT_TYPE, media_type),
        (CONTENT_SECURITY_POLICY, POLICY),
    ];
    Ok((headers, Body::from(content)).into_response())
}

/// Responds with the script that starts Swagger UI. It calls no online validator, and shows each
/// schema only at its operations.
fn initializer(sections: &[Section]) -> Response {
    let urls: Vec<_> = sections
        .iter()
        .map(|section| json!({"name": section.name, "url": format!(".{FOLDER}{}", section.file)}))
        .collect();
    let config = json!({
        "urls": urls, "dom_id": "#swagger-ui", "layout": "StandaloneLayout", "deepLinking": true,
        "validatorUrl": null, "defaultModelsExpandDepth": -1,
    });
    let presets = "[SwaggerUIBundle.presets.apis, SwaggerUIStandalonePreset]";
    let script = format!("SwaggerUIBundle({{ ...{config:#}, presets: {presets} }});");
    ([(CONTENT_TYPE, "text/javascript")], script).into_response()
}

/// Responds with a file of Swagger UI.
fn file(name: &str) -> ApiResult {
    let file = utoipa_swagger_ui::serve(name, Arc::default())
        .map_err(|error| Problem::internal(&error))?
        .ok_or_else(|| Problem::not_found(format!("the page has no file {name}")))?;
    let body = if name == INDEX {
        // Its links are relative, but `/docs` is outside the folder.
        let html = String::from_utf8_lossy(&file.bytes).replace("\"index.css", "\"./index.css");
        let html = html.replace("\"./", &format!("\".{FOLDER}"));
        Body::from(html.replace("<body>", &format!("<body>{}", manual::link())))
    } else {
        Body::from(file.bytes)
    };
    let headers = [
        (CONTENT_TYPE, file.content_type.as_str()),
        (CONTENT_SECURITY_POLICY, POLICY),
    ];
    Ok((headers, body).into_response())
}
