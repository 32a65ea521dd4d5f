//! Reads the source code and fails on an import from a higher layer, and on a clock or a source of randomness
//! in a pure module. `src/lib.rs` and `docs/architecture.md` describe the layers.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use grapevine::model::Collection;

/// The modules of each layer, the lowest first. A module may import the layers below it, and from its own
/// layer only itself: `cluster` does not import `sync::transport`. `store` is below `cluster`, which keeps
/// the member list in it. Only `clock` asks the operating system for the time of day.
const LAYERS: [&[&str]; 12] = [
    &[
        "api", "model", "contacts", "codec", "config", "clock", "metrics", "network", "secret",
        "traces", "warnings",
    ],
    &["sync::messages", "sync::engine"],
    &["store"],
    &[
        "cluster",
        "sync::transport",
        "bundle",
        "contacts::search",
        "logging",
        "access",
        "server",
    ],
    &["lease"],
    &["service"],
    &["carddav"],
    &["sync::driver", "http", "redis"],
    &["node"],
    &["client"],
    &["cli"],
    &["main", "lib"],
];

/// Layers whose modules may import each other: each is one small vocabulary.
const SHARED: [usize; 4] = [0, 1, 9, 10];

/// The pure modules: their callers hand in the time and the randomness.
const PURE: [&str; 18] = [
    "contacts::search",
    "model",
    "contacts",
    "codec",
    "lease::deadlines",
    "lease::group",
    "lease::leases",
    "service::live::checkpoint_rows",
    "service::live::reading",
    "sync::messages",
    "sync::engine",
    "store::kernel",
    "store::layout",
    "store::reading",
    "store::upkeep::check",
    "store::upkeep::clock_watch",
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
fn no_module_imports_a_higher_layer() {
    let sources = sources(Path::new("src"));
    let reexports = reexports(&sources);
    let wrong: Vec<String> = sources
        .iter()
        .flat_map(|source| wrong_imports(source, &reexports))
        .collect();
    assert_eq!(
        wrong, [""; 0],
        "a module imports a higher layer: see docs/architecture.md"
    );
}

#[test]
fn pure_modules_use_no_clock_and_no_randomness() {
    let mut wrong: Vec<String> = sources(Path::new("src"))
        .iter()
        .filter(|source| PURE.iter().any(|module| is_within(&source.module, module)))
        .flat_map(impurities)
        .collect();
    wrong.extend(sources(Path::new("crdt/src")).iter().flat_map(impurities));
    assert_eq!(
        wrong, [""; 0],
        "a pure module uses these: hand them in as parameters"
    );
}

#[test]
fn only_the_clock_module_reads_the_time_of_day() {
    let asking = sources(Path::new("src"));
    let asking = asking
        .iter()
        .filter(|source| source.code.contains("SystemTime::now"))
        .map(|source| source.module.join("::"));
    assert_eq!(asking.collect::<Vec<_>>(), ["clock"]);
}

#[test]
fn the_client_imports_nothing_of_the_server_but_the_model_and_the_shapes_of_the_api() {
    let sources = sources(Path::new("src"));
    let wrong: Vec<String> = sources
        .iter()
        .filter(|source| is_within(&source.module, "client"))
        .flat_map(imports)
        .filter(|path| !["api", "client", "model"].contains(&path[0].as_str()))
        .map(|path| path.join("::"))
        .collect();
    assert_eq!(
        wrong, [""; 0],
        "the client must ask the node over HTTP instead"
    );
}

#[test]
fn protocols_reach_the_data_only_through_the_service() {
    let sources = sources(Path::new("src"));
    let below = ["store", "sync"];
    let protocols = sources
        .iter()
        .filter(|source| ["http", "carddav", "redis"].contains(&source.module[0].as_str()));
    let wrong = protocols.flat_map(|source| {
        let imports = imports(source).into_iter();
        let wrong = imports.filter(|path| below.contains(&path[0].as_str()));
        let snapshots = source.code.contains("snapshot(").then(Vec::new);
        wrong
            .chain(snapshots)
            .map(|path| format!("{:?} {path:?}", source.module))
    });
    assert_eq!(
        wrong.collect::<Vec<_>>(),
        [""; 0],
        "call the service instead"
    );
}

#[test]
fn the_service_knows_no_protocol() {
    let sources = sources(Path::new("src"));
    let service = sources
        .iter()
        .filter(|source| is_within(&source.module, "service"));
    let wrong = service.filter(|source| {
        let mut words = words(&source.code).map(|(word, _)| word);
        words.any(|word| ["axum", "hyper", "Problem", "StatusCode"].contains(&word))
    });
    let wrong = wrong.map(|source| source.module.join("::"));
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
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
        "the store must ask the rules of the collection instead: see src/model/collection.rs"
    );
}

