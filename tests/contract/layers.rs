//! The dependencies of each crate follow the layers of the architecture.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

/// Returns the packages that `package` needs without default features, down to `depth`.
fn dependencies(package: &str, depth: &str) -> BTreeSet<String> {
    tree(
        package,
        &["--no-default-features", "--edges=no-dev", "--depth", depth],
    )
}

/// Returns the packages that `cargo tree` lists below `package`.
fn tree(package: &str, arguments: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--prefix=none", "--package", package])
        .args(arguments)
        .output()
        .expect("cargo runs");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let lines = String::from_utf8_lossy(&output.stdout);
    lines
        .lines()
        .skip(1)
        .filter_map(|line| Some(line.split_once(' ')?.0.to_owned()))
        .collect()
}

#[test]
fn no_crate_depends_on_what_it_must_not_know() {
    let data = ["grapevine-store", "grapevine-sync", "grapevine-cluster"];
    for (package, depth, forbidden) in [
        ("grapevine-db", "99", &["grapevine-cli", "clap"][..]),
        ("grapevine-sync", "99", &["tokio", "redb"]),
        ("grapevine-contacts-model", "99", &["tokio", "redb"]),
        ("grapevine-config", "99", &["clap"]),
        ("grapevine-client", "99", &["grapevine-model", "axum"]),
        ("grapevine-data", "99", &data[1..]),
        ("grapevine-service", "99", &["axum", "hyper"]),
        ("grapevine-http", "1", &data),
        ("grapevine-redis", "1", &data[1..]),
    ] {
        let found = dependencies(package, depth);
        assert!(
            forbidden.iter().all(|name| !found.contains(*name)),
            "{package}: {found:?}"
        );
    }
    assert_eq!(
        dependencies("grapevine-crdt", "1"),
        ["compact_str", "serde", "smallvec"]
            .map(str::to_owned)
            .into()
    );
    assert!(dependencies("grapevine-client", "99").len() <= 100);
}

/// Returns the names of the packages in the folders of `parent`.
fn packages_in(parent: &str) -> Vec<String> {
    let folders = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(parent));
    let folders = folders.expect("the folder can be read").flatten();
    folders
        .map(|folder| format!("grapevine-{}", folder.file_name().display()))
        .collect()
}

/// Returns true for the package of a feature, and for the packages inside its folder.
fn is_feature(package: &str) -> bool {
    packages_in("src/features")
        .iter()
        .any(|feature| package.starts_with(feature))
}

#[test]
fn no_crate_of_the_core_depends_on_a_feature_even_in_its_tests() {
    for package in packages_in("src/core") {
        let mut found = tree(&package, &["--edges=normal,build,dev"]);
        // For optional dependencies, `cargo tree` would have to download what no test has built.
        let folder = package.replace("grapevine-", "src/core/");
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
        let manifest = fs::read_to_string(path.join("Cargo.toml")).expect("it has a manifest");
        found.extend(manifest.lines().map(str::to_owned));
        assert_eq!(
            found.iter().find(|name| is_feature(name)),
            None,
            "{package}"
        );
    }
}

#[test]
fn the_data_layers_do_not_depend_on_the_http_api() {
    for name in ["model", "store", "sync", "cluster", "config", "telemetry"] {
        let found = dependencies(&format!("grapevine-{name}"), "99");
        for forbidden in ["grapevine-api", "utoipa", "phonenumber"] {
            assert!(!found.contains(forbidden), "{name} needs {forbidden}");
        }
    }
}

#[test]
fn without_features_the_library_and_the_program_lack_their_dependencies() {
    let libraries = ["icu_", "phonenumber", "calcard", "openraft"];
    let is_optional = |package: &&String| {
        is_feature(package) || libraries.iter().any(|name| package.starts_with(name))
    };
    for features in ["--features=", "--features=cli"] {
        let found = tree(
            "grapevine-db",
            &["--no-default-features", "--edges=no-dev", features],
        );
        assert_eq!(found.iter().find(is_optional), None, "{features}");
    }
    let full = tree("grapevine-db", &["--edges=no-dev"]);
    assert!(
        packages_in("src/features")
            .iter()
            .all(|name| full.contains(name))
    );
}
