//! The version by which a node announces its program and its features.
//!
//! A node that lacks features lists them as the build metadata of a semantic version, such as
//! `1.2.3+without.lease.web`. A plain version stands for all features.

use grapevine_model::FeatureSet;

/// The text between the version number and the names of the missing features.
const WITHOUT: &str = "+without.";

/// Returns the version of this program with `features`.
pub(crate) fn encode(features: FeatureSet) -> String {
    let number = env!("CARGO_PKG_VERSION");
    if features == FeatureSet::ALL {
        return number.to_owned();
    }
    format!("{number}{WITHOUT}{}", features.missing().names().join("."))
}

/// Returns the version number and the features. Unknown names are ignored.
pub(crate) fn decode(version: &str) -> (&str, FeatureSet) {
    let (number, missing) = version.split_once(WITHOUT).unwrap_or((version, ""));
    let is_missing = |name| missing.split('.').any(|part| part == name);
    let features = FeatureSet::ALL
        .iter()
        .filter(|feature| !is_missing(feature.as_str()));
    (number, features.collect())
}

#[cfg(test)]
mod tests {
    use grapevine_model::FeatureName;

    use super::*;

    #[test]
    fn a_plain_version_stands_for_all_features() {
        assert_eq!(decode("1.2.3"), ("1.2.3", FeatureSet::ALL));
        assert_eq!(encode(FeatureSet::ALL), env!("CARGO_PKG_VERSION"));
    }

    #[test]
    fn a_version_names_the_missing_features() {
        let features = FeatureSet::ALL.without(FeatureName::Lease);
        assert_eq!(decode("9.0.0+without.lease.other"), ("9.0.0", features));
        for features in [features, FeatureSet::NONE] {
            assert_eq!(decode(&encode(features)).1, features);
        }
    }
}