#[test]
fn the_model_knows_contacts_only_through_their_rules() {
    let sources = sources(Path::new("src"));
    let model = sources
        .iter()
        .filter(|source| is_within(&source.module, "model"));
    let importing = model.filter(|source| {
        let imports = imports(source);
        imports.iter().any(|path| is_within(path, "contacts"))
    });
    let importing = importing.map(|source| source.module.join("::"));
    assert_eq!(importing.collect::<Vec<_>>(), ["model::collection"]);
}

#[test]
fn the_crdt_crate_depends_only_on_serde() {
    let sources = sources(Path::new("crdt/src"));
    let modules: Vec<String> = sources
        .iter()
        .map(|source| source.module.join("::"))
        .collect();
    let known = ["core", "std", "serde", "crate", "super", "self"];
    for source in &sources {
        let mut foreign = roots(&source.code);
        foreign.retain(|root| !known.contains(&root.as_str()) && !modules.contains(root));
        assert_eq!(foreign, [""; 0], "{:?}", source.module);
    }
}

#[test]
fn the_checks_find_wrong_imports_and_impure_code() {
    let source = |module: &str, code: &str| Source {
        module: module.split("::").map(str::to_owned).collect(),
        code: strip(code),
    };
    let all = [
        source("sync", "pub use messages::{Message, PeerInfo};"),
        source("sync::messages", ""),
    ];
    let reexports = reexports(&all);
    let wrong =
        |module: &str, code: &str| !wrong_imports(&source(module, code), &reexports).is_empty();
    assert!(wrong("model::address", "use crate::store::State;"));
    assert!(wrong(
        "sync::engine::core",
        "use crate::{model::Op, store::{Rows, State}};"
    ));
    assert!(wrong(
        "sync::engine::core",
        "fn f(s: super::super::driver::Handle) {}"
    ));
    assert!(wrong("store::kernel", "use crate::cluster::NodeStatus;"));
    assert!(wrong("store::kernel", "use crate::unheard_of::Thing;"));
    assert!(wrong("http::kv", "let x = crate::node::Node::new();"));
    assert!(!wrong(
        "sync::engine::core",
        "use crate::{model::Op, sync::{Message, engine::View}};"
    ));
    assert!(!wrong(
        "sync::engine::core",
        "use super::{View, peer::Peer};"
    ));
    assert!(!wrong(
        "model",
        "// use crate::store::State;\n#[cfg(test)]\nmod tests { use crate::store::State; }"
    ));
    let impure = |code: &str| !impurities(&source("model", code)).is_empty();
    assert!(impure("let now = std::time::SystemTime::now();"));
    assert!(impure("let id = Uuid::now_v7();"));
    let names = |code: &str| !named_collections(&source("store::kernel", code)).is_empty();
    assert!(names("if id.collection() == Collection::Kv {}"));
    assert!(names("use crate::{contacts::Contact, model::Op};"));
    assert!(!names("Collection::ALL; // Collection::Kv"));
    assert!(!impure(
        "/// Unlike `SystemTime`.\nlet text = \"SystemTime\";"
    ));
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
    let mut kept = String::new();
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
            _ => kept.push(character),
        }
    }
    while let Some(start) = kept.find("#[cfg(test)]") {
        let rest = &kept[start..];
        let end = rest.find([';', '{']).map_or(kept.len(), |end| start + end);
        let end = if kept[end..].starts_with('{') {
            end + closing(&kept[end..])
        } else {
            end
        };
        kept.replace_range(start..kept.len().min(end + 1), "");
    }
    kept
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

/// The re-exports of each parent module: (parent, name) -> child.
fn reexports(sources: &[Source]) -> BTreeMap<(String, String), String> {
    let mut reexports = BTreeMap::new();
    for source in sources {
        let parent = source.module.join("::");
        for (_, rest) in words(&source.code).filter(|(word, _)| *word == "use") {
            let tree = rest.split(';').next().unwrap_or(rest);
            for path in expand(tree.trim()) {
                if let [child, name] = path.as_slice() {
                    let key = (parent.clone(), name.clone());
                    reexports.insert(key, format!("{parent}::{child}"));
                }
            }
        }
    }
    reexports
}

/// Returns every word of the code, with the text that follows it.
fn words(code: &str) -> impl Iterator<Item = (&str, &str)> {
    let is_word = |character: char| character.is_alphanumeric() || character == '_';
    let mut rest = code;
    std::iter::from_fn(move || {
        rest = &rest[rest.find(is_word)?..];
        let end = rest.find(|character| !is_word(character));
        let (word, after) = rest.split_at(end.unwrap_or(rest.len()));
        rest = after;
        Some((word, after))
    })
}

