//! A listing has the keys of a plain sorted map, and passes over deletions without visiting each.

use std::ops::ControlFlow;

use grapevine_model::{Collection, PartitionSet};

use super::*;
use crate::{Listed, Listing, reading::listing::list_in, rows::Order};

/// Returns the keys that a listing visits, each with its visibility.
fn visited(node: &Node, order: Order, listing: &Listing<'_>) -> Vec<(String, bool)> {
    let mut keys = Vec::new();
    let visit = &mut |id: EntityId, entity: Entity| {
        keys.push((id.key().to_owned(), entity.is_visible()));
        ControlFlow::Continue(())
    };
    list_in(&node.rows, PartitionSet::ALL, order, listing, visit).expect("the rows can be read");
    keys
}

#[test]
fn a_list_of_visible_entities_has_all_of_them_and_few_of_the_deleted_ones() {
    let mut node = Node::default();
    let mut model = BTreeMap::new();
    for number in 0..600_usize {
        // The hash tags put the keys into three partitions.
        let key = format!("{}{number:03}{{{}}}", number / 500, number % 3);
        let is_visible = number % 41 == 0 || (200..230).contains(&number);
        node.write(0, &kv(&key), false);
        if !is_visible {
            node.write(0, &kv(&key), true);
        }
        model.insert(key, is_visible);
    }
    for order in [Order::Ascending, Order::Descending] {
        for prefix in ["", "0", "02", "1", "2"] {
            for after in [None, Some("/"), Some("0205{1}"), Some("03"), Some("9")] {
                let mut expected = Vec::from_iter(model.clone());
                expected.retain(|(key, _)| {
                    key.starts_with(prefix)
                        && after.is_none_or(|after| order.compare(key.as_str(), after).is_gt())
                });
                expected.sort_by(|one, other| order.compare(one, other));
                let listing = Listing::new(Collection::Kv, prefix, after);
                assert_eq!(visited(&node, order, &listing), expected);

                let mut found = visited(&node, order, &listing.only(Listed::Visible));
                assert!(found.is_sorted_by(|one, other| order.compare(one, other).is_lt()));
                let deleted = found.extract_if(.., |(_, is_visible)| !*is_visible).count();
                assert!(deleted <= 15, "{deleted} deleted keys were visited");
                expected.retain(|(_, is_visible)| *is_visible);
                assert_eq!(found, expected, "{order:?} {prefix:?} {after:?}");
            }
        }
    }
}
