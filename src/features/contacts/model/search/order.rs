//! The sort order of contacts: by name, by family name or by given name, in the way of the reader's
//! language (UTS #10, with the data of CLDR).
//!
//! A text has the same sort key in most languages. It only differs where the text has letters that
//! a language sorts in its own way (`ö` comes after `z` in Swedish). So for each field to sort by,
//! the index has one row for each sort key of a contact, and the row lists the languages with this
//! key. Most contacts have three rows.

use core::fmt;
use std::{collections::BTreeMap, sync::LazyLock};

use bytes::Bytes;
use grapevine_crdt::raw::{Entity, LwwMapView};
use icu_collator::{
    Collator, CollatorBorrowed, CollatorPreferences,
    options::{CollatorOptions, Strength},
};
use icu_locale_core::Locale;
use unicode_normalization::UnicodeNormalization as _;

use super::fold::composed;
use crate::fields::{
    attributes::{NAME, visible_text},
    entries::combined,
    name_parts::{NameParts, NamePartsExt as _},
};

/// The first byte of the rows.
const TAG: u8 = 9;
/// Contacts are sorted by this many bytes of their sort keys, then by their ids.
const MAX_KEY_BYTES: usize = 128;
/// The number of bytes for the languages in a row. They have a bit for the common rules, and one
/// for each of [`LANGUAGES`].
const LANGUAGES_BYTES: usize = size_of::<u16>();
/// The first byte of keys for names in Chinese characters. It puts them after those in other
/// scripts.
const HAN: u8 = 0xfa;

/// The field by which contacts are sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortBy {
    /// The full name.
    #[default]
    Name = 0,
    /// The family name, then the given name.
    Family = 1,
    /// The given name, then the family name.
    Given = 2,
}

impl SortBy {
    const ALL: [Self; 3] = [Self::Name, Self::Family, Self::Given];

    /// Reads the value of a request parameter.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let mut known = ["name", "family", "given"].into_iter().zip(Self::ALL);
        known.find_map(|(known, by)| (known == name).then_some(by))
    }
}

/// A language with its own rules for some letters.
struct Language {
    /// The codes of the languages with these rules. The first one selects the collator.
    codes: &'static [&'static str],
    /// The letters beyond ASCII that the language may sort differently, in lower case. Empty means
    /// all of them.
    letters: &'static str,
    /// The ASCII letters and groups of letters that the language may sort differently.
    plain: &'static [&'static str],
}

impl Language {
    const fn new(
        codes: &'static [&'static str],
        letters: &'static str,
        plain: &'static [&'static str],
    ) -> Self {
        Self {
            codes,
            letters,
            plain,
        }
    }
}

/// Languages that are not in this list sort like most languages.
const LANGUAGES: [Language; 14] = [
    Language::new(&["sv", "fi"], "äåæðôöøüþđęőœűǖǘǚǜǟǣǻǽǿȫốồổỗộ", &[]),
    Language::new(
        &["nb", "nn", "no", "da", "fo"],
        "äåæðöøüþđęőœűǖǘǚǜǟǣǻǽǿȫ",
        &["aa"],
    ),
    Language::new(&["is"], "áäåæéíðóöøúýđǟǣǻǽǿȫớứ", &[]),
    Language::new(&["et"], "äõöüšźżžǖǘǚǜǟȫȭṍṏṧẑẓẕỡ", &["z"]),
    Language::new(&["pl"], "óąćęłńśźżḉṥớ", &[]),
    Language::new(&["cs"], "čřšžṧ", &["ch"]),
    Language::new(&["sk"], "äôčřšžǟṧốồổỗộ", &["ch"]),
    Language::new(&["hr", "bs", "sl"], "ćčđšžǆǉǌḉṧ", &["lj", "nj"]),
    Language::new(
        &["hu"],
        "öüőűǖǘǚǜȫ",
        &["cs", "dz", "gy", "ly", "ny", "sz", "ty", "zs"],
    ),
    Language::new(&["ro"], "âîăşţșțấầẩẫậắằẳẵặ", &[]),
    Language::new(&["tr", "az"], "İçìíîïöüğĩīĭįışǐǖǘǚǜȉȋȫḉḭḯỉị", &["I"]),
    Language::new(&["es", "gl", "fil"], "ñ", &[]),
    Language::new(&["vi"], "", &[]),
    Language::new(&["zh"], "", &[]),
];
const CHINESE: usize = LANGUAGES.len() - 1;
const VIETNAMESE: usize = CHINESE - 1;

