//! Lets commands find the node that `init`, `restore` or a join has set up on this machine, and its token.
//!
//! Invariant: that token goes only to the address of that node.

use std::{
    env, fs,
    io::{self, Read as _},
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use grapevine_client::ClientOptions;
use grapevine_config::{Layers, NodeConfig, SetupDir};
use grapevine_platform::{create_private_directory, open_no_follow};
use grapevine_secret::write_private;

const DEFAULT_URL: &str = "http://127.0.0.1:7801";
const MAX_FILE_BYTES: u64 = 32 * 1_024;

/// The variables that decide which setup directory a command uses.
const VARIABLES: [&str; 3] = ["GRAPEVINE_CONFIG", "GRAPEVINE_DATA", "GRAPEVINE_SETUP_DIR"];

/// Returns the settings that locate the node of this machine.
pub(crate) fn layers() -> Option<Layers> {
    let variables = env::vars_os().filter(|(name, _)| VARIABLES.iter().any(|known| name == known));
    Layers::read(None, variables).ok()
}

/// Returns the file with the cluster secret of the node that `layers` locate.
///
/// It ignores the settings file of the setup directory. The node's user can write that file, and could
/// make `sudo` read the secret of another cluster.
pub(crate) fn secret_file(mut layers: Layers) -> Option<PathBuf> {
    let in_setup = layers.find_setup().ok()??.cluster_secret();
    let configured = layers.path("cluster_secret_file").map(Path::to_owned);
    configured.or_else(|| in_setup.exists().then_some(in_setup))
}

/// Reads the files of the node, because a leaf may have no access token.
pub(crate) fn is_leaf() -> bool {
    let config = || layers()?.with_setup().ok()?.node_before_setup().ok();
    config().is_some_and(|config| config.is_leaf())
}

/// Follows no link. With one, the user of the node could make `sudo` send it a file of root.
fn read_setup_file(path: &Path) -> io::Result<String> {
    io::read_to_string(open_no_follow(path)?.take(MAX_FILE_BYTES))
}

/// Returns the setup directory, and the URL of its node.
fn find() -> Option<(SetupDir, String)> {
    let setup = layers()?.find_setup().ok()??;
    let url = read_setup_file(&setup.url()).ok()?;
    Some((setup, url.trim().to_owned()))
}

/// Returns the URL for a command without `--node`.
pub(crate) fn url() -> String {
    find().map_or_else(|| DEFAULT_URL.to_owned(), |(_, url)| url)
}

/// Returns the token of the local node, if `options` name no other node.
pub(crate) fn token(options: &ClientOptions) -> anyhow::Result<Option<String>> {
    let read = |path: PathBuf| {
        read_setup_file(&path)
            .with_context(|| format!("cannot read {}; use --token-file", path.display()))
    };
    let path = named_setup(options).and_then(|setup| saved_token_file(&setup));
    path.map(read).transpose()
}

/// Returns the certificate that the local node has made, if `options` name no other node.
pub(crate) fn certificate(options: &ClientOptions) -> Option<Vec<u8>> {
    let path = named_setup(options)?.certificate();
    read_setup_file(&path).ok().map(String::into_bytes)
}

/// Returns the setup directory of the local node, if `options` name no other node.
fn named_setup(options: &ClientOptions) -> Option<SetupDir> {
    let (setup, url) = find()?;
    // The port of a node serves loopback with and without TLS.
    let normalize = |url: &str| {
        url.replacen("://localhost:", "://127.0.0.1:", 1).replacen(
            "https://127.0.0.1:",
            "http://127.0.0.1:",
            1,
        )
    };
    let mut nodes = options.nodes();
    nodes
        .all(|node| normalize(&node.to_string()) == normalize(&url))
        .then_some(setup)
}

fn saved_token_file(setup: &SetupDir) -> Option<PathBuf> {
    [setup.token(), setup.first_token()]
        .into_iter()
        .find(|path| path.exists())
}

/// Returns the token that commands send to the node with this setup directory.
pub(crate) fn saved_token(setup: &SetupDir) -> Option<String> {
    read_setup_file(&saved_token_file(setup)?).ok()
}

/// Records that the node listens on `http`, if it was set up by `init` or a join.
pub(crate) fn save_url(config: &NodeConfig, http: SocketAddr) {
    let port = http.port();
    let url = match http.ip() {
        ip if ip.is_unspecified() => format!(
            "http://127.0.0.1:{port}
"
        ),
        ip if ip.is_loopback() => format!(
            "http://{http}
"
        ),
        _ => format!(
            "https://{http}
"
        ),
    };
    let setup = config.setup();
    let path = setup.url();
    if port != 0
        && setup.settings().exists()
        && !fs::read_to_string(&path).is_ok_and(|stored| stored == url)
        && let Err(error) = write_private(&path, url.as_bytes())
    {
        tracing::warn!(%error, "cannot write {}, so commands may need --node", path.display());
    }
}

/// Returns the text before each command for the node with this setup directory.
pub(crate) fn sudo(setup: &SetupDir) -> &'static str {
    if is_service(setup) { "sudo " } else { "" }
}

/// Returns true for the setup directory of the systemd service.
pub(crate) fn is_service(setup: &SetupDir) -> bool {
    setup.path() == Path::new(SetupDir::SYSTEM)
}

/// Adds the files of the setup directory to `layers`. Under `sudo`, it first switches to the user who
/// owns that directory, or else the data directory. That user could not open root's files later.
pub(crate) fn with_setup_as_owner(mut layers: Layers) -> anyhow::Result<Layers> {
    if let Some(setup) = layers.find_setup()? {
        switch_to_owner(setup.path())?;
    }
    let layers = layers.with_setup()?;
    if let Some(data) = layers.path("data") {
        switch_to_owner(data)?;
    }
    Ok(layers)
}

/// Under `sudo`, goes on as the user who owns `directory`, or a directory above it.
pub(crate) fn switch_to_owner(directory: &Path) -> anyhow::Result<()> {
    let owned = grapevine_platform::switch_to_owner(directory)
        .with_context(|| format!("cannot use {} as root", directory.display()))?;
    if let Some(owned) = owned {
        eprintln!(
            "grapevine: running as the user who owns '{}', not as root",
            owned.display()
        );
    }
    Ok(())
}

/// Like [`switch_to_owner`], and creates `directory` if it is missing.
pub(crate) fn create_as_owner(directory: &Path) -> anyhow::Result<()> {
    switch_to_owner(directory)?;
    create_private_directory(directory)
        .with_context(|| format!("cannot write to {}", directory.display()))?;
    // In a public directory such as `/tmp`, another user may have created it first.
    switch_to_owner(directory)
}
