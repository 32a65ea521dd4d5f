//! Responses, and refusals with the condition that `WebDAV` has a name for.

use axum::{
    body::Body,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use grapevine_service::ServiceError;

use super::{multistatus::NAMESPACES, path::path_of_card, xml::escaped};

pub(super) const XML: HeaderValue = HeaderValue::from_static("application/xml; charset=utf-8");

/// The response to a request, or its refusal.
pub(super) type DavResult = Result<Response, Refusal>;

/// Returns the status of several resources (RFC 4918, section 13).
pub(super) fn multistatus_response(body: Body) -> Response {
    grapevine_http::compressible(xml_response(StatusCode::MULTI_STATUS, body))
}

fn xml_response(status: StatusCode, body: Body) -> Response {
    (status, [(header::CONTENT_TYPE, XML)], body).into_response()
}

/// Why a request is refused.
#[derive(Debug)]
pub(super) enum Refusal {
    Service(ServiceError),
    /// A condition with a name, such as `C:valid-address-data` (RFC 4918, section 16): the status
    /// and the XML of the response.
    Condition(StatusCode, String),
}

impl From<ServiceError> for Refusal {
    fn from(error: ServiceError) -> Self {
        Self::Service(error)
    }
}

impl Refusal {
    /// 403, because the condition `name` does not hold.
    pub(super) fn forbidden(name: &'static str, detail: &str) -> Self {
        let body = error_xml(&format!("<{name}/>"), detail);
        Self::Condition(StatusCode::FORBIDDEN, body)
    }

    /// Tells a program to read everything again (RFC 6578, section 3.2). The usual status is 403,
    /// but Thunderbird recovers only after 400. `DAVx5` looks only for the name of the condition.
    pub(super) fn invalid_sync_token(detail: &str) -> Self {
        let body = error_xml("<valid-sync-token/>", detail);
        Self::Condition(StatusCode::BAD_REQUEST, body)
    }

    /// The refusal of `card`. The field of a conflict is the other card that has its `UID`.
    pub(super) fn from_card_error(error: ServiceError, card: &str, prefix: &str) -> Self {
        match error {
            ServiceError::Invalid { detail, .. } => {
                Self::forbidden("C:valid-address-data", &detail)
            }
            ServiceError::Conflict { detail, field } => {
                let path = path_of_card(field.as_deref().unwrap_or(card));
                let element =
                    format!("<C:no-uid-conflict><href>{prefix}{path}</href></C:no-uid-conflict>");
                Self::Condition(StatusCode::CONFLICT, error_xml(&element, &detail))
            }
            ServiceError::TooLarge { detail, .. } => {
                Self::forbidden("C:max-resource-size", &detail)
            }
            error => Self::Service(error),
        }
    }

    /// Returns the response. Other errors are the same as everywhere, and become a problem.
    pub(super) fn into_response(self) -> Result<Response, ServiceError> {
        match self {
            Self::Service(error) => Err(error),
            Self::Condition(status, body) => Ok(xml_response(status, body.into())),
        }
    }
}

/// Returns the body of an error. `condition` is an XML element, or empty.
pub(super) fn error_xml(condition: &str, detail: &str) -> String {
    let detail = escaped(detail);
    let detail = format!("<responsedescription>{detail}</responsedescription>");
    format!("<error{NAMESPACES}>{condition}{detail}</error>")
}
