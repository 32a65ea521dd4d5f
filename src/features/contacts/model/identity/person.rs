//! Decides if a card and a contact with the same id are the same person. Ids are copied and used
//! again, so the names must agree too. In doubt they are two people, because those can be merged.

use std::collections::BTreeSet;

use super::{
    card::CardIdentity,
    facts::{Facts, FieldId, name_parts, normal},
};
use crate::{
    editing::draft::ContactDraft,
    fields::{
        attributes::NAME,
        element::{ElementDraft, Kind},
        name_parts::{NameParts, NamePartsExt as _},
    },
    identity::uid::parse_uuid,
    phone::digits::phone_key,
    search::{
        duplicates::{HONORIFICS, MOBILE_LABELS, names_fit},
        fold::{fold, words},
    },
};

/// Words that tell a parent from a child with the same name.
const GENERATIONS: [&str; 6] = ["jr", "sr", "junior", "senior", "ii", "iii"];

/// The reason why a card belongs to a contact, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// The name was corrected, completed, or changed by a marriage.
    SimilarName,
    /// The card has the name that the contact has or had.
    SameName,
    /// The contact got this card before.
    SameCard,
}

/// A card, and a contact that its id leads to.
pub(crate) struct Comparison<'a> {
    pub(crate) current: &'a ContactDraft,
    pub(crate) card: &'a ContactDraft,
    pub(crate) identity: &'a CardIdentity,
    /// The values that the contact had at its last import, or when the card was exported.
    pub(crate) former: Facts,
    /// True if the contact already got another card of this file.
    pub(crate) in_one_file: bool,
}

impl Comparison<'_> {
    /// Returns `None` if the card may describe another person.
    pub(crate) fn evidence(&self) -> Option<Evidence> {
        let names = self.names();
        let [old, new] = names.each_ref().map(|name| folded_words(name));
        let spellings = names.each_ref().map(|name| spelling(name));
        let has_same_words = BTreeSet::from_iter(&old) == BTreeSet::from_iter(&new);
        let is_equal = has_same_words && spellings[0] == spellings[1];
        if self.identity.exported.is_some() && self.in_one_file {
            // An export has one row for each contact, so this one is a copy.
            let is_same = is_equal && addresses(self.current) == addresses(self.card);
            return is_same.then_some(Evidence::SameName);
        }
        let has_same_name = is_equal || (!self.in_one_file && self.has_former_name(&old, &new));
        // Many lists use the same serial numbers, so a similar name is not enough.
        if self.identity.serial.is_some() {
            return (has_same_name && self.is_confirmed()).then_some(Evidence::SameName);
        }
        if has_same_name {
            // Two people can have one name. But a birthday or the addresses can also be corrected,
            // so both must differ.
            let is_namesake = self.differs("birthday") && self.has_only_other_addresses();
            return (!is_namesake).then_some(Evidence::SameName);
        }
        // The names differ from here on. Relatives have similar names ("Jr" and "Sr", "Mr" and
        // "Mrs"), so one sign of another person is enough to refuse the match.
        let has_word = |name: &[String], word: &str| name.iter().any(|other| other == word);
        let is_relative = GENERATIONS
            .iter()
            .any(|word| has_word(&old, word) != has_word(&new, word));
        let has_honorific = |word: &str| spellings.iter().any(|name| name.contains(word));
        let is_spouse = spellings[0].contains("mr") != spellings[1].contains("mr")
            && (has_honorific("mrs") || has_honorific("ms"));
        if is_relative || is_spouse || self.differs("birthday") || self.has_only_other_addresses() {
            return None;
        }
        let is_similar = if names_fit(&old, &new) {
            // One file does not spell a full name in two ways.
            !self.in_one_file || (!has_same_words && old.len().min(new.len()) == 1)
        } else {
            !self.in_one_file && self.is_renamed(&old, &new)
        };
        is_similar.then_some(Evidence::SimilarName)
    }

    /// Returns both names. In a copied row, only the parts may have been overwritten.
    fn names(&self) -> [String; 2] {
        match (&self.current.name_parts, &self.card.name_parts) {
            (Some(old), Some(new)) if self.current.name == self.card.name => {
                [old.composed(), new.composed()]
            }
            _ => [self.current.name.clone(), self.card.name.clone()],
        }
    }

    fn has_former_name(&self, old: &[String], new: &[String]) -> bool {
        // Another address book may have exported another person under an id such as `1`.
        let is_foreign = self.identity.exported.is_some()
            && parse_uuid(&self.identity.id).is_none()
            && addresses(self.current).is_disjoint(&addresses(self.card))
            && !self
                .former
                .contains(FieldId::scalar(NAME), &self.current.name)
            && !names_fit(old, new);
        let mut parts = name_parts(self.card).into_iter().enumerate();
        !is_foreign
            && self.former.contains(FieldId::scalar(NAME), &self.card.name)
            && parts.all(|(index, part)| {
                part.is_none_or(|part| self.former.contains(FieldId::name_part(index), part))
            })
    }

    /// Two lists can both begin with "1, Reception". So more than the name must agree.
    fn is_confirmed(&self) -> bool {
        let has_same_birthday =
            self.card.birthday.is_some() && self.card.birthday == self.current.birthday;
        let is_contradicted =
            self.in_one_file || self.has_only_other_addresses() || self.differs("organization");
        !self.differs("birthday")
            && (self.shared().next().is_some() || has_same_birthday || !is_contradicted)
    }

    /// A person may have a new name or a new number, but not both.
    fn is_renamed(&self, old: &[String], new: &[String]) -> bool {
        let has_new_address = self.shared().count() < reachable(self.card).count();
        if has_new_address && !addresses(self.current).is_subset(&addresses(self.card)) {
            return false;
        }
        let has_same_given = match [self.current, self.card].map(|draft| name_parts(draft)[1]) {
            [Some(one), Some(other)] if self.current.name_parts != self.card.name_parts => {
                fold(one) == fold(other)
            }
            // A longer name, or one with a comma, may begin with the family name.
            _ => old[0] == new[0] && old.len().min(new.len()) == 2 && !self.card.name.contains(','),
        };
        let is_own_mailbox = |(kind, element): (Kind, &ElementDraft)| {
            let address = fold(&element.content);
            let (mailbox, _) = address.split_once('@').unwrap_or_default();
            kind == Kind::Email
                && old
                    .iter()
                    .chain(new)
                    .any(|word| word.len() > 2 && mailbox.contains(word))
        };
        let has_label = |labels: &[&str]| {
            let mut shared = self
                .shared()
                .filter_map(|(_, element)| element.label.as_deref());
            shared.any(|label| words(&fold(label)).any(|word| labels.contains(&word)))
        };
        // Colleagues share a switchboard, and relatives share the number of their home.
        let is_personal = has_label(&MOBILE_LABELS)
            || self.shared().any(is_own_mailbox)
            || (self.identity.exported.is_some() && !has_new_address);
        let was_nameless = self
            .shared()
            .any(|(_, element)| element.content == self.current.name);
        was_nameless
            || (has_same_given && (is_personal || has_label(&["home"])))
            || (is_personal && is_typo(&old.concat(), &new.concat()))
    }

    /// Returns the phones and e-mail addresses of the card that the contact has or had.
    fn shared(&self) -> impl Iterator<Item = (Kind, &ElementDraft)> {
        let current = addresses(self.current);
        reachable(self.card).filter(move |(kind, element)| {
            current.contains(&address_key((*kind, element)))
                || self
                    .former
                    .contains(FieldId::content(*kind), &element.content)
        })
    }

    fn has_only_other_addresses(&self) -> bool {
        let has_any = |draft| reachable(draft).next().is_some();
        has_any(self.current) && has_any(self.card) && self.shared().next().is_none()
    }

    fn differs(&self, field: &str) -> bool {
        let both = self.current.scalar(field).zip(self.card.scalar(field));
        both.is_some_and(|(old, new)| {
            fold(old) != fold(new) && !self.former.contains(FieldId::scalar(field), new)
        })
    }
}

