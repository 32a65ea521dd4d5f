//! The parameters in the path of a request.

use axum::{
    extract::{self, FromRequestParts, path::ErrorKind, rejection::PathRejection},
    http::request::Parts,
};
use serde::de::DeserializeOwned;

use crate::problem::Problem;

/// Like [`axum::extract::Path`], but it rejects a request with a [`Problem`].
pub struct Path<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned + Send> FromRequestParts<S> for Path<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        match extract::Path::from_request_parts(parts, state).await {
            Ok(extract::Path(parameters)) => Ok(Self(parameters)),
            Err(PathRejection::FailedToDeserializePathParams(error))
                if error.status().is_client_error() =>
            {
                let field = match error.kind() {
                    ErrorKind::InvalidUtf8InPathParam { key } => key,
                    _ => "path",
                };
                Err(Problem::malformed(field, error.body_text()))
            }
            Err(error) => Err(Problem::internal(&error)),
        }
    }
}
