//! No files import each other in a circle. So a reader can learn a crate file by file.
//!
//! A file *imports* another if its code names an item that the other defines or re-exports, in a
//! `use` or in a path. `mod` lines, re-exports, comments and test code import nothing, so a
//! `mod.rs` without code is in no circle. Calls of methods do not count, because only the compiler
//! knows their types.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// A path as the code writes it, or that of a module from the root of its crate.
type Names = Vec<String>;

/// Returns the content of a file of one crate; `None` if it does not exist.
type ReadFile<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Maximum number of re-exports that a name is followed through. `use a::a` would never end.
const MAX_REEXPORTS: usize = 8;

const ITEMS: [&str; 8] = [
    "const", "enum", "fn", "mod", "static", "struct", "trait", "type",
];

#[test]
fn no_files_import_each_other_in_a_circle() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut crates = Vec::new();
    for folder in ["clients/rust", "crdt", "src"] {
        find_crates(&root.join(folder), &mut crates);
    }
    assert!(
        crates.len() > 10,
        "only these crates were found: {crates:?}"
    );
    let mut found = Vec::new();
    for folder in crates {
        let circles = circles(&|file| fs::read_to_string(folder.join(file)).ok());
        found.extend(
            circles
                .iter()
                .map(|circle| format!("{}: {circle}", folder.display())),
        );
    }
    assert!(
        found.is_empty(),
        "these files import each other; move what they share into a file below them:\n{}",
        found.join("\n")
    );
}

#[test]
fn the_check_finds_a_circle() {
    let circles_with = |code: &str| {
        let files = BTreeMap::from([
            ("lib.rs", "mod a; mod b; pub use a::A; pub use b::c::C;"),
            ("a.rs", "use crate::C; pub struct A(C);"),
            ("b/mod.rs", "pub mod c;"),
            ("b/c.rs", code),
        ]);
        circles(&|file| files.get(file).map(|code| (*code).to_owned()))
    };
    for code in [
        "use crate::A; pub struct C;",
        "use super::super::{a::{self, A as Other}}; pub struct C;",
        "use crate::a; pub struct C(a::A);",
        "pub struct C; fn f() -> char { crate::A::new(); '\"' }",
        "#[cfg(test)] mod tests; pub struct C(crate::A);",
    ] {
        assert_eq!(circles_with(code), ["a.rs, b/c.rs"], "{code}");
    }
    for code in [
        "/// See [`crate::A`].\npub struct C;",
        "pub struct C; const TEXT: &str = r#\"\" crate::A\"#;",
        "pub use crate::A; pub struct C;",
        "pub struct C; #[cfg(test)] mod tests { use crate::A; }",
    ] {
        assert_eq!(circles_with(code), [""; 0], "{code}");
    }
}

#[test]
fn the_check_finds_a_circle_through_a_reexport() {
    let files = BTreeMap::from([
        ("lib.rs", "mod a; mod b;"),
        ("a.rs", "pub struct A(crate::b::C);"),
        ("b.rs", "mod c; pub use c::C; struct B(crate::a::A);"),
        ("b/c.rs", "pub struct C;"),
    ]);
    let found = circles(&|file| files.get(file).map(|code| (*code).to_owned()));
    assert_eq!(found, ["a.rs, b.rs"]);
}

fn find_crates(folder: &Path, crates: &mut Vec<PathBuf>) {
    if folder.join("lib.rs").exists() {
        crates.push(folder.to_owned());
    }
    for entry in fs::read_dir(folder).expect("a folder can be read") {
        let path = entry.expect("an entry can be read").path();
        if path.is_dir() && !path.ends_with("target") {
            find_crates(&path, crates);
        }
    }
}

/// Returns the groups of files of a crate in which each file reaches all others by imports.
fn circles(read: ReadFile<'_>) -> Vec<String> {
    let mut modules = Modules::default();
    modules.load(&[], read);
    let imports: BTreeMap<&Names, BTreeSet<Names>> = (modules.0.keys())
        .map(|path| (path, modules.imports(path)))
        .collect();
    let reachable_from = |start: &Names| {
        let mut reached = BTreeSet::new();
        let mut open = vec![&imports[start]];
        while let Some(next) = open.pop() {
            let new = next.iter().filter(|path| reached.insert(*path));
            open.extend(new.map(|path| &imports[path]));
        }
        reached
    };
    let reachable: BTreeMap<_, _> = imports
        .keys()
        .map(|module| (*module, reachable_from(module)))
        .collect();
    let mut circles = BTreeSet::new();
    for (start, reached) in &reachable {
        let circle = reached
            .iter()
            .filter(|module| reachable[*module].contains(start));
        let files: Vec<&str> = circle
            .map(|module| modules.0[*module].file.as_str())
            .collect();
        if !files.is_empty() {
            circles.insert(files.join(", "));
        }
    }
    circles.into_iter().collect()
}

