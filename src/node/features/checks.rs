//! Finds the features that a node uses, and refuses a start that would need a missing one.

use grapevine_cluster::{Member, MemberList};
use grapevine_config::{ConfigError, NodeConfig, Origin};
use grapevine_model::{FeatureName, FeatureSet, PartitionSet};
use grapevine_store::Store;

use crate::NodeError;

/// The features that were compiled in.
pub const BUILT_FEATURES: FeatureSet = {
    let features = FeatureSet::NONE;
    #[cfg(feature = "contacts")]
    let features = features.with(FeatureName::Contacts);
    #[cfg(feature = "carddav")]
    let features = features.with(FeatureName::CardDav);
    #[cfg(feature = "redis")]
    let features = features.with(FeatureName::Redis);
    #[cfg(feature = "lease")]
    let features = features.with(FeatureName::Lease);
    #[cfg(feature = "web")]
    let features = features.with(FeatureName::Web);
    features
};

/// Leaves in `config` only the features that the node can use, and checks their settings.
pub(crate) fn select(config: &mut NodeConfig) -> Result<(), ConfigError> {
    config.features = config.features.intersection(BUILT_FEATURES);
    if !config.features.contains(FeatureName::Contacts) {
        config.features = config.features.without(FeatureName::CardDav);
    }
    if let Some(address) = config.redis
        && !config.features.contains(FeatureName::Redis)
    {
        return Err(ConfigError::NotHere {
            key: "redis",
            value: address.to_string(),
            origin: Origin::Settings,
            reason: "this node lacks the feature `redis`; remove the setting, or use a build that has it",
        });
    }
    #[cfg(feature = "contacts")]
    super::contacts::check_settings(config)?;
    Ok(())
}

/// Refuses to start a node that has partitions of a layout, if it has lost a feature that another
/// member has. That member would send it requests that it cannot serve.
///
/// A feature that the node did not have before is no reason. Otherwise one new member with more
/// features would keep all owners from restarting.
pub(crate) fn check_layout(store: &Store, features: FeatureSet) -> Result<(), NodeError> {
    let snapshot = store.snapshot();
    let ours = store.identity().store_id;
    let Some(stored) = snapshot.state().layout() else {
        return Ok(());
    };
    let present = snapshot.state().present().intersection(PartitionSet::USER);
    if present.union(stored.layout.partitions_of(ours)).is_empty() {
        return Ok(());
    }
    let members = MemberList::new(store.clone()).members()?.into_iter();
    let (earlier, others): (Vec<Member>, Vec<Member>) = members
        .map(|(_, member)| member)
        .partition(|member| member.store_id == ours);
    let any_has = |members: &[Member], feature| {
        members
            .iter()
            .any(|member| member.features.contains(feature))
    };
    let missing = features.missing().iter();
    let lost: FeatureSet = missing
        .filter(|feature| any_has(&earlier, *feature) && any_has(&others, *feature))
        .collect();
    if lost == FeatureSet::NONE {
        Ok(())
    } else {
        Err(NodeError::OwnerLacksFeatures(lost))
    }
}
