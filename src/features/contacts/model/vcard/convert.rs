//! Converts raw lines to the vCard version of an export.
//!
//! A line of the same version stays as it is. In other lines, only those things change that the new
//! version writes differently: quoted-printable, charsets, types without a name (vCard 2.1), and
//! data (`ENCODING=b`, `data:`). Law: a converted line has the same meaning as before.

use std::collections::BTreeSet;

use super::{
    address_label::{self, LABEL},
    fields::{OMIT_YEAR, day_line, read_day},
    head::{Head, split_line},
    media_types::{MEDIA_TYPES, media_type_named},
    property::{BARE_ENCODINGS, BARE_VALUES, Property, decode_custom_type},
    text::{BROKEN_ENCODING, begins, escaped, is_one_of, readable, split_unquoted},
    version::CardVersion,
};
use crate::fields::raw_property::RawProperty;

/// Properties whose values can be data.
const DATA: [&str; 4] = ["PHOTO", "LOGO", "SOUND", "KEY"];

/// Properties that hold a date or a time.
const TIMES: [&str; 4] = ["BDAY", "ANNIVERSARY", "DEATHDATE", "REV"];

/// Returns the unfolded line of `raw`, converted to `version`.
pub(crate) fn line_in(raw: &RawProperty, version: CardVersion) -> String {
    let mut line = text_in(raw, version);
    if address_label::is_source(raw) {
        line = address_label::converted(&line, version).unwrap_or(line);
    }
    let Some((head, value)) = split_line(&line).filter(|_| raw.version != version.name()) else {
        return line;
    };
    let head = preferred(head, version);
    match raw.property.as_str() {
        "GEO" => format!("{head}:{}", geo_in(value, version)),
        name if TIMES.contains(&name) => {
            time_line(&head, value, version).unwrap_or_else(|| format!("{head}:{value}"))
        }
        _ => format!("{head}:{value}"),
    }
}

/// Returns a text for comparing `raw` with its conversions. These reorder and respell parameters.
pub(crate) fn neutral_line(raw: &RawProperty) -> String {
    let three = RawProperty {
        line: line_in(raw, CardVersion::V3),
        version: CardVersion::V3.name().to_owned(),
        property: raw.property.clone(),
        field: raw.field.clone(),
        order: raw.order,
    };
    let line = line_in(&three, CardVersion::V4);
    let (head, value) = split_line(&line).unwrap_or(("", &line));
    let head = head.to_ascii_lowercase();
    let words: BTreeSet<&str> = head.split([';', ',', '=', '"']).collect();
    let words: Vec<&str> = words.into_iter().filter(|word| !word.is_empty()).collect();
    format!("{}:{value}", words.join(";"))
}

/// Returns the name and the parameters of a line. The mark of the preferred element is written as
/// in `version`: `TYPE=pref` in vCard 3.0, and `PREF=1` in 4.0.
fn preferred(head: &str, version: CardVersion) -> String {
    let mut parts = split_unquoted(head, ';');
    let mut written = parts.next().unwrap_or_default().to_owned();
    let mut is_preferred = false;
    for parameter in parts {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        if version == CardVersion::V3 && name.eq_ignore_ascii_case("PREF") && value == "1" {
            is_preferred = true;
            continue;
        }
        let is_pref = |word: &&str| word.eq_ignore_ascii_case("pref");
        let types = || value.trim_matches('"').split(',');
        if version == CardVersion::V4
            && name.eq_ignore_ascii_case("TYPE")
            && types().any(|word| is_pref(&word))
        {
            is_preferred = true;
            // `pref` can be one of several types, as in `TYPE="home,pref"`. The others must stay.
            let rest: Vec<&str> = types().filter(|word| !is_pref(word)).collect();
            if !rest.is_empty() {
                let quote = if rest.len() > 1 && value.starts_with('"') {
                    "\""
                } else {
                    ""
                };
                written = format!("{written};{name}={quote}{}{quote}", rest.join(","));
            }
            continue;
        }
        written = format!("{written};{parameter}");
    }
    match (is_preferred, version) {
        (false, _) => written,
        (true, CardVersion::V3) => written + ";TYPE=pref",
        (true, CardVersion::V4) => written + ";PREF=1",
    }
}

