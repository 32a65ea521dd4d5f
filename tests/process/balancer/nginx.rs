//! nginx with the settings in `deploy/nginx`, in which only addresses and ports are replaced, or
//! with its defaults.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Stdio},
};

use crate::support::{
    client::NodeClient, ports::unused_address, process::NodeProcess, wait::until,
};

const SHIPPED: &str = include_str!("../../../deploy/nginx/grapevine.conf");
/// The host names of the nodes in `deploy/nginx`.
const NAMES: [&str; 3] = ["one", "two", "three"];

/// A running nginx. Dropping it kills the process.
pub(crate) struct Nginx {
    master: Child,
    url: String,
}

impl Nginx {
    /// Starts nginx with its default settings in front of `nodes`, with its files in `directory`.
    /// `page` serves what is below `/page`.
    pub(crate) async fn with_defaults(
        directory: &Path,
        nodes: &[NodeProcess],
        page: SocketAddr,
    ) -> Self {
        let port = unused_address().port();
        let nodes = nodes
            .iter()
            .map(|node| node.url().replace("http://", " server "));
        let nodes = nodes.collect::<Vec<_>>().join(";");
        let server = format!(
            "upstream grapevine {{{nodes}; }}\n\
             server {{\n    listen 127.0.0.1:{port};\n\
             \x20   location / {{ proxy_pass http://grapevine; }}\n\
             \x20   location /page {{ proxy_pass http://{page}; }}\n}}\n"
        );
        Self::run(directory, port, &server).await
    }

    /// Starts nginx with the settings in `deploy/nginx` in front of `nodes`, with its files in
    /// `directory`.
    pub(crate) async fn start(directory: &Path, nodes: &[NodeProcess]) -> Self {
        let port = unused_address().port();
        let mut server = SHIPPED.replace("listen 8080;", &format!("listen 127.0.0.1:{port};"));
        assert_eq!(nodes.len(), NAMES.len());
        for (name, node) in NAMES.iter().zip(nodes) {
            let address = node.url().replace("http://", "");
            let shipped = format!("server {name}:7801 ");
            assert!(
                server.contains(&shipped),
                "deploy/nginx names the host {name}"
            );
            server = server.replace(&shipped, &format!("server {address} "));
        }
        Self::run(directory, port, &server).await
    }

    /// Starts nginx and waits until it answers.
    async fn run(directory: &Path, port: u16, server: &str) -> Self {
        fs::create_dir_all(directory.join("temporary")).expect("the test's directory can be made");
        fs::write(directory.join("grapevine.conf"), server).expect("a file can be written");
        let main = directory.join("nginx.conf");
        fs::write(&main, around(directory)).expect("a file can be written");
        let master = Command::new("nginx")
            .arg("-p")
            .arg(directory)
            .arg("-e")
            .arg(directory.join("error.log"))
            .arg("-c")
            .arg(main)
            .stdin(Stdio::null())
            .spawn()
            .expect("nginx is installed (Debian: nginx-light)");
        let url = format!("http://127.0.0.1:{port}");
        let client = NodeClient::new(url.clone());
        until("nginx answers", async || {
            client.send(reqwest::Method::GET, "/ping", None).await
        })
        .await;
        Self { master, url }
    }

    /// The base URL of nginx.
    pub(crate) fn url(&self) -> String {
        self.url.clone()
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        // If the master were killed, its workers would stay.
        crate::support::program::signal(self.master.id(), "TERM");
        let _ended = self.master.wait();
    }
}

/// The main configuration, which includes the settings of the test.
fn around(directory: &Path) -> String {
    let temporary = directory.join("temporary");
    let path = |kind: &str| format!("    {kind}_temp_path {};\n", temporary.join(kind).display());
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(path)
        .concat();
    format!(
        "daemon off;\nworker_processes 2;\npid {pid};\nevents {{ worker_connections 1024; }}\n\
         http {{\n    access_log off;\n{paths}    include {server};\n}}\n",
        pid = directory.join("nginx.pid").display(),
        server = directory.join("grapevine.conf").display(),
    )
}