/// The common collator, then those of [`LANGUAGES`].
static COLLATORS: LazyLock<Vec<CollatorBorrowed<'static>>> = LazyLock::new(|| {
    let mut options = CollatorOptions::default();
    options.strength = Some(Strength::Tertiary);
    let codes = LANGUAGES.iter().map(|language| language.codes[0]);
    let collator = |code: &str| {
        let locale: Locale = code.parse().expect("the codes are valid");
        let preferences = CollatorPreferences::from(&locale);
        Collator::try_new(preferences, options).expect("the data is compiled into the program")
    };
    ["und"].into_iter().chain(codes).map(collator).collect()
});

/// The sort rules of the reader's language.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SortLocale {
    /// The index in [`LANGUAGES`]; `None` for the common rules.
    language: Option<u8>,
}

impl SortLocale {
    /// Reads a locale such as `sv`, `sv-SE` or `sv_SE.UTF-8`; `None` if it is invalid.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let name = name.split(['.', '@']).next()?.replace('_', "-");
        let locale: Locale = name.parse().ok()?;
        let code = locale.id.language.as_str().to_owned();
        // Serbian in Latin letters is sorted like Croatian.
        let code = match (code.as_str(), locale.id.script) {
            ("sr", Some(script)) if script.as_str() == "Latn" => "hr",
            (code, _) => code,
        };
        let index = LANGUAGES
            .iter()
            .position(|language| language.codes.contains(&code));
        let language = index.and_then(|index| u8::try_from(index).ok());
        Some(Self { language })
    }
}

/// A sort order of contacts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ContactOrder {
    /// The field to sort by.
    pub by: SortBy,
    /// The language whose rules apply.
    pub locale: SortLocale,
}

impl fmt::Display for ContactOrder {
    /// Writes a text that is the same for equal orders.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.by as u8, self.locale.language)
    }
}

impl ContactOrder {
    /// Returns the sort key of the contact `id` in this order. `entity` is the contact.
    #[must_use]
    pub fn sort_key(self, id: &str, entity: &Entity) -> Vec<u8> {
        let text = &texts(entity)[self.by as usize];
        let language = self.locale.language.map(usize::from);
        let own = language.filter(|language| own_languages(text).contains(language));
        let key = own.map_or_else(|| key(0, text), |own| own_key(own, text));
        [&key[..], &[0], id.as_bytes()].concat()
    }
}

/// A row of the index: the field to sort by, the sort key (which contains no zero), a zero, the id,
/// a zero, and the languages in which the contact has this key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrderRow<'a> {
    /// The sort key and the id. Rows are sorted by them.
    pub sort_key: &'a [u8],
    /// The id of the contact.
    pub id: &'a str,
    /// A bit for each language in which the contact has this sort key; the first is for the common
    /// rules.
    languages: u16,
}

impl<'a> OrderRow<'a> {
    /// Parses a row; `None` if it is invalid.
    #[must_use]
    pub fn read(row: &'a [u8]) -> Option<Self> {
        let ([TAG, by, sort_key @ ..], languages) = row.split_last_chunk()? else {
            return None;
        };
        SortBy::ALL.get(usize::from(*by))?;
        let sort_key = sort_key.strip_suffix(&[0])?;
        let id = sort_key.iter().position(|byte| *byte == 0)? + 1;
        Some(Self {
            sort_key,
            id: core::str::from_utf8(&sort_key[id..]).ok()?,
            languages: u16::from_le_bytes(*languages),
        })
    }

