//! A settings file.

use std::fs;

use grapevine_config::Layers;

pub(super) fn run(bytes: &[u8]) {
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    fs::write(file.path(), bytes).expect("the file can be written");
    let Ok(layers) = Layers::read(Some(file.path()), []) else {
        return;
    };
    if let Ok(config) = layers.node() {
        config.validate().expect("a node config is already valid");
    }
}
