//! Image types: reads their names (RFC 6838), and recognizes images by their first bytes.

/// Maximum number of characters of the name of a subtype.
const MAX_SUBTYPE_CHARS: usize = 127;

/// Returns the media type `text` in lower case, if it is that of an image and has no parameters.
pub(crate) fn image_type(text: &str) -> Option<String> {
    let text = text.trim().to_ascii_lowercase();
    let subtype = text.strip_prefix("image/")?;
    let is_named = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte);
    let starts = subtype.bytes().next()?.is_ascii_alphanumeric();
    let fits = subtype.len() <= MAX_SUBTYPE_CHARS && subtype.bytes().all(is_named);
    (starts && fits).then_some(text)
}

/// Returns the type of an image that begins with `bytes`; `None` if it is unknown.
#[must_use]
pub fn sniffed(bytes: &[u8]) -> Option<&'static str> {
    let has = |at: usize, mark: &[u8]| bytes.get(at..at + mark.len()) == Some(mark);
    let types = [
        ("image/png", has(0, b"\x89PNG\r\n\x1a\n")),
        ("image/jpeg", has(0, b"\xff\xd8\xff")),
        ("image/gif", has(0, b"GIF87a") || has(0, b"GIF89a")),
        ("image/webp", has(0, b"RIFF") && has(8, b"WEBP")),
        ("image/tiff", has(0, b"II*\0") || has(0, b"MM\0*")),
        ("image/heic", has(4, b"ftypheic") || has(4, b"ftypheix")),
        ("image/avif", has(4, b"ftypavif")),
        ("image/bmp", has(0, b"BM")),
    ];
    let (media_type, _) = types.into_iter().find(|(_, matches)| *matches)?;
    Some(media_type)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_media_types_of_images_are_accepted() {
        for name in ["image/png", " IMAGE/PNG ", "image/svg+xml", "image/x-a.b"] {
            let read = image_type(name);
            assert_eq!(read, Some(name.trim().to_lowercase()), "{name}");
        }
        let long = format!("image/{}", "x".repeat(128));
        for name in [
            "text/html",
            "image/",
            "image/*",
            "image/png;q=1",
            "image/a,b",
            "image/a\"",
            "png",
            "image/é",
            &long,
        ] {
            assert_eq!(image_type(name), None, "{name}");
        }
    }

    #[test]
    fn an_image_is_recognized_by_its_first_bytes() {
        assert_eq!(sniffed(b"\x89PNG\r\n\x1a\nIHDR"), Some("image/png"));
        assert_eq!(sniffed(b"\xff\xd8\xff\xe0"), Some("image/jpeg"));
        assert_eq!(sniffed(b"RIFF\0\0\0\0WEBPVP8 "), Some("image/webp"));
        assert_eq!(sniffed(b"\0\0\0\x1cftypavif"), Some("image/avif"));
        assert_eq!(sniffed(b"<html>"), None);
        assert_eq!(sniffed(b""), None);
    }
}
