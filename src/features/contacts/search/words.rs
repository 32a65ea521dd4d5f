//! Finds the contacts in which each word of a query begins some word, best match first.
//!
//! The index has a row for each word of each contact. For the query `ada lon`, the search scans the
//! rows of only one word, the *anchor*, and checks the other word in each contact that it finds.
//! The anchor is the word with the fewest rows.
//!
//! Nothing is sorted. Three nested loops give the order of the results:
//!
//! 1. The *readings* of the query: the lists of words that it can stand for, the likeliest first.
//! 2. Two *passes*. The first finds the contacts with all words in their names, such as Ada Long.
//!    The second finds the others, such as Ada King in London. One word needs only the second.
//! 3. The *tiers* of the anchor's rows: `ada` before `adam`, and names before other fields.
//!
//! A contact can appear at several rows, and counts only at the first. So a cursor is a position in
//! these loops, and the server keeps no state between pages.

use std::ops::ControlFlow;

use grapevine_contacts_model::{
    ContactQuery, ContactTerms, IndexList, IndexRow,
    index::{name_words, starts},
};
use grapevine_store::{Rows, StoreError, break_if};
use serde::{Deserialize, Serialize};

use super::walk::{
    Budget, CONTACT_WORK, FoundContact, VisitContact, after_prefix, load_contact, walk, walk_prefix,
};

/// How many rows of a word are counted to find the rarest word.
const MAX_COUNTED_ROWS: usize = 256;

/// The end of a page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchCursor {
    reading: u8,
    /// True in the first pass, which finds the contacts with all words in their names.
    in_names: bool,
    /// The index of the anchor among the words of the reading.
    anchor: u8,
    /// The index of the tier among those of the anchor.
    tier: u8,
    /// The last row that was read; empty at the beginning of the tier.
    after: Vec<u8>,
}

impl SearchCursor {
    /// Returns a key that sorts the passes in the order in which they run.
    const fn pass(&self) -> (u8, bool) {
        (self.reading, !self.in_names)
    }
}

/// The rows of the anchor that are equally good matches. They are one range of the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Tier {
    list: IndexList,
    /// True for the rows of the exact word, and false for those of longer words.
    exact: bool,
}

const IN_NAMES: [Tier; 2] = [
    Tier::exact(IndexList::NameWords),
    Tier::longer(IndexList::NameWords),
];
const EVERYWHERE: [Tier; 4] = [
    Tier::exact(IndexList::NameWords),
    Tier::exact(IndexList::OtherWords),
    Tier::longer(IndexList::NameWords),
    Tier::longer(IndexList::OtherWords),
];

impl Tier {
    const fn exact(list: IndexList) -> Self {
        Self { list, exact: true }
    }

    const fn longer(list: IndexList) -> Self {
        Self { list, exact: false }
    }

    fn bounds(self, word: &str) -> (Vec<u8>, Vec<u8>) {
        let exact = self.list.start(word, false);
        let after_exact = after_prefix(&exact);
        if self.exact {
            (exact, after_exact)
        } else {
            (after_exact, after_prefix(&self.list.start(word, true)))
        }
    }
}

/// Calls `visit` for each contact that `query` finds after `after`, best match first; with a
/// `group`, only for its contacts. Returns the cursor after which the next page begins, or `None`
/// if this was the last page.
pub fn search(
    rows: &dyn Rows,
    query: &ContactQuery,
    group: Option<&str>,
    mut after: Option<SearchCursor>,
    visit: &mut VisitContact<'_>,
) -> Result<Option<SearchCursor>, StoreError> {
    let mut budget = Budget::new();
    for (reading, words) in query.readings().iter().enumerate() {
        for in_names in [true, false] {
            let start = SearchCursor {
                reading: cursor_index(reading),
                in_names,
                anchor: 0,
                tier: 0,
                after: Vec::new(),
            };
            let is_done = after
                .as_ref()
                .is_some_and(|cursor| cursor.pass() > start.pass());
            if is_done || (in_names && words.len() < 2) {
                continue;
            }
            let tiers: &[Tier] = if in_names { &IN_NAMES } else { &EVERYWHERE };
            let cursor = match after.take() {
                // A later page keeps the anchor, because another one would change the order.
                Some(cursor)
                    if cursor.pass() == start.pass()
                        && usize::from(cursor.anchor) < words.len() =>
                {
                    cursor
                }
                Some(_) | None => SearchCursor {
                    anchor: cursor_index(rarest(rows, words, tiers, &mut budget)?),
                    ..start
                },
            };
            let pass = Pass {
                rows,
                query,
                group,
                words,
                anchor: &words[usize::from(cursor.anchor)],
                tiers,
            };
            if let Some(next) = pass.walk(cursor, &mut budget, visit)? {
                return Ok(Some(next));
            }
        }
    }
    Ok(None)
}

