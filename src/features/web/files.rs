//! The files of the page, the playground and the client, and the imports between them.

use std::{borrow::Cow, collections::BTreeSet, sync::LazyLock};

use grapevine_javascript::ClientFiles;
use rust_embed::Embed;

/// The files of the folder `page`.
#[derive(Embed)]
#[folder = "page/"]
#[exclude = "*.d.ts"]
struct PageFiles;

/// The files of the page of `grapevine dev`.
#[derive(Embed)]
#[folder = "playground/"]
struct PlaygroundFiles;

/// The way from this crate to the modules of the client. The page imports them by their paths in
/// the repository, so that editors and Node find them. In URLs, `client/` is beside `page/`.
const CLIENT_IN_REPOSITORY: &str = "../../../clients/javascript/src/";

/// Returns the content of a file such as `page/main.js`.
pub(crate) fn get(name: &str) -> Option<Cow<'static, [u8]>> {
    let file = match name.split_once('/') {
        Some(("page", name)) => PageFiles::get(name),
        Some(("playground", name)) => PlaygroundFiles::get(name),
        Some(("client", name)) => ClientFiles::get(name),
        _ => None,
    };
    file.map(|file| file.data)
}

/// Returns the modules that the page needs for its first paint.
pub(crate) fn first_modules() -> BTreeSet<String> {
    with_imports(vec!["page/main.js".to_owned()], &["from \"", "import \""])
}

/// Returns the files of the page, and the modules of the client that it may import.
pub(crate) fn offline_files() -> BTreeSet<String> {
    let names =
        PageFiles::iter().filter(|name| !["index.html", "service-worker.js"].contains(&&**name));
    let names = names.map(|name| format!("page/{name}")).collect();
    with_imports(names, &["from \"", "import \"", "import(\""])
}

/// Returns `names`, and all modules that they import with a path after one of `keywords`.
fn with_imports(mut names: Vec<String>, keywords: &[&str]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    while let Some(name) = names.pop() {
        let Some(file) = get(&name).filter(|_| found.insert(name.clone())) else {
            continue;
        };
        let code = minified(&String::from_utf8_lossy(&file));
        // A library without spaces has `from"./preact.js"`.
        let code = code.replace("from\"", "from \"");
        let imports = keywords
            .iter()
            .flat_map(|keyword| code.split(keyword).skip(1));
        let paths = imports.filter_map(|rest| rest.split('"').next());
        names.extend(paths.map(|path| resolve(&name, path)));
    }
    found
}

/// Returns the name of the file at the relative `path` from the file `base`.
fn resolve(base: &str, path: &str) -> String {
    let mut parts: Vec<&str> = base.split('/').collect();
    parts.pop();
    for part in path.split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// Removes indentation, type annotations and the text of comment lines. Browsers load less, and
/// report errors with the line numbers of the source. The paths to the client become URLs.
pub(crate) fn minified(code: &str) -> String {
    let mut output = String::new();
    let mut is_in_block = false;
    for text in code.lines().map(str::trim) {
        is_in_block |= text == "/**";
        let is_short_comment = text.starts_with("/*") && text.find("*/") == Some(text.len() - 2);
        if !(is_in_block || is_short_comment || text.starts_with("// ")) {
            let mut rest = text;
            while let Some((before, annotation)) = rest.split_once("/** @")
                && let Some((_, after)) = annotation.split_once("*/ ")
            {
                output.push_str(before);
                rest = after;
            }
            output.push_str(rest);
        }
        output.push('\n');
        is_in_block &= !text.ends_with("*/");
    }
    output.replace(CLIENT_IN_REPOSITORY, "client/")
}

/// A text that changes with any of the files.
pub(crate) static VERSION: LazyLock<String> = LazyLock::new(hash_files);

fn hash_files() -> String {
    let mut hasher = blake3::Hasher::new();
    let page = PageFiles::iter().filter_map(|name| PageFiles::get(&name));
    let client = ClientFiles::iter().filter_map(|name| ClientFiles::get(&name));
    for file in page.chain(client) {
        hasher.update(&file.metadata.sha256_hash());
    }
    hasher.finalize().to_hex()[..16].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_paint_needs_no_copy_and_work_offline_needs_no_other_framework() {
        let (first, offline) = (first_modules(), offline_files());
        assert!(first.contains("client/grapevine.js") && first.contains("page/vendor/preact.js"));
        let is_lazy = |name: &&String| name.contains("/copy/") || name.contains("/lazy_views/");
        assert_eq!(first.iter().find(is_lazy), None);
        assert!(offline.is_superset(&first) && offline.contains("client/copy/sync/upload.js"));
        assert!(!offline.contains("client/react.js"));
    }
}