/// Returns the paths that a `use` tree names.
fn expand(tree: &str) -> Vec<Vec<String>> {
    let tree = tree.trim();
    if let Some(inner) = tree.strip_prefix('{') {
        let inner = &inner[..closing(tree).saturating_sub(1)];
        return split(inner).into_iter().flat_map(expand).collect();
    }
    let end = tree
        .find(|character: char| !character.is_alphanumeric() && character != '_')
        .unwrap_or(tree.len());
    let (word, rest) = tree.split_at(end);
    if word.is_empty() {
        return vec![Vec::new()];
    }
    let rest = rest.trim_start();
    let tails = match rest.strip_prefix("::") {
        Some(tail) => expand(tail),
        None => vec![Vec::new()],
    };
    tails
        .into_iter()
        .map(|tail| [vec![word.to_owned()], tail].concat())
        .collect()
}

/// Splits a `use` tree at the commas that are outside of inner braces.
fn split(tree: &str) -> Vec<&str> {
    let mut branches = Vec::new();
    let (mut depth, mut start) = (0_usize, 0);
    for (index, character) in tree.char_indices() {
        match character {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                branches.push(&tree[start..index]);
                start = index + 1;
            }
            _ => {}
        }
    }
    branches.push(&tree[start..]);
    branches.retain(|branch| !branch.trim().is_empty());
    branches
}

/// Returns the imports from this crate, as paths from its root.
fn imports(source: &Source) -> Vec<Vec<String>> {
    let mut imports = Vec::new();
    let mut above = 0;
    for (word, rest) in words(&source.code) {
        let Some(tree) = rest.strip_prefix("::") else {
            above = 0;
            continue;
        };
        match word {
            "crate" => imports.extend(expand(tree)),
            "super" if tree.trim_start().starts_with("super") => above += 1,
            "super" => {
                let depth = source.module.len().saturating_sub(above + 1);
                let parent = source.module[..depth].to_vec();
                above = 0;
                imports.extend(
                    expand(tree)
                        .into_iter()
                        .map(|path| [parent.clone(), path].concat()),
                );
            }
            _ => above = 0,
        }
    }
    imports
}

fn is_within(path: &[String], module: &str) -> bool {
    let module: Vec<&str> = module.split("::").collect();
    path.len() >= module.len() && path.iter().zip(&module).all(|(part, name)| part == name)
}

/// Returns the layer of a path, and the module in it.
fn layer(path: &[String]) -> Option<(usize, &'static str)> {
    let modules = LAYERS.iter().enumerate();
    let modules = modules.flat_map(|(layer, modules)| modules.iter().map(move |it| (layer, *it)));
    modules
        .filter(|(_, module)| is_within(path, module))
        .max_by_key(|(_, module)| module.len())
}

fn wrong_imports(source: &Source, reexports: &BTreeMap<(String, String), String>) -> Vec<String> {
    let name = source.module.join("::");
    // A module that only re-exports its children belongs to no layer.
    let Some((ours, our_module)) = layer(&source.module) else {
        return if name == "sync" {
            Vec::new()
        } else {
            vec![format!("{name} is in no layer")]
        };
    };
    let mut wrong = Vec::new();
    for path in imports(source) {
        let resolved = match path.as_slice() {
            [parent, item, ..] => reexports
                .get(&(parent.clone(), item.clone()))
                .filter(|_| layer(&path).is_none())
                .map(|child| child.split("::").map(str::to_owned).collect()),
            _ => None,
        };
        let path: Vec<String> = resolved.unwrap_or(path);
        match layer(&path) {
            None => wrong.push(format!(
                "{name} imports {}, which is in no layer",
                path.join("::")
            )),
            Some((theirs, their_module)) => {
                let aside = theirs == ours && their_module != our_module && !SHARED.contains(&ours);
                if theirs > ours || aside {
                    wrong.push(format!("{name} imports {}", path.join("::")));
                }
            }
        }
    }
    wrong
}

/// Returns the collections that the code names, and its imports of contacts.
fn named_collections(source: &Source) -> Vec<String> {
    let name = source.module.join("::");
    let variants = Collection::ALL.map(|collection| format!("Collection::{collection:?}"));
    let named = variants.into_iter().filter(|it| source.code.contains(it));
    let imports = imports(source).into_iter().map(|path| path.join("::"));
    let imports = imports.filter(|path| path.starts_with("contacts"));
    named
        .chain(imports)
        .map(|found| format!("{name} names {found}"))
        .collect()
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

/// Returns the first segment of every `use`.
fn roots(code: &str) -> Vec<String> {
    words(code)
        .filter(|(word, rest)| *word == "use" && rest.starts_with(' '))
        .flat_map(|(_, rest)| expand(rest.split(';').next().unwrap_or(rest)))
        .filter(|path| path.len() > 1)
        .map(|path| path[0].clone())
        .collect()
}
