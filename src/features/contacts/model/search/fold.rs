//! Folds text for comparison: case, accents and the composition of characters do not matter.
//!
//! Folding is compatibility decomposition (NFKD, UAX #15) in lower case, without accents. Letters
//! without a decomposition are replaced by the ASCII letters that people write instead (`đ` by `d`,
//! `ß` by `ss`). Vowel signs stay, because they are not accents.
//!
//! Law: folding a text twice gives the same result as folding it once.

use std::borrow::Cow;

use unicode_normalization::{UnicodeNormalization, char::canonical_combining_class, is_nfc};

/// Canonical combining classes of marks that belong to their letter: nukta, the voicing marks of
/// kana, and virama.
const RETAINED_MARKS: [u8; 3] = [7, 8, 9];

/// Maximum number of positions inside words at which a search can begin, for each run of text
/// without spaces.
const MAX_INNER_STARTS: usize = 32;

/// The versions of the Unicode tables that folding uses. If they change, all folded text must be
/// folded again.
pub(crate) const TABLES: [(u8, u8, u8); 2] = [
    unicode_normalization::UNICODE_VERSION,
    char::UNICODE_VERSION,
];

/// Folds a text. The result has no control characters, and single spaces between words.
pub(crate) fn fold(text: &str) -> String {
    let mut folded = String::with_capacity(text.len());
    let letters = if text.is_ascii() {
        Cow::Borrowed(text)
    } else {
        let decomposed = text.nfkd().filter(|c| !is_dropped(*c));
        decomposed.flat_map(char::to_lowercase).collect()
    };
    for c in letters.chars().filter(|c| !is_dropped(*c)) {
        if c.is_ascii_graphic() {
            folded.push(c.to_ascii_lowercase());
        } else if let Some(letters) = plain(c) {
            folded.push_str(letters);
        } else if !c.is_whitespace() && !c.is_control() {
            folded.push(digit(c).unwrap_or(c));
        } else if !folded.is_empty() && !folded.ends_with(' ') {
            folded.push(' ');
        }
    }
    if folded.ends_with(' ') {
        folded.pop();
    }
    folded
}

/// Whether two texts are equal apart from case, accents and composition.
#[must_use]
pub fn is_same_text(one: &str, other: &str) -> bool {
    fold(one) == fold(other)
}

/// Splits a folded text into words.
pub(crate) fn words(folded: &str) -> impl Iterator<Item = &str> {
    folded
        .split(|c: char| !c.is_alphanumeric() && canonical_combining_class(c) == 0)
        .filter(|word| !word.is_empty())
}

/// Returns further texts at which a search can begin: the rest of the text from each syllable, in
/// scripts that are written without spaces. Words of such scripts are joined first.
pub(crate) fn inner_words(folded: &str) -> Vec<String> {
    if folded.is_ascii() {
        return Vec::new();
    }
    let mut runs: Vec<String> = Vec::new();
    let mut goes_on = false;
    for word in words(folded) {
        let joins = goes_on && word.starts_with(is_unspaced);
        goes_on = word.ends_with(|c| is_unspaced(c) || canonical_combining_class(c) != 0);
        match runs.last_mut().filter(|_| joins) {
            Some(run) => run.push_str(word),
            None => runs.push(word.to_owned()),
        }
    }
    let starts = |run: &String| {
        let starts = run.char_indices().filter(|(_, c)| begins_syllable(*c));
        let starts = starts.take(MAX_INNER_STARTS);
        starts
            .map(|(at, _)| run[at..].to_owned())
            .collect::<Vec<_>>()
    };
    runs.iter().flat_map(starts).collect()
}

/// Whether the letter belongs to a script without spaces between words. These are scripts of East
/// and Southeast Asia.
const fn is_unspaced(c: char) -> bool {
    matches!(c,
        '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{11ff}' | '\u{1780}'..='\u{17ff}' | '\u{3040}'..='\u{30ff}'
        | '\u{3400}'..='\u{9fff}' | '\u{ac00}'..='\u{d7af}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}')
}