/// The modules of a crate that have their own files.
#[derive(Default)]
struct Modules(BTreeMap<Names, Module>);

impl Modules {
    fn load(&mut self, path: &[String], read: ReadFile<'_>) {
        let stem = path.join("/");
        let files = match path {
            [] => vec!["lib.rs".to_owned()],
            _ => vec![format!("{stem}.rs"), format!("{stem}/mod.rs")],
        };
        let found = files
            .into_iter()
            .find_map(|file| Some((read(&file)?, file)));
        let (code, file) = found.unwrap_or_else(|| panic!("the module {stem} has no file"));
        let module = Module::parse(file, &without_tests(&tokens(&code)));
        for child in &module.children {
            self.load(&[path, std::slice::from_ref(child)].concat(), read);
        }
        self.0.insert(path.to_vec(), module);
    }

    /// Returns the other modules that define or re-export items which this one names.
    fn imports(&self, module: &Names) -> BTreeSet<Names> {
        let paths = self.0[module].paths.iter();
        let targets = paths.filter_map(|path| match self.resolve(module, path, MAX_REEXPORTS)? {
            Target::Item(modules) => Some(modules),
            Target::Module(_) => None,
        });
        targets
            .flatten()
            .filter(|target| target != module)
            .collect()
    }

    /// Returns what `path` means in a module; `None` if that is not in this crate.
    fn resolve(&self, module: &[String], path: &[String], reexports: usize) -> Option<Target> {
        let mut current = module.to_vec();
        for (index, name) in path.iter().enumerate() {
            let module = &self.0[&current];
            let alias = module.aliases.get(name);
            // A module and a function can have one name. At the end of a path it is the function.
            let is_child =
                module.children.contains(name) && (alias.is_none() || index + 1 < path.len());
            match name.as_str() {
                "crate" => current.clear(),
                "super" => drop(current.pop()),
                "self" => {}
                _ if is_child => current.push(name.clone()),
                _ if module.items.contains(name) => return Some(Target::Item(vec![current])),
                _ => match alias {
                    Some(alias) => {
                        match self.resolve(&current, alias, reexports.checked_sub(1)?)? {
                            Target::Module(target) => current = target,
                            Target::Item(mut modules) => {
                                modules.push(current);
                                return Some(Target::Item(modules));
                            }
                        }
                    }
                    // `*`, or an item that a macro defines.
                    None => return (index > 0).then_some(Target::Item(vec![current])),
                },
            }
        }
        Some(Target::Module(current))
    }
}

enum Target {
    Module(Names),
    /// The module that defines an item, and those whose re-exports lead to it.
    Item(Vec<Names>),
}

#[derive(Default)]
struct Module {
    file: String,
    children: Vec<String>,
    items: BTreeSet<String>,
    /// The names that `use` brings in, with their paths.
    aliases: BTreeMap<String, Names>,
    /// The paths in its code, without those of re-exports.
    paths: Vec<Names>,
}

impl Module {
    fn parse(file: String, mut rest: &[&str]) -> Self {
        let mut module = Self {
            file,
            ..Self::default()
        };
        let mut depth = 0;
        let mut previous = "";
        while let [first, tail @ ..] = rest {
            rest = tail;
            match (*first, tail) {
                ("pub", ["(", ..]) => {
                    let end = tail.iter().position(|token| *token == ")");
                    rest = &tail[end.expect("the bracket is closed") + 1..];
                }
                ("use", [next, ..]) if *next != "<" => {
                    module.parse_use(&mut rest, Vec::new(), previous == "pub");
                }
                ("mod", [name, ";", ..]) => {
                    module.children.push((*name).to_owned());
                    rest = &tail[1..];
                }
                ("{", _) => depth += 1,
                ("}", _) => depth -= 1,
                (keyword, [name, ..]) if depth == 0 && ITEMS.contains(&keyword) => {
                    module.items.insert((*name).to_owned());
                }
                (name, _) if is_word(name) && ![".", "::"].contains(&previous) => {
                    let mut path = vec![name.to_owned()];
                    while let ["::", next, tail @ ..] = rest
                        && is_word(next)
                    {
                        path.push((*next).to_owned());
                        rest = tail;
                    }
                    if path.len() > 1 || module.aliases.contains_key(name) {
                        module.paths.push(path);
                    }
                }
                _ => {}
            }
            previous = first;
        }
        module
    }