/// Converts latitude and longitude, in degrees: a pair in vCard 3.0, a URI in 4.0 (RFC 5870).
fn geo_in(value: &str, version: CardVersion) -> String {
    let bare = value.trim().trim_start_matches("geo:").replace("\\,", ",");
    match (version, bare.split_once([';', ','])) {
        (_, None) => value.to_owned(),
        (CardVersion::V3, Some((north, east))) => format!("{north};{east}"),
        (CardVersion::V4, Some((north, east))) => format!("geo:{north},{east}"),
    }
}

/// Converts a date or a time. It is written with hyphens and colons in vCard 3.0, and without them
/// in 4.0. `None` if it cannot be read.
fn time_line(head: &str, value: &str, version: CardVersion) -> Option<String> {
    let mut parts = split_unquoted(head, ';');
    let mut name = parts.next()?.to_owned();
    let mut omitted = None;
    for parameter in parts {
        match parameter.split_once('=') {
            Some((said, year)) if said.eq_ignore_ascii_case(OMIT_YEAR) => omitted = Some(year),
            Some((said, _)) if said.eq_ignore_ascii_case("VALUE") => {}
            _ => name = format!("{name};{parameter}"),
        }
    }
    let (day, time) = read_day(value, omitted)?;
    let time = time.trim_start_matches(['T', 't', ' ']);
    let (clock, zone) = time.split_at(time.find(['Z', 'z', '+', '-']).unwrap_or(time.len()));
    let clock = clock.split('.').next().unwrap_or_default().replace(':', "");
    let zone = zone.replace(':', "");
    let line = day_line(&name, &day, version);
    let is_clock =
        [2, 4, 6].contains(&clock.len()) && clock.bytes().all(|byte| byte.is_ascii_digit());
    if !is_clock || day.starts_with("--") {
        return Some(line);
    }
    Some(match version {
        CardVersion::V4 => format!("{line}T{clock}{zone}"),
        CardVersion::V3 => {
            let pairs: Vec<&str> = (0..clock.len())
                .step_by(2)
                .map(|at| &clock[at..at + 2])
                .collect();
            let zone = match zone.split_at_checked(3) {
                Some((hours, minutes)) if !minutes.is_empty() => format!("{hours}:{minutes}"),
                _ => zone,
            };
            format!("{line}T{}{zone}", pairs.join(":"))
        }
    })
}

/// Returns the line of `raw`, with encoded text and data written as in `version`.
fn text_in(raw: &RawProperty, version: CardVersion) -> String {
    let line = &*raw.line.replacen(BROKEN_ENCODING, ";ENCODING=", 1);
    let Some((head_text, value)) = split_line(line) else {
        return one_line(line);
    };
    let encoded = Head::read(head_text.as_bytes());
    let mut parts = split_unquoted(head_text, ';');
    let name = parts.next().unwrap_or_default();
    if name.trim().eq_ignore_ascii_case("AGENT") {
        return one_line(line);
    }
    let is_old = raw.version == "2.1";
    let is_data = DATA.contains(&raw.property.as_str());
    // Some programs declare a URI as base64. It stays a URI.
    let is_base64 = encoded.base64 && !value.contains(':');
    // vCard 4.0 writes binary data as a `data:` URI, and 3.0 as base64 with `ENCODING=b`.
    let to_data = is_data && is_base64 && version == CardVersion::V4;
    let from_data = (is_data && version == CardVersion::V3 && !encoded.base64)
        .then(|| data(value))
        .flatten();
    let is_plain_text = !is_old && !encoded.quoted_printable && encoded.charset.is_none();
    if is_plain_text && !to_data && from_data.is_none() {
        return one_line(line);
    }
    let mut written = name.to_owned();
    let mut media_type = None;
    for parameter in parts.filter_map(|part| convert_parameter(part.trim(), is_old)) {
        // The media type moves into the URI, so its parameter is left out.
        if to_data && let Some(found) = media_type_of(&parameter) {
            media_type = Some(found);
            continue;
        }
        written.extend([";", &parameter]);
    }
    let value = if encoded.quoted_printable {
        readable(value, encoded.charset.as_deref())
    } else if to_data {
        let media_type = media_type.unwrap_or_default();
        format!("data:{media_type};base64,{}", value.trim())
    } else if let Some((media_type, data)) = from_data {
        let known = MEDIA_TYPES.iter().find(|(_, known)| *known == media_type);
        written.push_str(";ENCODING=b");
        if let Some((name, _)) = known {
            written.extend([";TYPE=", name]);
        } else if !media_type.is_empty() {
            written.extend([";MEDIATYPE=", media_type]);
        }
        data.to_owned()
    } else {
        if encoded.base64 {
            written.push_str(";ENCODING=b");
        }
        value.to_owned()
    };
    let written = one_line(&format!("{written}:{value}"));
    // A line whose meaning would change, such as one with invalid quoted-printable, stays as it is.
    if is_data || reads_as(line) == reads_as(&written) {
        written
    } else {
        one_line(line)
    }
}

