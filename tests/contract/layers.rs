//! What Cargo cannot check of the architecture: pure code stays pure, and small crates stay small.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use grapevine_model::Collection;

/// The pure modules: their callers hand in the time and the randomness.
const PURE: [&str; 18] = [
    "contacts::search",
    "model",
    "contacts::model",
    "util::codec",
    "lease::consensus::bootstrap",
    "lease::consensus::deadlines",
    "lease::consensus::group",
    "lease::consensus::leases",
    "positions::checkpoint_rows",
    "positions::reading",
    "sync",
    "store::kernel",
    "store::layout",
    "store::reading",
    "store::maintenance::check",
    "store::maintenance::clock_watch",
    "store::rows",
    "store::state",
];

/// What a pure module must not use. `HashMap` is here because its order is random.
const IMPURE: [&str; 15] = [
    "SystemTime",
    "Instant::now",
    "std::time::Instant",
    "std::fs",
    "std::net",
    "std::thread",
    "tokio",
    "redb",
    "rand::rng",
    "rand::random",
    "SysRng",
    "OsRng",
    "now_v7",
    "new_v4",
    "HashMap",
];

/// A source file: the path of its module, and its code without comments, strings and tests.
struct Source {
    module: Vec<String>,
    code: String,
}

#[test]
fn pure_modules_use_no_clock_and_no_randomness() {
    let mut wrong: Vec<String> = sources(Path::new("src"))
        .iter()
        .filter(|source| PURE.iter().any(|module| is_within(&source.module, module)))
        .flat_map(impurities)
        .collect();
    for root in ["crdt/src", "clients/rust/api", "src/core/consistency"] {
        wrong.extend(sources(Path::new(root)).iter().flat_map(impurities));
    }
    assert_eq!(
        wrong, [""; 0],
        "a pure module uses these: hand them in as parameters"
    );
}

#[test]
fn only_the_clock_module_reads_the_time_of_day() {
    let asking = ["src", "clients"].map(|root| sources(Path::new(root)));
    let asking = asking
        .iter()
        .flatten()
        .filter(|source| source.code.contains("SystemTime::now"))
        .map(|source| source.module.join("::"));
    assert_eq!(asking.collect::<Vec<_>>(), ["util::clock"]);
}

#[test]
fn the_store_names_no_collection() {
    let wrong: Vec<String> = sources(Path::new("src"))
        .iter()
        .filter(|source| is_within(&source.module, "store"))
        .flat_map(named_collections)
        .collect();
    assert_eq!(
        wrong, [""; 0],
        "the store must ask the rules of the collection instead: see src/core/model/collection.rs"
    );
}

#[test]
fn only_the_key_space_of_redis_knows_the_store() {
    let all = sources(Path::new("src/features/redis"));
    let users = all
        .iter()
        .filter(|source| source.code.contains("grapevine_store"));
    let folders: BTreeSet<&str> = users.map(|source| source.module[0].as_str()).collect();
    assert_eq!(folders, ["keyspace"].into());
}

#[test]
fn the_checks_find_impure_code() {
    let source = |module: &str, code: &str| Source {
        module: vec![module.to_owned()],
        code: strip(code),
    };
    let impure = |code: &str| !impurities(&source("model", code)).is_empty();
    assert!(impure("let now = std::time::SystemTime::now();"));
    assert!(impure("let id = Uuid::now_v7();"));
    let names = |code: &str| !named_collections(&source("store::kernel", code)).is_empty();
    assert!(names("if id.collection() == Collection::Kv {}"));
    assert!(!names("Collection::ALL; // Collection::Kv"));
    assert!(!impure(
        "/// Unlike `SystemTime`.\nlet text = \"SystemTime\";"
    ));
}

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
        ("grapevine", "99", &["grapevine-cli", "clap"][..]),
        ("grapevine-config", "99", &["clap"]),
        ("grapevine-client", "99", &["grapevine-model", "axum"]),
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
        // JSON cannot express cells, so the typed CRDTs encode them as bytes.
        ["bincode".to_owned(), "serde".to_owned()].into()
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
            "grapevine",
            &["--no-default-features", "--edges=no-dev", features],
        );
        assert_eq!(found.iter().find(is_optional), None, "{features}");
    }
    let full = tree("grapevine", &["--edges=no-dev"]);
    assert!(
        packages_in("src/features")
            .iter()
            .all(|name| full.contains(name))
    );
}

