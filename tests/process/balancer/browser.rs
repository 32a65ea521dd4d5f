//! A page in a real browser that listens with an `EventSource` and reports what it receives.
//!
//! The test serves the page through nginx, so that the page has the same origin as the API.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    extract::{Query, State},
    response::Html,
    routing::get,
};
use serde::Deserialize;
use tokio::net::TcpListener;

/// Listens to keys below `told/`. The page reports each change, and whether the browser gave up,
/// with requests for `/page/said`.
const PAGE: &str = r"<!doctype html><title>listening</title><script>
const say = (what, value) => {
  const said = `/page/said?what=${what}&value=${encodeURIComponent(value)}`;
  fetch(said).catch(() => setTimeout(() => say(what, value), 200));
};
const events = new EventSource('/v1/watch?collection=kv&prefix=told/');
events.onopen = () => say('opened', '');
events.onerror = () => { if (events.readyState === EventSource.CLOSED) say('gave-up', ''); };
events.addEventListener('change', event => say('heard', JSON.parse(event.data).key));
</script>";

/// The reports of the page.
#[derive(Debug, Default)]
pub(crate) struct PageReport {
    pub(crate) opened: u32,
    pub(crate) gave_up: bool,
    pub(crate) heard: BTreeSet<String>,
}

#[derive(Deserialize)]
struct ReportQuery {
    what: String,
    value: String,
}

/// Serves the page until the test ends.
pub(crate) async fn serve_page() -> (SocketAddr, Arc<Mutex<PageReport>>) {
    let report = Arc::new(Mutex::new(PageReport::default()));
    let router = Router::new()
        .route("/page", get(async || Html(PAGE)))
        .route("/page/said", get(receive_report))
        .with_state(Arc::clone(&report));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("the socket is bound");
    tokio::spawn(async move { axum::serve(listener, router).await });
    (address, report)
}

async fn receive_report(
    State(report): State<Arc<Mutex<PageReport>>>,
    Query(word): Query<ReportQuery>,
) {
    let mut report = report.lock().expect("no holder of the lock panics");
    match word.what.as_str() {
        "opened" => report.opened += 1,
        "heard" => drop(report.heard.insert(word.value)),
        _ => report.gave_up = true,
    }
}

/// A browser that shows a page. Dropping it kills the process.
pub(crate) struct Browser(Child);

impl Browser {
    /// Opens `url` with a fresh profile in `directory`.
    pub(crate) fn open(url: &str, directory: &Path) -> Self {
        let mut command = Command::new("chromium");
        if is_root() {
            // Chromium refuses to run as root with its sandbox.
            command.arg("--no-sandbox");
        }
        let browser = command
            .args(["--headless", "--disable-gpu", "--disable-quic"])
            .args(["--no-first-run", "--disable-sync"])
            .args([
                "--disable-background-networking",
                "--disable-component-update",
            ])
            .args(["--remote-debugging-port=0"])
            .arg(format!("--user-data-dir={}", directory.display()))
            .arg(url)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        Self(browser.expect("Chromium is installed (Debian: chromium)"))
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        crate::support::program::signal(self.0.id(), "TERM");
        let _ended = self.0.wait();
    }
}

fn is_root() -> bool {
    let id = Command::new("id").arg("-u").output();
    id.is_ok_and(|id| id.stdout == b"0\n")
}
