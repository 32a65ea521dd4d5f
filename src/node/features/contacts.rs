//! Connects the address book to the node.

use std::sync::Arc;

use grapevine_config::{ConfigError, NodeConfig, Origin};
use grapevine_contacts::{Contacts, Region, SortLocale};
use grapevine_service::Service;

/// Checks the settings that only the address book understands.
pub(super) fn check_settings(config: &NodeConfig) -> Result<(), ConfigError> {
    let not_allowed = |key, value: &str, allowed: &str| ConfigError::NotAllowed {
        key,
        value: value.to_owned(),
        origin: Origin::Settings,
        allowed: allowed.to_owned(),
    };
    if let Some(code) = &config.default_region
        && Region::from_name(code).is_none()
    {
        let allowed =
            "the two-letter code of a country or territory (ISO 3166-1 alpha-2), such as FR";
        return Err(not_allowed("default_region", code, allowed));
    }
    if let Some(name) = &config.locale
        && SortLocale::from_name(name).is_none()
    {
        return Err(not_allowed(
            "locale",
            name,
            "a language, such as sv or vi-VN",
        ));
    }
    Ok(())
}

/// Returns the address book in `service`.
pub(super) fn open(config: &NodeConfig, service: &Arc<Service>) -> Arc<Contacts> {
    let locale = config.locale.as_deref().and_then(SortLocale::from_name);
    Arc::new(Contacts::new(
        Arc::clone(service),
        locale.unwrap_or_default(),
        &config.data,
    ))
}
