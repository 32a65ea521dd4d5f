//! The HTTP routes of the features, and the paths that a node without them refuses.

use std::sync::Arc;

use grapevine_config::NodeConfig;
use grapevine_http::{FeatureRoutes, MissingFeature};
use grapevine_model::{FeatureName, FeatureSet};
use grapevine_service::Service;

use super::running::RunningFeatures;

impl RunningFeatures {
    /// Returns the routes of the features that the node uses.
    pub(crate) fn routes(&self, config: &NodeConfig, service: &Arc<Service>) -> Vec<FeatureRoutes> {
        let mut routes = Vec::new();
        #[cfg(feature = "contacts")]
        routes.extend(self.contacts.clone().map(grapevine_contacts::http::routes));
        #[cfg(feature = "carddav")]
        if config.features.contains(FeatureName::CardDav) {
            let carddav = grapevine_carddav::CardDav::new(Arc::clone(service), config.merge_cards);
            routes.push(grapevine_carddav::http::routes(Arc::new(carddav)));
        }
        #[cfg(feature = "lease")]
        routes.extend(self.leases.clone().map(grapevine_lease::http::routes));
        #[cfg(feature = "web")]
        if config.features.contains(FeatureName::Web) {
            routes.push(grapevine_web::http::routes());
        }
        routes
    }
}

/// Returns the features that a node with `features` lacks, each with its paths.
pub(crate) fn missing_features(features: FeatureSet) -> Vec<MissingFeature> {
    let missing = features.missing().iter().map(|feature| MissingFeature {
        name: feature.as_str(),
        paths: match feature {
            FeatureName::Contacts => &[
                "/v1/contacts",
                "/v1/conflicts",
                "/v1/groups",
                "/v1/imports",
                "/v1/trash",
            ],
            FeatureName::CardDav => &["/dav", "/.well-known/carddav"],
            FeatureName::Redis => &[],
            FeatureName::Lease => &["/v1/leases", "/v1/cluster/voters"],
            FeatureName::Web => &["/", "/client.js", "/service-worker.js", "/web"],
        },
    });
    missing.collect()
}
