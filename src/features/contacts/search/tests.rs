//! Compares the address book with a simple model that reads every contact: lists, search and
//! duplicates give the same results, page by page, also while contacts are written between the
//! pages.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use grapevine_api::DuplicateReason;
use grapevine_contacts_model::{
    ContactDraft, ContactOrder, ContactQuery, ContactTerms, STORE_HOOKS, SortBy, SortLocale,
    WriteStamp, duplicate_sets, edits, read_contact,
};
use grapevine_crdt::raw::{Entity, ReplicaId};
use grapevine_model::{Collection, EntityId};
use grapevine_store::{MemoryRows, Rows, State, StoreError, WriteBatch, read_entity};
use proptest::prelude::*;
use serde_json::json;

use super::*;

const IDS: usize = 40;
/// Few words, and many of them begin alike.
const WORDS: [&str; 12] = [
    "An", "Ána", "Anna", "Annabel", "Bo", "Bob", "bobby", "Łuk", "20", "2079", "007", "Straße",
];

#[derive(Clone, Debug)]
struct Person {
    name: Vec<usize>,
    organization: Option<usize>,
    group: Option<usize>,
    phone: Option<u8>,
    email: Option<usize>,
}

#[derive(Default)]
struct Book {
    rows: MemoryRows,
    state: State,
    groups: u64,
}

fn id(number: usize) -> EntityId {
    EntityId::new(Collection::Contacts, format!("c{number:02}")).expect("the id is valid")
}

impl Book {
    /// Writes a contact, or deletes it.
    fn write(&mut self, number: usize, person: Option<&Person>) {
        let json = person.map(|person| {
            let words: Vec<&str> = person.name.iter().map(|word| WORDS[*word]).collect();
            json!({
                "name": words.join(" "),
                "name_parts": person.email.map(|word| json!({"family": WORDS[word], "given": words.first()})),
                "organization": person.organization.map(|word| WORDS[word]),
                "groups": person.group.map(|word| WORDS[word]).into_iter().collect::<Vec<_>>(),
                "phones": person.phone.map(|end| json!({"number": format!("+44 20 79460{end:03}")}))
                    .into_iter().collect::<Vec<_>>(),
                "emails": person.email.map(|word| json!({"address": format!("{}@x.org", WORDS[word])}))
                    .into_iter().collect::<Vec<_>>(),
            })
        });
        let draft =
            json.map(|json| ContactDraft::from_json(None, &json).expect("the contact is valid"));
        let mut write_batch = WriteBatch::new(&self.rows, self.state.clone(), STORE_HOOKS);
        let replica = ReplicaId::from_bytes([1; 16]);
        let written = write_batch.write(&id(number), replica, 1, |edit| {
            let stamp = WriteStamp {
                dot: edit.dot,
                time: edit.time,
                collected: None,
                region: None,
            };
            Ok::<_, StoreError>(match &draft {
                Some(draft) => edits::put(edit.entity, draft, stamp).0,
                None => edits::delete(edit.entity, stamp),
            })
        });
        written
            .expect("memory can be written to")
            .expect("the write is accepted");
        self.groups += 1;
        let (_, changes) = write_batch.finish(self.groups);
        self.rows.apply(changes.rows);
        self.state = changes.state;
    }

    fn write_all(&mut self, steps: &[(usize, Option<Person>)]) {
        for (number, person) in steps {
            self.write(*number, person.as_ref());
        }
    }

    fn sort_key(&self, order: ContactOrder, id: &str) -> Vec<u8> {
        let key = EntityId::new(Collection::Contacts, id).expect("the id is valid");
        let entity = read_entity(&self.rows, &key).expect("the rows are readable");
        order.sort_key(id, &entity.expect("the contact was just listed"))
    }

    fn all(&self) -> BTreeMap<String, ContactTerms> {
        (0..IDS)
            .filter_map(|number| {
                let entity =
                    read_entity(&self.rows, &id(number)).expect("the rows are readable")?;
                Some((
                    id(number).key().to_owned(),
                    ContactTerms::from_entity(&entity)?,
                ))
            })
            .collect()
    }
}

/// Collects the ids of at most `limit` contacts.
fn page(limit: usize, ids: &mut Vec<String>) -> impl FnMut(&str, &Entity) -> ControlFlow<()> {
    let mut count = 0;
    move |id, _| {
        if count == limit {
            return ControlFlow::Break(());
        }
        count += 1;
        ids.push(id.to_owned());
        ControlFlow::Continue(())
    }
}