fn reads_as(line: &str) -> Option<Vec<String>> {
    Property::read(line).map(|property| property.components())
}

/// Returns the media type and the base64 data of a `data:` URI.
pub(crate) fn data(value: &str) -> Option<(&str, &str)> {
    let rest = Some(value.trim()).filter(|text| begins(text, "data:"))?;
    let (media_type, data) = rest[5..].split_once(";base64")?;
    let data = data.strip_prefix("\\,").or(data.strip_prefix(','))?;
    let plain = |text: &str| !text.contains([':', ';', ',', '"', '\\']);
    plain(media_type).then_some((media_type, data))
}

/// Converts a parameter; `None` if it only described the encoding, because the text is decoded now.
fn convert_parameter(parameter: &str, is_old: bool) -> Option<String> {
    if let Some(custom) = decode_custom_type(parameter) {
        return Some(format!("TYPE={custom}"));
    }
    let upper = parameter.to_ascii_uppercase();
    let of_bytes = upper.starts_with("CHARSET=")
        || upper.starts_with("ENCODING=")
        || BARE_ENCODINGS.contains(&upper.as_str());
    if of_bytes || parameter.is_empty() {
        return None;
    }
    if !is_old || parameter.contains('=') {
        return Some(parameter.to_owned());
    }
    if BARE_VALUES.contains(&upper.as_str()) {
        let value = if upper == "INLINE" { "binary" } else { "uri" };
        return Some(format!("VALUE={value}"));
    }
    Some(format!("TYPE={parameter}"))
}

/// Returns the media type that a parameter names.
pub(crate) fn media_type_of(parameter: &str) -> Option<&'static str> {
    let (name, value) = parameter.split_once('=')?;
    media_type_named(value).filter(|_| is_one_of(name, &["TYPE", "MEDIATYPE"]))
}

/// Removes line breaks from a line. An `AGENT` of vCard 2.1 contains a whole card, which becomes
/// text.
fn one_line(line: &str) -> String {
    match line.split_once(':') {
        _ if !line.contains('\n') => line.to_owned(),
        Some((head, value)) => {
            format!("{head}:{}", escaped(value.trim_start_matches(['\r', '\n'])))
        }
        None => escaped(line),
    }
}

