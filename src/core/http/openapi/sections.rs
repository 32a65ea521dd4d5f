//! Splits the API description by reader. `/docs` shows one section at a time, and opens with the
//! first: the operations that an application needs.
//!
//! The tag of an operation names its section: `data: maps` is in the section `data`.

use axum::body::Bytes;
use serde_json::Value;

/// The description of some operations.
pub(crate) struct Section {
    pub(super) name: String,
    /// The name of its file under `/docs/`.
    pub(super) file: String,
    pub(super) json: Bytes,
}

/// Returns the sections of the whole `description`, in the order of its tags.
pub(super) fn split(description: &Value) -> Vec<Section> {
    let tags = description["tags"].as_array().expect("the core has tags");
    tags.chunk_by(|tag, next| section_name(&tag["name"]) == section_name(&next["name"]))
        .map(|tags| section(description.clone(), tags))
        .collect()
}

fn section(mut description: Value, tags: &[Value]) -> Section {
    let name = section_name(&tags[0]["name"]);
    description["tags"] = tags.into();
    let paths = description["paths"]
        .as_object_mut()
        .expect("the core has paths");
    paths.retain(|_, operations| {
        let operations = operations.as_object_mut().expect("a path has operations");
        operations.retain(|_, operation| section_name(&operation["tags"][0]) == name);
        !operations.is_empty()
    });
    Section {
        name: name.to_owned(),
        file: format!("{}.json", name.replace(' ', "-")),
        json: description.to_string().into(),
    }
}

fn section_name(tag: &Value) -> &str {
    let tag = tag.as_str().unwrap_or_default();
    tag.split_once(':').map_or(tag, |(section, _)| section)
}
