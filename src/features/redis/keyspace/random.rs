//! Random choices of fields and members.

use std::collections::BTreeMap;

use rand::RngExt as _;

use grapevine_service::{ServiceError, check_reply_size};

/// The size that a chosen item counts beside its bytes.
const ITEM_BYTES: usize = 64;

/// Chooses `count` different items of `size`. With a negative `count`, it chooses so many, and they
/// can repeat. `sample` returns any number of different items in random order.
pub(super) fn choose<T: Clone>(
    (size, count): (u64, i64),
    sample: impl FnOnce(usize) -> Result<Vec<T>, ServiceError>,
    bytes_of: impl Fn(&T) -> usize,
) -> Result<Vec<T>, ServiceError> {
    let repeats = count < 0 && size > 0;
    let count = count
        .unsigned_abs()
        .min(if repeats { u64::MAX } else { size });
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let mut bytes = count.saturating_mul(ITEM_BYTES);
    check_reply_size(bytes)?;
    if !repeats {
        return sample(count);
    }
    // Only the different ones among the drawn ranks are read.
    let mut rng = rand::rng();
    let mut indexes = BTreeMap::new();
    let draw = |_| {
        let next = indexes.len();
        *indexes.entry(rng.random_range(0..size)).or_insert(next)
    };
    let draws: Vec<usize> = (0..count).map(draw).collect();
    let items = sample(indexes.len())?;
    let chosen = draws.into_iter().filter_map(|index| items.get(index));
    let chosen = chosen.map(|item| {
        bytes += bytes_of(item);
        check_reply_size(bytes).map(|()| item.clone())
    });
    chosen.collect()
}
