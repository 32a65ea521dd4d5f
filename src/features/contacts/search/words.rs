//! Search: finds the contacts in which every word of the query is the beginning of some word. It
//! reads only contacts that have the rarest word.
//!
//! A query is answered in *legs*. Each reading of the query has two. The first leg finds the
//! contacts that have all words in their names. It is left out if the reading has only one word.
//! The second leg finds all others.
//!
//! In each leg, one word is the *driver*: the one with the fewest index rows. The leg walks the
//! driver's rows: exact matches before longer words, and names before other fields. A contact may
//! have several of these rows. It is shown only at the first one. So a cursor is a leg, its driver
//! and a row, and the server keeps no state between pages.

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
    /// Whether this is the leg of contacts that have all words in their names.
    in_names: bool,
    /// The index of the driver among the words of the reading.
    driver: u8,
    /// The index of the stretch among those of the driver.
    stretch: u8,
    /// The last row that was read; empty at the beginning of the stretch.
    after: Vec<u8>,
}

/// A range of the driver's rows that is walked at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stretch {
    list: IndexList,
    /// Whether the rows are those of the exact word, or those of longer words.
    exact: bool,
}

const IN_NAMES: [Stretch; 2] = [
    Stretch::exact(IndexList::NameWords),
    Stretch::longer(IndexList::NameWords),
];
const EVERYWHERE: [Stretch; 4] = [
    Stretch::exact(IndexList::NameWords),
    Stretch::exact(IndexList::OtherWords),
    Stretch::longer(IndexList::NameWords),
    Stretch::longer(IndexList::OtherWords),
];

impl Stretch {
    const fn exact(list: IndexList) -> Self {
        Self { list, exact: true }
    }

    const fn longer(list: IndexList) -> Self {
        Self { list, exact: false }
    }

    fn bounds(self, word: &str) -> (Vec<u8>, Vec<u8>) {
        let exact = self.list.start(word, false);
        let behind_exact = after_prefix(&exact);
        if self.exact {
            (exact, behind_exact)
        } else {
            (behind_exact, after_prefix(&self.list.start(word, true)))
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
    after: Option<SearchCursor>,
    visit: &mut VisitContact<'_>,
) -> Result<Option<SearchCursor>, StoreError> {
    let mut budget = Budget::new();
    let mut resumed = after;
    for (reading, words) in query.readings().iter().enumerate() {
        for in_names in [true, false] {
            let leg = (small(reading), !in_names);
            if (in_names && words.len() < 2)
                || resumed
                    .as_ref()
                    .is_some_and(|cursor| leg < (cursor.reading, !cursor.in_names))
            {
                continue;
            }
            let stretches: &[Stretch] = if in_names { &IN_NAMES } else { &EVERYWHERE };
            let cursor = resumed.take().filter(|cursor| {
                leg == (cursor.reading, !cursor.in_names)
                    && usize::from(cursor.driver) < words.len()
            });
            let cursor = match cursor {
                Some(cursor) => cursor,
                None => SearchCursor {
                    reading: small(reading),
                    in_names,
                    driver: small(rarest(rows, words, stretches, &mut budget)?),
                    stretch: 0,
                    after: Vec::new(),
                },
            };
            let leg = Leg {
                rows,
                query,
                group,
                words,
                driver: &words[usize::from(cursor.driver)],
                stretches,
            };
            if let Some(next) = leg.walk(cursor, &mut budget, visit)? {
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
    stretches: &[Stretch],
    budget: &mut Budget,
) -> Result<usize, StoreError> {
    if words.len() < 2 {
        return Ok(0);
    }
    let mut best = (usize::MAX, usize::MAX, 0);
    for (index, word) in words.iter().enumerate() {
        let mut count = 0;
        // Each list has one exact stretch. The count includes the longer words.
        for stretch in stretches.iter().filter(|stretch| stretch.exact) {
            let from = stretch.list.start(word, true);
            let counted = walk_prefix(rows, &from, &mut |_, _| {
                count += 1;
                Ok(break_if(count >= MAX_COUNTED_ROWS || count > best.0))
            })?;
            if counted.is_some() {
                break;
            }
        }
        budget.spend(count);
        best = best.min((count, usize::MAX - word.len(), index));
    }
    Ok(best.2)
}

fn small(number: usize) -> u8 {
    u8::try_from(number).expect("a query has few words and fewer readings")
}

/// One leg of a query.
struct Leg<'a> {
    rows: &'a dyn Rows,
    query: &'a ContactQuery,
    group: Option<&'a str>,
    words: &'a [String],
    driver: &'a str,
    stretches: &'a [Stretch],
}

impl Leg<'_> {
    fn walk(
        &self,
        mut cursor: SearchCursor,
        budget: &mut Budget,
        visit: &mut VisitContact<'_>,
    ) -> Result<Option<SearchCursor>, StoreError> {
        let first = usize::from(cursor.stretch);
        for (number, stretch) in self.stretches.iter().enumerate().skip(first) {
            if number > first {
                cursor.after.clear();
            }
            cursor.stretch = small(number);
            let (start, end) = stretch.bounds(self.driver);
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
                if self.may_show(&cursor, *stretch, row) {
                    if !budget.spend(CONTACT_WORK) {
                        return Ok(ControlFlow::Break(()));
                    }
                    if let Some(contact) = load_contact(self.rows, row.id, budget)?
                        && self.shows(&cursor, &contact, row)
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
    /// that have the driver in their names, but not the other words.
    fn may_show(&self, cursor: &SearchCursor, stretch: Stretch, row: IndexRow<'_>) -> bool {
        let has =
            |word: &String| name_words(row.name).any(|found| found.starts_with(word.as_str()));
        let all = self.words.iter().all(has);
        if cursor.in_names {
            return all
                && first_of(name_words(row.name), self.driver)
                    == Some((!stretch.exact, row.first));
        }
        // The leg before this one has shown such a contact.
        !(all && self.words.len() > 1)
    }

    fn shows(&self, cursor: &SearchCursor, contact: &FoundContact, row: IndexRow<'_>) -> bool {
        let terms = &contact.terms;
        terms.name == row.name
            && self.query.finds(terms) == Some(usize::from(cursor.reading))
            && self.group.is_none_or(|group| terms.groups.contains(group))
            && if cursor.in_names {
                terms.name_words.contains(row.first)
            } else {
                first_row(terms, self.driver) == Some((row.list, row.first))
            }
    }
}

/// Returns the first of the contact's rows for `driver`, in the order of [`EVERYWHERE`].
fn first_row<'a>(terms: &'a ContactTerms, driver: &'a str) -> Option<(IndexList, &'a str)> {
    let first = |list, words| {
        let (is_longer, word) = first_of(starts(words, driver), driver)?;
        Some((is_longer, list, word))
    };
    let in_name = first(IndexList::NameWords, &terms.name_words);
    let elsewhere = first(IndexList::OtherWords, &terms.other_words);
    let (_, list, word) = in_name.into_iter().chain(elsewhere).min()?;
    Some((list, word))
}

/// Returns the first of `words` that begins with `driver`: the exact word if it is there, else the
/// least. The flag says whether the word is longer than `driver`.
fn first_of<'a>(words: impl Iterator<Item = &'a str>, driver: &str) -> Option<(bool, &'a str)> {
    words
        .filter(|word| word.starts_with(driver))
        .map(|word| (word.len() > driver.len(), word))
        .min()
}