    /// Returns a key between the rows for `by` up to `sort_key` and those after it.
    #[must_use]
    pub fn after(by: SortBy, sort_key: &[u8]) -> Vec<u8> {
        let list = [TAG, by as u8];
        if sort_key.is_empty() {
            return list.to_vec();
        }
        [&list, sort_key, &[0], &[0xff; LANGUAGES_BYTES]].concat()
    }

    /// Whether the contact has this sort key in the language. It has one sort key in each language.
    #[must_use]
    pub fn is_in(&self, locale: SortLocale) -> bool {
        let bit = locale.language.map_or(0, |language| language + 1);
        self.languages >> bit & 1 == 1
    }
}

/// Returns the rows of the contact `id`. `entity` is the contact.
pub(crate) fn order_rows(id: &str, entity: &Entity) -> Vec<Bytes> {
    let texts = texts(entity);
    let mut rows = Vec::new();
    for (first, text) in texts.iter().enumerate() {
        // Sort keys take time, and two of the texts are often the same.
        if texts[..first].contains(text) {
            continue;
        }
        let keys = keys(text);
        for by in SortBy::ALL {
            if texts[by as usize] == *text {
                rows.extend(keys.iter().map(|(key, languages)| {
                    let list = [TAG, by as u8];
                    let languages = languages.to_le_bytes();
                    Bytes::from([&list, &key[..], &[0], id.as_bytes(), &[0], &languages].concat())
                }));
            }
        }
    }
    rows
}

/// Returns the sort keys of a text, each with the bits of its languages.
fn keys(text: &str) -> BTreeMap<Vec<u8>, u16> {
    let common = key(0, text);
    let mut keys: BTreeMap<Vec<u8>, u16> = BTreeMap::new();
    let mut languages = (2 << LANGUAGES.len()) - 1;
    for language in own_languages(text) {
        let own = own_key(language, text);
        if own != common {
            let bit = 2 << language;
            languages &= !bit;
            *keys.entry(own).or_default() |= bit;
        }
    }
    *keys.entry(common).or_default() |= languages;
    keys
}

/// Returns the texts by which a contact is sorted, in the order of [`SortBy::ALL`].
fn texts(entity: &Entity) -> [String; 3] {
    let name = visible_text(entity, NAME).unwrap_or_default();
    let view = combined(entity);
    let map = LwwMapView::new(&view);
    let parts = map.get(NameParts::FIELD).and_then(NameParts::decode);
    let parts = parts.unwrap_or_default();
    let [family, given, additional, ..] = parts.parts();
    let joined = |parts: [Option<&str>; 3]| {
        let [first, ..] = parts;
        first.map(|_| parts.into_iter().flatten().collect::<Vec<_>>().join(" "))
    };
    let by_family = joined([family, given, additional]);
    let by_given = joined([given, additional, family]);
    [None, by_family, by_given].map(|text| composed(text.unwrap_or_else(|| name.clone())))
}

/// Returns the languages that may sort `text` differently from most languages. The others certainly
/// do not.
fn own_languages(text: &str) -> Vec<usize> {
    if text.contains(|c| matches!(c, '\u{1ea0}'..='\u{1ef9}')) {
        // Otherwise each Vietnamese name would have a further row for many European languages.
        return vec![VIETNAMESE];
    }
    // Accents do not matter for groups of letters.
    let mut plain = if text.is_ascii() {
        text.to_owned()
    } else {
        text.nfd().filter(char::is_ascii).collect()
    };
    plain.make_ascii_lowercase();
    // The lower-case form of the Turkish İ is an i with a combining dot, so check the original
    // letters too.
    let letters = text.chars().filter(|c| !c.is_ascii());
    let letters = letters.flat_map(|c| c.to_lowercase().chain([c]));
    let letters: Vec<char> = letters.filter(|c| !c.is_ascii()).collect();
    let is_own = |language: &usize| match *language {
        CHINESE => {
            text.starts_with(|c| matches!(c, '\u{3400}'..='\u{9fff}' | '\u{20000}'..='\u{3ffff}'))
        }
        VIETNAMESE => !letters.is_empty(),
        language => {
            let language = &LANGUAGES[language];
            letters.iter().any(|c| language.letters.contains(*c))
                || language.plain.iter().any(|part| match *part {
                    // In Turkish, I is the capital letter of ı and not of i.
                    "I" => text.contains('I'),
                    part => plain.contains(part),
                })
        }
    };
    (0..LANGUAGES.len()).filter(is_own).collect()
}