/// Whether a syllable can begin with this letter of such a script. Folding splits Korean syllables
/// into letters.
const fn begins_syllable(c: char) -> bool {
    is_unspaced(c)
        && !matches!(c, '\u{1160}'..='\u{11ff}' | '\u{e30}'..='\u{e3f}' | '\u{e45}'..='\u{e4f}' | '\u{102b}'..='\u{103e}'
            | '\u{17b4}'..='\u{17d3}' | '\u{3099}'..='\u{309a}')
}

/// Returns at most the first `max` bytes of a text, without splitting a character.
pub(crate) fn cut(text: &str, max: usize) -> &str {
    let fits = |end: &usize| text.is_char_boundary(*end);
    let end = (0..=max.min(text.len())).rev().find(fits);
    &text[..end.unwrap_or_default()]
}

/// Whether folding removes the character: accents, and invisible characters that only change how
/// others are shown.
fn is_dropped(c: char) -> bool {
    if c.is_ascii() {
        return false;
    }
    let class = canonical_combining_class(c);
    let shows = matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}');
    shows || (class != 0 && !RETAINED_MARKS.contains(&class))
}

/// Returns the replacement for a letter that has no decomposition.
const fn plain(c: char) -> Option<&'static str> {
    Some(match c {
        'đ' | 'ð' | 'ɖ' => "d",
        'ß' => "ss",
        'ø' => "o",
        'ł' => "l",
        'æ' => "ae",
        'œ' => "oe",
        'þ' => "th",
        'ħ' => "h",
        'ı' => "i",
        'ŧ' => "t",
        'ς' => "σ",
        _ => return None,
    })
}

/// Converts Arabic, Persian and Devanagari digits to ASCII digits.
fn digit(c: char) -> Option<char> {
    let zero = match c {
        '\u{660}'..='\u{669}' => 0x660,
        '\u{6f0}'..='\u{6f9}' => 0x6f0,
        '\u{966}'..='\u{96f}' => 0x966,
        _ => return None,
    };
    char::from_digit(u32::from(c) - zero, 10)
}

/// Returns `text` with composed characters (NFC).
pub(crate) fn composed(text: String) -> String {
    if text.is_ascii() || is_nfc(&text) {
        return text;
    }
    text.nfc().collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn case_accents_and_composition_do_not_matter() {
        for (text, folded) in [
            ("Nguyễn Văn Đức", "nguyen van duc"),
            ("NGUYÊ\u{303}N", "nguyen"),
            ("  Straße \t 5 ", "strasse 5"),
            ("STRASSE", "strasse"),
            ("Søren Łukasz Æsir", "soren lukasz aesir"),
            ("İstanbul ırmak", "istanbul irmak"),
            ("Ｗｉｄｅ ﬁ", "wide fi"),
            ("ΟΔΥΣΣΕΥΣ", "οδυσσευσ"),
            ("Οδυσσεύς", "οδυσσευσ"),
            ("٠١٢ ۳", "012 3"),
            ("a\0b\u{7f}c", "a b c"),
            ("co\u{ad}op", "coop"),
        ] {
            assert_eq!(fold(text), folded, "{text}");
        }
    }

    #[test]
    fn marks_that_belong_to_a_letter_are_kept() {
        assert_ne!(fold("कि"), fold("का"));
        assert_ne!(fold("が"), fold("か"));
        assert_eq!(fold("が"), fold("か\u{3099}"));
        let folded = fold("がく हिन्दी");
        assert_eq!(words(&folded).count(), 2, "{folded}");
    }

    proptest! {
        #[test]
        fn folding_twice_gives_the_same_as_folding_once(text in any::<String>()) {
            let once = fold(&text);
            prop_assert_eq!(fold(&once), once.clone());
            prop_assert!(!once.chars().any(char::is_control));
        }

        #[test]
        fn composition_does_not_matter(text in any::<String>()) {
            let composed: String = text.nfc().collect();
            let decomposed: String = text.nfd().collect();
            prop_assert_eq!(fold(&composed), fold(&decomposed));
        }
    }
}
