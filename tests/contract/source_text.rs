//! Rules of the architecture that neither the compiler nor clippy can express. `clippy.toml` has
//! those for pure code.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use grapevine_model::Collection;

/// A source file: the path of its module, and its code without comments, strings and tests.
struct Source {
    module: Vec<String>,
    code: String,
}

#[test]
fn only_the_clock_module_reads_the_time_of_day() {
    let readers = ["src", "clients"].map(|root| sources(Path::new(root)));
    let readers = readers
        .iter()
        .flatten()
        .filter(|source| source.code.contains("SystemTime::now"))
        .map(|source| source.module.join("::"));
    assert_eq!(readers.collect::<Vec<_>>(), ["util::clock"]);
}

#[test]
fn the_store_names_no_collection() {
    let wrong: Vec<String> = sources(Path::new("src"))
        .iter()
        .filter(|source| source.module[0] == "store")
        .flat_map(named_collections)
        .collect();
    assert_eq!(
        wrong, [""; 0],
        "the store must ask the rules of the collection instead: see src/core/model/collections/collection.rs"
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
fn the_client_and_its_crates_use_nothing_of_unix() {
    for root in [
        "clients/rust/client",
        "src/core/api",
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

#[test]
fn only_the_platform_crate_tells_unix_from_windows() {
    for source in sources(Path::new("src")) {
        // On macOS, the last three leave the data in the cache of the drive.
        let uses = [
            "cfg(unix",
            "cfg(windows",
            "not(unix",
            "fsync(",
            "fdatasync(",
            "DSYNC",
        ];
        let found = uses.iter().find(|name| source.code.contains(*name));
        let is_exempt = |name: &String| name == "platform" || name == "tests";
        if !source.module.iter().any(is_exempt) {
            assert_eq!(found, None, "{:?}", source.module);
        }
    }
}

#[test]
fn the_search_ignores_comments_strings_and_tests() {
    assert_eq!(strip("a // b\nc \"d\" #[cfg(test)] mod e {}"), "a \nc  ");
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

/// Returns the collections that the code names.
fn named_collections(source: &Source) -> Vec<String> {
    let name = source.module.join("::");
    let variants = Collection::ALL.map(|collection| format!("Collection::{collection:?}"));
    let named = variants
        .into_iter()
        .filter(|name| source.code.contains(name));
    named.map(|found| format!("{name} names {found}")).collect()
}
