//! The program contains its manual.

use std::collections::BTreeMap;

use reqwest::Url;

use crate::support::{
    client::http_client,
    process::{NodeProcess, Start},
};

/// The links are resolved as a browser does behind a proxy with this address.
const PROXY: &str = "http://localhost/gv/";

#[tokio::test(flavor = "multi_thread")]
async fn docs_links_to_the_manual_whose_links_all_work_below_a_path() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    let client = http_client();
    let mut pages = BTreeMap::new();
    let mut links = vec![Url::parse(&format!("{PROXY}docs")).expect("a valid URL")];
    while let Some(url) = links.pop() {
        let path = url
            .path()
            .strip_prefix("/gv")
            .expect("the link stays below the path");
        if !pages.contains_key(path) {
            let response = client.get(format!("{}{path}", node.url())).send().await;
            let response = response.expect("the node responds");
            assert_eq!(response.status(), 200, "{url}");
            let is_page = response.headers()["content-type"]
                .as_bytes()
                .starts_with(b"text/html");
            let mut page = String::new();
            if is_page {
                page = response.text().await.expect("the response is complete");
            }
            for start in ["<a href=\"", "<img src=\""] {
                for rest in page.split(start).skip(1) {
                    let (link, _) = rest.split_once('"').expect("the attribute ends");
                    if !link.contains("://") {
                        links.push(url.join(link).expect("a valid link"));
                    }
                }
            }
            pages.insert(path.to_owned(), page);
        }
        if let Some(anchor) = url.fragment() {
            assert!(pages[path].contains(&format!("id=\"{anchor}\"")), "{url}");
        }
    }
    assert!(pages["/docs/manual/reference/limits.md"].contains("<table>"));
    let start = client
        .get(format!("{}/docs/manual", node.url()))
        .send()
        .await;
    let start = start.expect("the node responds");
    assert_eq!(start.url().path(), "/docs/manual/README.md");
    let outside = format!("{}/docs/manual/..%2FREADME.md", node.url());
    let response = client.get(outside).send().await;
    assert_eq!(response.expect("the node responds").status(), 404);
}
