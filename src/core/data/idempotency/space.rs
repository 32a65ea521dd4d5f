//! Decides which idempotency keys make room at a limit: the oldest ones.
//!
//! A pool simply loses its oldest keys. The allowance of a prefix loses only its *old* keys, which
//! have lasted for [`RETRY_LIFETIME_MS`]. If it has none, a request is refused.
//!
//! No record is evicted for that of another user in its first hour. If all users together exceed
//! their pool, the prefixes with the most old keys lose some. A limited access token is often a
//! busy backend, so it forgets its own oldest keys, as one without a limit does.

use std::{collections::BTreeMap, mem, ops::ControlFlow, sync::Mutex};

use grapevine_model::{PrefixRow, RETRY_LIFETIME_MS, RecordPool, RequestRow};
use grapevine_store::{Rows, StoreError, Table};
use grapevine_util::mutex::lock;

/// The bytes of records that must be freed.
#[derive(Debug, Default)]
pub struct ExcessBytes {
    /// In each pool.
    pub pools: BTreeMap<RecordPool, u64>,
    /// Under each prefix, by its old keys.
    pub prefixes: BTreeMap<String, u64>,
}

/// The prefixes whose old keys the next plan must delete, each with the bytes to free.
#[derive(Debug, Default)]
pub struct FullPrefixes(Mutex<BTreeMap<String, u64>>);

impl FullPrefixes {
    /// Asks to free at least `bytes` under `prefix`.
    pub fn insert(&self, prefix: &str, bytes: u64) {
        let mut prefixes = lock(&self.0);
        let excess = prefixes.entry(prefix.to_owned()).or_default();
        *excess = bytes.max(*excess);
    }

    /// Removes and returns all prefixes.
    pub fn take(&self) -> BTreeMap<String, u64> {
        mem::take(&mut lock(&self.0))
    }
}

/// Returns the highest limit under which `sizes` add up to at most `total`. So only the largest
/// ones lose something.
#[must_use]
pub fn fair_limit(sizes: impl Iterator<Item = u64>, mut total: u64) -> u64 {
    let mut sizes: Vec<u64> = sizes.collect();
    sizes.sort_unstable();
    for (index, size) in sizes.iter().enumerate() {
        let share = total / (sizes.len() - index) as u64;
        if *size > share {
            return share;
        }
        total -= size;
    }
    u64::MAX
}

/// Visits the old keys under `prefix` until `visit` breaks. Those of one allowance come oldest
/// first.
pub fn scan_old_keys(
    rows: &dyn Rows,
    prefix: &str,
    now_ms: u64,
    mut visit: impl FnMut(PrefixRow<'_>) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let bound = |prefix: &str, end: &[u8]| [&[PrefixRow::TAG], prefix.as_bytes(), end].concat();
    // No UTF-8 text has this byte.
    let to = bound(prefix, &[u8::MAX]);
    let mut next = Some(bound(prefix, &[]));
    while let Some(from) = next.take() {
        rows.scan(Table::Search.range(&from, &to), &mut |row, _| {
            match PrefixRow::read(row) {
                Some(row) if is_old(row.requested_ms, now_ms) => visit(row),
                Some(row) => {
                    // The other keys of this allowance are newer, but a longer prefix may follow.
                    next = Some(bound(row.prefix, &[1]));
                    ControlFlow::Break(())
                }
                None => ControlFlow::Continue(()),
            }
        })?;
    }
    Ok(())
}

/// Returns true if the old keys under `prefix` have at least `bytes`. Damaged rows count as none.
pub(crate) fn has_old_keys(rows: &dyn Rows, prefix: &str, now_ms: u64, bytes: u64) -> bool {
    let mut found = 0;
    let scanned = scan_old_keys(rows, prefix, now_ms, |row| {
        found += row.usage.record_bytes.unsigned_abs();
        grapevine_store::break_if(found >= bytes)
    });
    scanned.is_ok() && found >= bytes
}

pub(super) const fn is_old(requested_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(requested_ms) >= RETRY_LIFETIME_MS
}

/// Visits the short-lived or the long-lived requests of `pool`, oldest first, until `visit` breaks.
pub(super) fn scan_part(
    rows: &dyn Rows,
    (pool, is_long_lived): (RecordPool, bool),
    mut visit: impl FnMut(RequestRow<'_>) -> ControlFlow<()>,
) -> Result<(), StoreError> {
    let [from, to] = RequestRow::bounds(pool, is_long_lived);
    rows.scan(Table::Search.range(&from, &to), &mut |row, _| {
        RequestRow::read(row).map_or(ControlFlow::Continue(()), &mut visit)
    })
}

/// Divides `excess_bytes` between the short-lived and the long-lived requests of `pool`, so that
/// the oldest of all are deleted.
pub(super) fn divide_excess(
    rows: &dyn Rows,
    pool: RecordPool,
    excess_bytes: u64,
    now_ms: u64,
) -> Result<[u64; 2], StoreError> {
    let mut oldest = Vec::new();
    for is_long_lived in [true, false] {
        let mut bytes = 0;
        scan_part(rows, (pool, is_long_lived), |row| {
            grapevine_store::break_if(bytes >= excess_bytes)?;
            bytes += row.bytes;
            // An expired request goes before all others.
            let order = (row.expires_ms > now_ms, row.requested_ms);
            oldest.push((order, is_long_lived, row.bytes));
            ControlFlow::Continue(())
        })?;
        if oldest.is_empty() {
            return Ok([excess_bytes, 0]);
        }
    }
    oldest.sort_unstable();
    let mut parts = [0, 0];
    for (_, is_long_lived, bytes) in oldest {
        if parts[0] + parts[1] < excess_bytes {
            parts[usize::from(is_long_lived)] += bytes;
        }
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fair_limit_takes_only_from_the_largest() {
        let limit = |total| fair_limit([90, 10, 50].into_iter(), total);
        assert_eq!([150, 140, 70, 15].map(limit), [u64::MAX, 80, 30, 5]);
    }
}
