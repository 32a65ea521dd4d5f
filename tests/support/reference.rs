//! The pages of `docs/reference`, which tests generate from the code.

use std::{env, fs};

/// Fails if the page is stale. With `GRAPEVINE_BLESS=1`, writes it.
pub fn check_page(title: &str, lines: &[String]) {
    let name = title.to_lowercase();
    let path = format!("docs/reference/{name}.md");
    let advice = "To update it, run `GRAPEVINE_BLESS=1 cargo test reference`.";
    let body = lines.join("\n");
    let page = format!("# {title}\n\n<!-- This page is generated. {advice} -->\n\n{body}\n");
    if env::var_os("GRAPEVINE_BLESS").is_some() {
        fs::write(&path, &page).expect("the page can be written");
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|stored| stored == page);
    assert!(is_current, "{path} is stale. {advice}");
}