/// Lists all pages; `between` is called before each page but the first.
fn listed(
    book: &mut Book,
    order: ContactOrder,
    group: Option<&str>,
    limit: usize,
    mut between: impl FnMut(&mut Book),
) -> Vec<String> {
    let mut ids = Vec::new();
    let mut after = None;
    loop {
        let next = list_contacts(
            &book.rows,
            order,
            group,
            after.as_deref(),
            &mut page(limit, &mut ids),
        );
        after = next.expect("the rows are readable");
        if after.is_none() {
            return ids;
        }
        between(book);
    }
}

fn found(
    book: &mut Book,
    query: &ContactQuery,
    group: Option<&str>,
    limit: usize,
    mut between: impl FnMut(&mut Book),
) -> Vec<String> {
    let mut ids = Vec::new();
    let mut after = None;
    loop {
        let next = search(&book.rows, query, group, after, &mut page(limit, &mut ids));
        after = next.expect("the rows are readable");
        if after.is_none() {
            return ids;
        }
        between(book);
    }
}

/// The rank of a contact in the results of a query of one word.
fn rank(terms: &ContactTerms, word: &str) -> Option<(bool, bool, String, String)> {
    let of = |words: &BTreeSet<String>, other: bool| {
        let words = words.iter().filter(|found| found.starts_with(word));
        let ranks = words.map(|found| (found != word, other, found.clone(), terms.name.clone()));
        ranks.min()
    };
    let ranks = [of(&terms.name_words, false), of(&terms.other_words, true)];
    ranks.into_iter().flatten().min()
}

fn people() -> impl Strategy<Value = Vec<(usize, Option<Person>)>> {
    let word = || 0..WORDS.len();
    let some = || proptest::option::of(word());
    let person = (
        proptest::collection::vec(word(), 1..4),
        some(),
        some(),
        proptest::option::of(0..12_u8),
        some(),
    )
        .prop_map(|(name, organization, group, phone, email)| Person {
            name,
            organization,
            group,
            phone,
            email,
        });
    let step = (0..IDS, proptest::option::weighted(0.85, person));
    proptest::collection::vec(step, 1..90)
}

fn query() -> impl Strategy<Value = String> {
    let beginning = prop_oneof![
        (0..WORDS.len(), 1..9_usize)
            .prop_map(|(word, max_chars)| WORDS[word].chars().take(max_chars).collect::<String>()),
        Just("+44".to_owned()),
        Just("020".to_owned()),
        Just("x".to_owned()),
    ];
    proptest::collection::vec(beginning, 1..4).prop_map(|words| words.join(" "))
}

fn check_search(steps: &[(usize, Option<Person>)], text: &str, limit: usize, group: Option<usize>) {
    let mut book = Book::default();
    book.write_all(steps);
    let query = ContactQuery::read(text).expect("the query is valid");
    let group = group.map(|group| WORDS[group]);
    let all = book.all();
    let in_group = |terms: &ContactTerms| group.is_none_or(|group| terms.groups.contains(group));
    let expected: BTreeSet<&String> = all
        .iter()
        .filter(|(_, terms)| in_group(terms) && query.finds(terms).is_some())
        .map(|(id, _)| id)
        .collect();
    let found = found(&mut book, &query, group, limit, |_| ());
    assert_eq!(found.len(), expected.len(), "{found:?} {expected:?}");
    assert_eq!(found.iter().collect::<BTreeSet<_>>(), expected);
    if let [words] = query.readings()
        && let [word] = words.as_slice()
    {
        let mut ranked = found.clone();
        ranked.sort_by_key(|id| (rank(&all[id], word), id.clone()));
        assert_eq!(found, ranked);
    } else {
        let reading = |id: &String| query.finds(&all[id]);
        let in_name = |id: &String| {
            let words = &query.readings()[reading(id).expect("search found the contact")];
            let names = &all[id].name_words;
            words
                .iter()
                .all(|word| names.iter().any(|name| name.starts_with(word.as_str())))
        };
        // A reading of one word has only one pass.
        let pass = |id: &String| {
            let reading = reading(id).expect("search found the contact");
            (reading, query.readings()[reading].len() > 1 && !in_name(id))
        };
        let passes: Vec<_> = found.iter().map(pass).collect();
        assert!(passes.is_sorted(), "{passes:?}");
    }
}

#[test]
fn search_orders_the_contacts_of_a_query_with_two_numbers() {
    let person = |name, email| {
        Some(Person {
            name: vec![name],
            organization: None,
            group: None,
            phone: None,
            email,
        })
    };
    check_search(
        &[(0, person(0, Some(8))), (1, person(9, None))],
        "20 020",
        1,
        None,
    );
}