/// Returns the words of a name without accents and honorifics.
fn folded_words(name: &str) -> Vec<String> {
    let folded = fold(name);
    let words = words(&folded).filter(|word| !HONORIFICS.contains(word));
    let words: Vec<String> = words.map(str::to_owned).collect();
    if words.is_empty() {
        vec![name.to_owned()]
    } else {
        words
    }
}

/// Returns the words of a name with accents and honorifics: Hùng is not Hưng.
fn spelling(name: &str) -> BTreeSet<String> {
    words(&normal(name)).map(str::to_lowercase).collect()
}

/// Returns true if one letter was added, removed or replaced, or if two were swapped.
fn is_typo(old: &str, new: &str) -> bool {
    let start = old
        .chars()
        .zip(new.chars())
        .take_while(|(old, new)| old == new)
        .count();
    let [mut old, mut new] = [old, new].map(|name| name.chars().skip(start).collect::<Vec<_>>());
    while !old.is_empty() && old.last() == new.last() {
        old.pop();
        new.pop();
    }
    // In scripts without case, one character can be a whole given name.
    old.iter().chain(&new).all(|letter| letter.is_lowercase())
        && (old.len().max(new.len()) <= 1 || (old.len() == 2 && old.iter().eq(new.iter().rev())))
}

fn reachable(draft: &ContactDraft) -> impl Iterator<Item = (Kind, &ElementDraft)> {
    let phones = draft.phones.iter().map(|phone| (Kind::Phone, phone));
    phones.chain(draft.emails.iter().map(|email| (Kind::Email, email)))
}

fn address_key((kind, element): (Kind, &ElementDraft)) -> String {
    if kind == Kind::Phone {
        phone_key(&element.content)
    } else {
        fold(&element.content)
    }
}

fn addresses(draft: &ContactDraft) -> BTreeSet<String> {
    reachable(draft).map(address_key).collect()
}

/// Returns false only if the two have different names and different addresses. This weaker rule is
/// for address book programs, which edit one card at a time.
pub(crate) fn may_be_same_person(current: &ContactDraft, card: &ContactDraft) -> bool {
    let names = |draft: &ContactDraft| {
        let parts = draft.name_parts.iter().flat_map(NameParts::parts).flatten();
        let texts = [draft.name.as_str()].into_iter().chain(parts).map(fold);
        let words = texts.flat_map(|text| words(&text).map(str::to_owned).collect::<Vec<_>>());
        words.collect::<BTreeSet<String>>()
    };
    let agree = |[old, new]: [BTreeSet<String>; 2]| {
        old.is_empty() || new.is_empty() || !old.is_disjoint(&new)
    };
    agree([current, card].map(names)) || agree([current, card].map(addresses))
}