/// Returns the line `raw` with the same parameters and another `text`.
pub(crate) fn with_label_text(raw: &RawProperty, text: &str) -> Option<RawProperty> {
    let line = line_in(raw, CardVersion::V3);
    let (head, _) = split_line(&line)?;
    Some(RawProperty {
        property: LABEL.to_owned(),
        version: CardVersion::V3.name().to_owned(),
        line: format!("{head}:{}", escaped(text)),
        ..raw.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raw(version: &str, line: &str) -> RawProperty {
        RawProperty {
            order: 0,
            property: line.split([';', ':']).next().unwrap_or_default().to_owned(),
            version: version.to_owned(),
            line: line.to_owned(),
            field: None,
        }
    }

    fn in_three(line: &str) -> String {
        line_in(&raw("2.1", line), CardVersion::V3)
    }

    #[test]
    fn lines_of_vcard_2_1_are_converted_without_loss() {
        for (old, new) in [
            ("TEL;HOME;FAX:1", "TEL;TYPE=HOME;TYPE=FAX:1"),
            (
                "NOTE;CHARSET=UTF-8;ENCODING=QUOTED-PRINTABLE:=C3=91a=0D=0Ab=3Bc",
                "NOTE:\u{d1}a\\nb\\;c",
            ),
            (
                "N;ENCODING=QUOTED-PRINTABLE;CHARSET=ISO-8859-1:N=FA=F1ez;Ana;;;",
                "N:N\u{fa}\u{f1}ez;Ana;;;",
            ),
            ("PHOTO;JPEG;BASE64:AAAA", "PHOTO;TYPE=JPEG;ENCODING=b:AAAA"),
            ("PHOTO;VALUE=URL:http://a/", "PHOTO;VALUE=URL:http://a/"),
            ("PHOTO;URL:http://a/", "PHOTO;VALUE=uri:http://a/"),
        ] {
            assert_eq!(in_three(old), new);
        }
        let japanese = "FN;ENCODING=QUOTED-PRINTABLE;CHARSET=SHIFT_JIS:=8E=52=93=63";
        assert_eq!(in_three(japanese), "FN:\u{5c71}\u{7530}");
        let agent = "AGENT:\nBEGIN:VCARD\nFN:Friday\nEND:VCARD";
        assert_eq!(in_three(agent), "AGENT:BEGIN:VCARD\\nFN:Friday\\nEND:VCARD");
    }

    #[test]
    fn data_is_converted_between_versions() {
        let three = raw("3.0", "PHOTO;X-A=1;ENCODING=b;TYPE=PNG:AAAA");
        let four = raw("4.0", "PHOTO;X-A=1:data:image/png;base64,AAAA");
        assert_eq!(line_in(&three, CardVersion::V4), four.line);
        assert_eq!(line_in(&three, CardVersion::V3), three.line);
        assert_eq!(line_in(&four, CardVersion::V3), three.line);
        assert_eq!(line_in(&four, CardVersion::V4), four.line);
        // Declared as base64 twice.
        let odd = raw("3.0", "PHOTO;ENCODING=b:data:image/png;base64,AAAA");
        assert_eq!(line_in(&odd, CardVersion::V4), odd.line);
        let plain = raw("4.0", "KEY:data:text/plain,hello");
        assert_eq!(line_in(&plain, CardVersion::V3), plain.line);
    }

    #[test]
    fn dates_positions_and_preferences_are_converted_between_versions() {
        for (three, four) in [
            ("BDAY:1955-07-19T00:00:00Z", "BDAY:19550719T000000Z"),
            ("REV:2024-05-01T08:00:00+02:00", "REV:20240501T080000+0200"),
            ("BDAY;X-APPLE-OMIT-YEAR=1604:1604-05-09", "BDAY:--0509"),
            (
                "ANNIVERSARY:2015-06-20T11:00-04:00",
                "ANNIVERSARY:20150620T1100-0400",
            ),
            ("GEO:37.38;-122.08", "GEO:geo:37.38,-122.08"),
            ("TEL;TYPE=home;TYPE=pref:1", "TEL;TYPE=home;PREF=1:1"),
            ("BDAY:circa 1800", "BDAY:circa 1800"),
        ] {
            assert_eq!(line_in(&raw("3.0", three), CardVersion::V4), four);
            assert_eq!(line_in(&raw("4.0", four), CardVersion::V3), three);
            assert_eq!(line_in(&raw("3.0", three), CardVersion::V3), three);
        }
        for (odd, four) in [
            ("BDAY;VALUE=date:1975-3-4", "BDAY:19750304"),
            ("BDAY:1975-03-04T", "BDAY:19750304"),
            ("TEL;TYPE=\"CELL,PREF\":1", "TEL;TYPE=CELL;PREF=1:1"),
        ] {
            assert_eq!(line_in(&raw("3.0", odd), CardVersion::V4), four);
        }
    }

    #[test]
    fn a_decoded_line_is_exported_without_its_charset() {
        let line = raw("3.0", "TITLE;LANGUAGE=fr;CHARSET=ISO-8859-1:Caf\u{e9}");
        assert_eq!(
            line_in(&line, CardVersion::V3),
            "TITLE;LANGUAGE=fr:Caf\u{e9}"
        );
    }
}
