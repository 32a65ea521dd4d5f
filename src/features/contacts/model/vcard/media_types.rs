//! The names that vCard 3.0 has for media types.

/// The names of media types in vCard 3.0, and their usual names.
pub(super) const MEDIA_TYPES: [(&str, &str); 12] = [
    ("JPEG", "image/jpeg"),
    ("JPG", "image/jpeg"),
    ("PNG", "image/png"),
    ("GIF", "image/gif"),
    ("WEBP", "image/webp"),
    ("BMP", "image/bmp"),
    ("TIFF", "image/tiff"),
    ("HEIC", "image/heic"),
    ("WAVE", "audio/wav"),
    ("BASIC", "audio/basic"),
    ("X509", "application/pkix-cert"),
    ("PGP", "application/pgp-keys"),
];

/// Returns the media type with the name `value`, in vCard 3.0 or in general.
pub(crate) fn media_type_named(value: &str) -> Option<&'static str> {
    let (_, found) = MEDIA_TYPES.iter().find(|(name, full)| {
        name.eq_ignore_ascii_case(value) || full.eq_ignore_ascii_case(value)
    })?;
    Some(found)
}
