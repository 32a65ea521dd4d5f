//! `grapevine contacts photo`: saves, replaces and deletes the photo of a contact.

use std::path::{Path, PathBuf};

use anyhow::bail;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use clap::{Args, Subcommand};
use grapevine_client::{Client, Tagged};
use grapevine_contacts::sniffed_image;
use serde_json::json;

use super::{lookup::id_of, text::photo_text};
use crate::{
    data::kv::condition,
    terminal::{Destination, Output, input},
};

#[derive(Debug, Subcommand)]
pub(crate) enum PhotoOf {
    /// Save the photo to a file or to standard output
    #[command(
        after_help = "Examples:\n  grapevine contacts photo get ada ada.png\n  grapevine contacts photo get ada | display -"
    )]
    Get {
        /// Id of the contact, or its name if the name is unique
        id: String,
        /// File to write; `-` is standard output
        #[arg(default_value = "-", value_name = "FILE")]
        file: PathBuf,
    },
    /// Store or replace the photo
    #[command(
        after_help = "Examples:\n  grapevine contacts photo put ada ada.png\n  \
            curl https://ada.example.org/me.jpg | grapevine contacts photo put ada -"
    )]
    Put(Put),
    /// Delete the photo
    #[command(after_help = "Example:\n  grapevine contacts photo delete ada")]
    Delete {
        /// Id of the contact, or its name if the name is unique
        id: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Put {
    /// Id of the contact, or its name if the name is unique
    id: String,
    /// Image file of at most 3,145,536 bytes; `-` is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Media type [default: found from the first bytes of the image]
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Only if the node knows no photo of this contact
    #[arg(long, conflicts_with = "if_match")]
    if_absent: bool,
    /// Only if the photo still has this tag, from `contacts photo get --json`
    #[arg(long, value_name = "TAG")]
    if_match: Option<String>,
}

impl PhotoOf {
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        match self {
            Self::Get { id, file } => get(client, output, &id, &file).await,
            Self::Put(put) => put.run(client, output).await,
            Self::Delete { id } => {
                let id = id_of(client, &id).await?;
                client.contacts().delete_photo(&id).await?;
                output.deleted("id", &id)
            }
        }
    }
}

async fn get(client: &Client, output: &mut Output, id: &str, file: &Path) -> anyhow::Result<()> {
    let id = &id_of(client, id).await?;
    let Tagged {
        value: photo, tag, ..
    } = client.contacts().photo(id).await?;
    let is_piped = file == Path::new("-");
    if is_piped && !output.is_json() {
        return output.bytes(&photo.bytes);
    }
    if !is_piped {
        let mut destination = Destination::create(file)?;
        destination.save(&photo.bytes)?;
        *output = Output::beside(&destination, output.is_json());
    }
    if !output.is_json() {
        return Ok(());
    }
    let mut result = json!({
        "id": id,
        "media_type": photo.media_type,
        "bytes": photo.bytes.len(),
        "etag": tag,
    });
    if is_piped {
        result["base64"] = BASE64_STANDARD.encode(&photo.bytes).into();
    }
    output.json_line(&result)
}

impl Put {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let condition = condition(self.if_match, self.if_absent);
        let bytes = input::read(&self.file).await?;
        let media_type = match self.content_type {
            Some(given) => given,
            None => media_type_of(&self.file, &bytes)?.to_owned(),
        };
        let id = id_of(client, &self.id).await?;
        let photo = client
            .contacts()
            .put_photo(&id, &media_type, bytes, &condition)
            .await?;
        output.emit(&photo.value, |photo| photo_text(photo, &id))
    }
}

/// Returns the media type of an image from its first bytes. SVG is text, so its file extension
/// decides.
fn media_type_of(file: &Path, bytes: &[u8]) -> anyhow::Result<&'static str> {
    let is_svg = file
        .extension()
        .is_some_and(|extension| extension.eq_ignore_ascii_case("svg"));
    match sniffed_image(bytes) {
        Some(found) => Ok(found),
        None if is_svg => Ok("image/svg+xml"),
        None => bail!(
            "{} has an unknown image format; give its media type with --content-type",
            file.display()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contacts::text::photo_summary;

    #[test]
    fn the_media_type_comes_from_the_bytes_or_else_from_the_file_name() {
        let found = |file, bytes| media_type_of(Path::new(file), bytes).ok();
        assert_eq!(found("a.svg", b"\xff\xd8\xff"), Some("image/jpeg"));
        assert_eq!(found("a.SVG", b"<svg>"), Some("image/svg+xml"));
        assert_eq!(found("-", b"hello"), None);
    }

    #[test]
    fn a_photo_in_a_list_of_conflicts_is_shown_without_its_bytes() {
        let photo =
            json!({"media_type": "image/png", "bytes": 3, "uri": "data:image/png;base64,AAAA"});
        assert_eq!(photo_summary(&photo).as_deref(), Some("image/png, 3 bytes"));
        assert_eq!(photo_summary(&json!({"label": null, "url": "x"})), None);
        assert_eq!(photo_summary(&json!("text")), None);
    }
}