proptest! {
    #![proptest_config(ProptestConfig {
        max_shrink_iters: 500,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_list_has_all_contacts_in_order(
        steps in people(), limit in 1..9_usize, group in 0..WORDS.len(),
        by in prop::sample::select(vec![SortBy::Name, SortBy::Family, SortBy::Given]),
        locale in prop::sample::select(vec!["en", "sv", "vi", "pl"]),
    ) {
        let mut book = Book::default();
        book.write_all(&steps);
        for group in [None, Some(WORDS[group])] {
            let order = ContactOrder { by, locale: SortLocale::from_name(locale).expect("the locale is supported") };
            let mut expected: Vec<(Vec<u8>, String)> = book.all().into_iter()
                .filter(|(_, terms)| group.is_none_or(|group| terms.groups.contains(group)))
                .map(|(id, _)| (book.sort_key(order, &id), id))
                .collect();
            expected.sort();
            let expected: Vec<String> = expected.into_iter().map(|(_, id)| id).collect();
            prop_assert_eq!(listed(&mut book, order, group, limit, |_| ()), expected);
        }
    }

    #[test]
    fn search_finds_the_same_contacts_as_reading_all_of_them(
        steps in people(), text in query(), limit in 1..9_usize, group in proptest::option::of(0..WORDS.len())
    ) {
        check_search(&steps, &text, limit, group);
    }

    #[test]
    #[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
    fn writes_between_pages_do_not_move_other_contacts(
        steps in people(), meanwhile in people(), text in query(), limit in 1..4_usize
    ) {
        let mut book = Book::default();
        book.write_all(&steps);
        let query = ContactQuery::read(&text).expect("the query is valid");
        let touched: BTreeSet<String> = meanwhile.iter().map(|(number, _)| id(*number).key().to_owned()).collect();
        let retained: BTreeMap<String, ContactTerms> = book.all().into_iter()
            .filter(|(id, _)| !touched.contains(id))
            .collect();
        let untouched = |ids: Vec<String>| {
            let ids: Vec<String> = ids.into_iter().filter(|id| retained.contains_key(id)).collect();
            let set: BTreeSet<String> = ids.iter().cloned().collect();
            assert_eq!(set.len(), ids.len(), "no contact comes twice");
            set
        };
        let mut pending = meanwhile.iter();
        let all = listed(&mut book, ContactOrder::default(), None, limit, |book| {
            if let Some((number, person)) = pending.next() {
                book.write(*number, person.as_ref());
            }
        });
        prop_assert_eq!(untouched(all), retained.keys().cloned().collect::<BTreeSet<_>>());
        let found = found(&mut book, &query, None, limit, |book| {
            if let Some((number, person)) = pending.next() {
                book.write(*number, person.as_ref());
            }
        });
        let expected: BTreeSet<String> = retained.iter()
            .filter(|(_, terms)| query.finds(terms).is_some())
            .map(|(id, _)| id.clone())
            .collect();
        prop_assert_eq!(untouched(found), expected);
    }

    #[test]
    fn duplicates_are_the_same_as_when_all_contacts_are_read(steps in people(), limit in 1..4_usize) {
        let mut book = Book::default();
        book.write_all(&steps);
        let mut expected: BTreeMap<(DuplicateReason, String), BTreeSet<String>> = BTreeMap::new();
        for (id, terms) in book.all() {
            let phones = terms.phones.into_iter().map(|value| (DuplicateReason::Phone, value));
            let emails = terms.emails.into_iter().map(|value| (DuplicateReason::Email, value));
            for key in phones.chain(emails).chain([(DuplicateReason::Name, terms.name)]) {
                expected.entry(key).or_default().insert(id.clone());
            }
        }
        let read = |key: &String| {
            let id = EntityId::new(Collection::Contacts, key).expect("the id is valid");
            read_contact(key, &read_entity(&book.rows, &id).expect("the rows are readable")?)
        };
        let expected = expected.into_iter().flat_map(|(key, ids)| {
            let contacts: Vec<_> = ids.iter().filter_map(read).collect();
            let sets = duplicate_sets(&contacts, key.0, &key.1).into_iter();
            let ids = sets.map(|set| set.iter().map(|contact| contact.id.clone()).collect());
            ids.map(|ids: BTreeSet<String>| (key.clone(), ids)).collect::<Vec<_>>()
        });
        let mut found = Vec::new();
        let mut after = None;
        loop {
            let mut count = 0;
            let next = list_duplicates(&book.rows, after, &mut |set| {
                if count == limit {
                    return ControlFlow::Break(());
                }
                count += 1;
                let ids = set.contacts.into_iter().map(|named| named.id).collect();
                found.push(((set.reason, set.value), ids));
                ControlFlow::Continue(())
            });
            after = next.expect("the rows are readable");
            if after.is_none() {
                break;
            }
        }
        prop_assert_eq!(found, expected.collect::<Vec<_>>());
    }
}