#[test]
fn the_client_and_its_crates_use_nothing_of_unix() {
    for root in [
        "clients/rust/client",
        "clients/rust/api",
        "src/core/consistency",
        "src/core/util",
        "crdt/src",
    ] {
        for source in sources(Path::new(root)) {
            let uses = [
                "os::unix",
                "os::fd",
                "signal::unix",
                "rustix",
                "libc::",
                "UnixStream",
            ];
            let found = uses.iter().find(|name| source.code.contains(*name));
            assert_eq!(found, None, "{root}: {:?}", source.module);
        }
    }
}

fn sources(root: &Path) -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(root);
    let mut files = Vec::new();
    collect(&root, &mut files);
    assert!(
        !files.is_empty(),
        "there are no sources in {}",
        root.display()
    );
    files
        .iter()
        .map(|file| {
            let inner = file
                .strip_prefix(&root)
                .expect("the file is below the root");
            let inner = inner.with_extension("");
            let mut module: Vec<String> = inner
                .iter()
                .map(|part| part.to_string_lossy().into_owned())
                .collect();
            module.pop_if(|last| last == "mod");
            if ["core", "features"].contains(&module[0].as_str()) {
                module.remove(0);
            }
            let code = fs::read_to_string(file).expect("a source can be read");
            Source {
                module,
                code: strip(&code),
            }
        })
        .filter(|source| !source.module.iter().any(|part| part == "tests"))
        .collect()
}

fn collect(directory: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("a directory can be read") {
        let path = entry.expect("an entry can be read").path();
        if path.is_dir() {
            collect(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

/// Returns the code without comments, string literals and the braces after `#[cfg(test)]`.
fn strip(code: &str) -> String {
    let lines = code
        .lines()
        .map(|line| line.split("//").next().unwrap_or(line));
    let mut retained = String::new();
    let mut text = false;
    let joined = lines.collect::<Vec<_>>().join("\n");
    let mut characters = joined.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\\' if text => {
                characters.next();
            }
            '\'' if !text && characters.peek() == Some(&'"') => {
                characters.next();
            }
            '"' => text = !text,
            _ if text => {}
            _ => retained.push(character),
        }
    }
    while let Some(start) = retained.find("#[cfg(test)]") {
        let rest = &retained[start..];
        let end = rest
            .find([';', '{'])
            .map_or(retained.len(), |end| start + end);
        let end = if retained[end..].starts_with('{') {
            end + closing(&retained[end..])
        } else {
            end
        };
        retained.replace_range(start..retained.len().min(end + 1), "");
    }
    retained
}

/// Returns the position of the brace that closes the one at the start of `code`.
fn closing(code: &str) -> usize {
    let mut depth = 0_usize;
    for (index, character) in code.char_indices() {
        match character {
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return index;
        }
    }
    code.len()
}

fn is_within(path: &[String], module: &str) -> bool {
    let module: Vec<&str> = module.split("::").collect();
    path.len() >= module.len() && path.iter().zip(&module).all(|(part, name)| part == name)
}

/// Returns the collections that the code names.
fn named_collections(source: &Source) -> Vec<String> {
    let name = source.module.join("::");
    let variants = Collection::ALL.map(|collection| format!("Collection::{collection:?}"));
    let named = variants
        .into_iter()
        .filter(|name| source.code.contains(name));
    named.map(|found| format!("{name} names {found}")).collect()
}

fn impurities(source: &Source) -> Vec<String> {
    let name = source.module.join("::");
    let found = IMPURE.iter().filter(|impure| {
        source.code.match_indices(**impure).any(|(index, _)| {
            let before = source.code[..index].chars().next_back();
            let after = source.code[index + impure.len()..].chars().next();
            let part = |character: Option<char>| {
                character.is_some_and(|character| character.is_alphanumeric() || character == '_')
            };
            !part(before) && !part(after)
        })
    });
    found
        .map(|impure| format!("{name} uses {impure}"))
        .collect()
}
