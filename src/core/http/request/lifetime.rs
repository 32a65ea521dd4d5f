//! The options `ttl` and `initial_ttl` of a write.

use std::str::FromStr;

use grapevine_api::{ApiDuration, InvalidDuration, Ttl};
use grapevine_service::{Lifetime, ServiceError};
use serde::Deserialize;
use utoipa::IntoParams;

use super::ApiRequest;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct LifetimeQuery {
    /// The new lifetime: seconds, or a duration such as 500ms, 5m or 7d. `none` removes it.
    #[param(example = "1h")]
    ttl: Option<String>,
    /// The lifetime, if this write creates the item. An existing item keeps its lifetime.
    initial_ttl: Option<String>,
}

impl LifetimeQuery {
    pub(crate) fn ttl(&self) -> Result<Option<Ttl>, ServiceError> {
        parse("ttl", self.ttl.as_deref())
    }

    pub(crate) fn initial_ttl(&self) -> Result<Option<ApiDuration>, ServiceError> {
        parse("initial_ttl", self.initial_ttl.as_deref())
    }
}

impl ApiRequest<LifetimeQuery> {
    /// Returns the change of the deadline that the request asks for.
    pub(crate) fn lifetime(&self) -> Result<Lifetime, ServiceError> {
        Lifetime::new(
            self.query.ttl()?,
            self.query.initial_ttl()?,
            self.state.local.now_ms(),
        )
    }
}

fn parse<T: FromStr<Err = InvalidDuration>>(
    name: &str,
    text: Option<&str>,
) -> Result<Option<T>, ServiceError> {
    text.map(str::parse)
        .transpose()
        .map_err(|error| ServiceError::invalid(name, format!("{name} {error}")))
}