/// A thousand people share a common name, and only one of them has the rare word.
#[test]
fn search_reads_only_the_contacts_that_have_the_rarest_word() {
    let mut book = Book::default();
    let person = |name: Vec<usize>, organization| Person {
        name,
        organization,
        group: None,
        phone: None,
        email: None,
    };
    for number in 0..1_000 {
        book.write(number, Some(&person(vec![2], None)));
    }
    book.write(500, Some(&person(vec![2], Some(7))));
    let counting = CountingRows::new(&book.rows);
    let query = ContactQuery::read("anna luk").expect("the query is valid");
    let mut ids = Vec::new();
    let next = search(&counting, &query, None, None, &mut page(10, &mut ids))
        .expect("the rows are readable");
    assert_eq!((ids, next), (vec!["c500".to_owned()], None));
    assert_eq!(counting.gets.get(), 1, "number of contacts that were read");
}

/// The work of a page is limited even if it finds nothing, and the next page continues.
#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn a_page_that_finds_nothing_still_has_a_limit() {
    let mut book = Book::default();
    for number in 0..6_000 {
        let (name, organization) = if number % 2 == 0 {
            (2, Some(5))
        } else {
            (6, Some(3))
        };
        let person = Person {
            name: vec![name],
            organization,
            group: None,
            phone: None,
            email: None,
        };
        book.write(number, Some(&person));
    }
    book.write(
        5_999,
        Some(&Person {
            name: vec![2],
            organization: Some(7),
            group: Some(11),
            phone: None,
            email: None,
        }),
    );
    let query = ContactQuery::read("ann strasse").expect("the query is valid");
    let counting = CountingRows::new(&book.rows);
    // No word is rare, so the later queries ask for a group that has only one contact.
    let mut ids = Vec::new();
    let mut after = None;
    let mut pages = 0;
    loop {
        let query = if pages == 0 {
            &query
        } else {
            &ContactQuery::read("ann").expect("the query is valid")
        };
        let group = (pages > 0).then_some(WORDS[11]);
        let before = counting.gets.get();
        after = search(&counting, query, group, after, &mut page(10, &mut ids))
            .expect("the rows are readable");
        assert!(counting.gets.get() - before <= MAX_WORK_PER_PAGE / 10);
        pages += 1;
        if pages > 1 && after.is_none() {
            break;
        }
    }
    assert_eq!(ids, ["c5999", "c5999"]);
    assert!(pages > 2, "{pages}");
}

/// Names sort before family names here, and a page by family name does not read them.
#[test]
fn a_sorted_page_reads_no_rows_of_other_orders() {
    let mut book = Book::default();
    for number in 0..1_000 {
        let person = Person {
            name: vec![0],
            organization: None,
            group: None,
            phone: None,
            email: Some(11),
        };
        book.write(number, Some(&person));
    }
    for by in [SortBy::Name, SortBy::Family, SortBy::Given] {
        let order = ContactOrder {
            by,
            ..ContactOrder::default()
        };
        let counting = CountingRows::new(&book.rows);
        let mut ids = Vec::new();
        list_contacts(&counting, order, None, None, &mut page(10, &mut ids))
            .expect("the rows are readable");
        assert_eq!(ids.len(), 10);
        let scanned = counting.scanned.get();
        assert!(scanned <= 100, "{by:?}: {scanned} rows");
    }
}

/// Counts what is read.
struct CountingRows<'a> {
    rows: &'a MemoryRows,
    gets: Cell<usize>,
    scanned: Cell<usize>,
}

impl<'a> CountingRows<'a> {
    fn new(rows: &'a MemoryRows) -> Self {
        let gets = Cell::new(0);
        let scanned = Cell::new(0);
        Self {
            rows,
            gets,
            scanned,
        }
    }
}

impl Rows for CountingRows<'_> {
    fn get(
        &self,
        table: grapevine_store::Table,
        key: &[u8],
    ) -> Result<Option<bytes::Bytes>, StoreError> {
        self.gets.set(self.gets.get() + 1);
        self.rows.get(table, key)
    }

    fn scan(
        &self,
        range: grapevine_store::RowRange<'_>,
        visit: &mut grapevine_store::Visit<'_>,
    ) -> Result<(), StoreError> {
        self.rows.scan(range, &mut |key, value| {
            self.scanned.set(self.scanned.get() + 1);
            visit(key, value)
        })
    }
}