    /// Reads one tree of a `use`, such as `b::{c, d as e}`, that follows `path`.
    fn parse_use(&mut self, rest: &mut &[&str], mut path: Names, is_reexport: bool) {
        let mut renamed = None;
        while let [token, tail @ ..] = *rest
            && ![";", ",", "}"].contains(token)
        {
            *rest = tail;
            match *token {
                "{" => {
                    while rest[0] != "}" {
                        self.parse_use(rest, path.clone(), is_reexport);
                        *rest = rest.strip_prefix(&[","]).unwrap_or(rest);
                    }
                    *rest = &rest[1..];
                    return;
                }
                "as" => (renamed, *rest) = (Some(tail[0].to_owned()), &tail[1..]),
                "::" | "self" => {}
                name => path.push(name.to_owned()),
            }
        }
        if let Some(name) = renamed.or_else(|| path.last().cloned()) {
            self.aliases.entry(name).or_insert_with(|| path.clone());
        }
        if !is_reexport {
            self.paths.push(path);
        }
    }
}

fn is_word(text: &str) -> bool {
    text.starts_with(is_letter)
}

fn is_letter(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Splits code into words, `::` and single characters. Leaves out comments and literals of text.
fn tokens(mut code: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = code.chars().next() {
        if let Some(length) = comment_or_literal(code) {
            code = &code[length..];
            continue;
        }
        let length = if is_letter(first) {
            code.find(|character| !is_letter(character))
                .unwrap_or(code.len())
        } else if code.starts_with("::") {
            2
        } else {
            first.len_utf8()
        };
        if !first.is_whitespace() {
            tokens.push(&code[..length]);
        }
        code = &code[length..];
    }
    tokens
}

/// Returns the length of the comment, the string or the character with which `code` begins.
fn comment_or_literal(code: &str) -> Option<usize> {
    let end_of = |end: &str, from: usize| Some(from + code[from..].find(end)? + end.len());
    if code.starts_with("//") {
        return end_of("\n", 0).or(Some(code.len()));
    }
    if let Some(raw) = code.strip_prefix("br").or_else(|| code.strip_prefix('r')) {
        let text = raw.trim_start_matches('#').strip_prefix('"')?;
        let hashes = &raw[..raw.len() - text.len() - 1];
        return end_of(&format!("\"{hashes}"), code.len() - text.len());
    }
    let mut characters = code.char_indices();
    let (_, quote) = characters
        .next()
        .filter(|(_, character)| ['"', '\''].contains(character))?;
    let is_lifetime =
        quote == '\'' && !code.starts_with("'\\") && code.chars().nth(2) != Some('\'');
    while !is_lifetime && let Some((index, character)) = characters.next() {
        if character == '\\' {
            characters.next();
        } else if character == quote {
            return Some(index + 1);
        }
    }
    None
}

/// Leaves out each item, field or statement that follows `#[cfg(test)]`.
fn without_tests<'a>(mut rest: &[&'a str]) -> Vec<&'a str> {
    let mut retained = Vec::new();
    while let [first, tail @ ..] = rest {
        let Some(item) = rest.strip_prefix(&["#", "[", "cfg", "(", "test", ")", "]"]) else {
            retained.push(*first);
            rest = tail;
            continue;
        };
        let mut depth = 0;
        let end = item.iter().position(|token| {
            depth += i32::from(["(", "[", "{"].contains(token));
            depth -= i32::from([")", "]", "}"].contains(token));
            depth < 0 || (depth == 0 && [";", ",", "}"].contains(token))
        });
        let end = end.expect("the item ends");
        rest = &item[if depth < 0 { end } else { end + 1 }..];
    }
    retained
}