/// Returns the index of the word with the fewest rows; if all words have many rows, that of the
/// longest.
fn rarest(
    rows: &dyn Rows,
    words: &[String],
    tiers: &[Tier],
    budget: &mut Budget,
) -> Result<usize, StoreError> {
    if words.len() < 2 {
        return Ok(0);
    }
    let mut best = 0;
    let mut min_count = usize::MAX;
    for (index, word) in words.iter().enumerate() {
        let mut count = 0;
        // Each list has one exact tier. The count includes the longer words.
        for tier in tiers.iter().filter(|tier| tier.exact) {
            let from = tier.list.start(word, true);
            let counted = walk_prefix(rows, &from, &mut |_, _| {
                count += 1;
                Ok(break_if(count >= MAX_COUNTED_ROWS || count > min_count))
            })?;
            if counted.is_some() {
                break;
            }
        }
        budget.spend(count);
        if count < min_count || (count == min_count && word.len() > words[best].len()) {
            best = index;
            min_count = count;
        }
    }
    Ok(best)
}

fn cursor_index(number: usize) -> u8 {
    u8::try_from(number).expect("a query has few words and fewer readings")
}

/// One pass of a query.
struct Pass<'a> {
    rows: &'a dyn Rows,
    query: &'a ContactQuery,
    group: Option<&'a str>,
    words: &'a [String],
    anchor: &'a str,
    tiers: &'a [Tier],
}

impl Pass<'_> {
    /// Scans from `cursor` on. Returns the next cursor if the page is full or the budget is used.
    fn walk(
        &self,
        mut cursor: SearchCursor,
        budget: &mut Budget,
        visit: &mut VisitContact<'_>,
    ) -> Result<Option<SearchCursor>, StoreError> {
        let first = usize::from(cursor.tier);
        for (number, tier) in self.tiers.iter().enumerate().skip(first) {
            if number > first {
                cursor.after.clear();
            }
            cursor.tier = cursor_index(number);
            let (start, end) = tier.bounds(self.anchor);
            // A client can send any cursor, also one outside of this range.
            let resumes = cursor.after > start && cursor.after < end;
            let from = if resumes {
                [&cursor.after[..], &[0]].concat()
            } else {
                start
            };
            let full = walk(self.rows, &from, &end, &mut |key, row| {
                if !budget.spend(1) {
                    return Ok(ControlFlow::Break(()));
                }
                if self.may_match(&cursor, *tier, row) {
                    if !budget.spend(CONTACT_WORK) {
                        return Ok(ControlFlow::Break(()));
                    }
                    if let Some(contact) = load_contact(self.rows, row.id, budget)?
                        && self.matches(&cursor, &contact, row)
                        && visit(row.id, &contact.entity).is_break()
                    {
                        return Ok(ControlFlow::Break(()));
                    }
                }
                cursor.after.clear();
                cursor.after.extend_from_slice(key);
                Ok(ControlFlow::Continue(()))
            })?;
            if full.is_some() {
                return Ok(Some(cursor));
            }
        }
        Ok(None)
    }

    /// Decides from the row alone whether its contact may belong here. This saves reading contacts
    /// that have the anchor in their names, but not the other words.
    fn may_match(&self, cursor: &SearchCursor, tier: Tier, row: IndexRow<'_>) -> bool {
        let is_in_name =
            |word: &String| name_words(row.name).any(|found| found.starts_with(word.as_str()));
        let all_in_name = self.words.iter().all(is_in_name);
        if cursor.in_names {
            return all_in_name
                && first_of(name_words(row.name), self.anchor) == Some((!tier.exact, row.first));
        }
        // The pass before this one has shown such a contact.
        !(all_in_name && self.words.len() > 1)
    }

    /// Returns true if the query finds `contact`, and `row` is the one at which it counts.
    fn matches(&self, cursor: &SearchCursor, contact: &FoundContact, row: IndexRow<'_>) -> bool {
        let terms = &contact.terms;
        terms.name == row.name
            && self.query.finds(terms) == Some(usize::from(cursor.reading))
            && self.group.is_none_or(|group| terms.groups.contains(group))
            && if cursor.in_names {
                terms.name_words.contains(row.first)
            } else {
                first_row(terms, self.anchor) == Some((row.list, row.first))
            }
    }
}

/// Returns the first of the contact's rows for `anchor`, in the order of [`EVERYWHERE`].
fn first_row<'a>(terms: &'a ContactTerms, anchor: &'a str) -> Option<(IndexList, &'a str)> {
    let first = |list, words| {
        let (is_longer, word) = first_of(starts(words, anchor), anchor)?;
        Some((is_longer, list, word))
    };
    let in_name = first(IndexList::NameWords, &terms.name_words);
    let elsewhere = first(IndexList::OtherWords, &terms.other_words);
    let (_, list, word) = in_name.into_iter().chain(elsewhere).min()?;
    Some((list, word))
}

/// Returns the first of `words` that begins with `anchor`: the exact word if it is there, else the
/// least. The flag says whether the word is longer than `anchor`.
fn first_of<'a>(words: impl Iterator<Item = &'a str>, anchor: &str) -> Option<(bool, &'a str)> {
    words
        .filter(|word| word.starts_with(anchor))
        .map(|word| (word.len() > anchor.len(), word))
        .min()
}