/// Returns the sort key of a text in a language that may sort it differently.
fn own_key(language: usize, text: &str) -> Vec<u8> {
    let mut key = key(language + 1, text);
    if language == CHINESE {
        // Chinese keys begin with bytes that other collators use for other scripts.
        key.insert(0, HAN);
    }
    key
}

fn key(collator: usize, text: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(3 * text.len() + 8);
    let Ok(()) = COLLATORS[collator].write_sort_key_to(text, &mut key);
    key.retain(|byte| *byte != 0);
    key.truncate(MAX_KEY_BYTES);
    key
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sorted(locale: &str, mut names: Vec<&str>) -> Vec<String> {
        let language = SortLocale::from_name(locale)
            .expect("the locale exists")
            .language
            .map(usize::from);
        names.sort_by_cached_key(|name| {
            let own = language.filter(|index| own_languages(name).contains(index));
            own.map_or_else(|| key(0, name), |index| own_key(index, name))
        });
        names.into_iter().map(str::to_owned).collect()
    }

    #[test]
    fn names_are_sorted_by_the_rules_of_each_language() {
        for (locale, names) in [
            ("en", ["Åsa", "Bo", "Đorđe", "Örjan", "Zoe"]),
            ("sv_SE.UTF-8", ["Bo", "Đorđe", "Zoe", "Åsa", "Örjan"]),
            ("da", ["Bo", "Zoe", "Ægir", "Øjvind", "Aase"]),
            ("vi", ["An", "Ăn", "Ân", "Dung", "Đạt"]),
            ("cs", ["Cyril", "Čeněk", "Hana", "Chalupa", "Ivo"]),
            ("tr", ["Cem", "Çağ", "Irmak", "İpek", "Zeki"]),
            ("es", ["Nadia", "Nuria", "Ñandú", "Oscar", "Zoe"]),
            ("zh-CN", ["Ada", "陈", "李", "王", "张"]),
        ] {
            let mut mixed = names.to_vec();
            mixed.reverse();
            assert_eq!(sorted(locale, mixed), names, "{locale}");
        }
        assert_eq!(SortLocale::from_name("no locale"), None);
    }

    #[test]
    fn every_letter_with_its_own_sort_rule_is_listed() {
        for letter in ('\u{c0}'..='\u{24f}').map(String::from) {
            let root = key(0, &letter);
            let own = own_languages(&letter);
            for language in (0..CHINESE).filter(|index| !own.contains(index)) {
                let name = LANGUAGES[language].codes[0];
                assert_eq!(key(language + 1, &letter), root, "{letter}, {name}");
            }
        }
    }

    fn check_other_languages(text: &str) {
        let root = key(0, text);
        let own = own_languages(text);
        for language in (0..CHINESE).filter(|index| !own.contains(index)) {
            assert_eq!(
                key(language + 1, text),
                root,
                "{}",
                LANGUAGES[language].codes[0]
            );
        }
    }

    #[test]
    fn a_digraph_with_an_accent_has_the_same_key_in_other_languages() {
        check_other_languages("tý");
    }

    proptest! {
        #[test]
        fn a_text_without_special_letters_has_the_same_key_in_all_languages(
            text in "[A-Za-zÀ-ɏ' -]{0,12}|[a-zA-Z]{2,8}"
        ) {
            check_other_languages(&text);
        }
    }
}
