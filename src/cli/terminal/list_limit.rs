//! Prints lists on standard output.

use clap::Args;
use grapevine_client::List;
use serde::{Serialize, de::DeserializeOwned};

use super::output::{Output, counted, rendered, table};

/// Maximum number of rows of a table without `--limit`.
const TABLE_ROWS: usize = 1_000;

/// The flag that limits the length of a list.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct ListLimit {
    /// Maximum number of items [default: all with --json, else 1000]
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
}

/// Prints a list: as JSON, one item at a time, or as a table of `row`s. Says so if it leaves out
/// items.
pub(crate) async fn print<T, const COLUMNS: usize>(
    output: &mut Output,
    mut list: List<T>,
    limit: &ListLimit,
    header: [&str; COLUMNS],
    row: impl Fn(&T) -> [String; COLUMNS],
) -> anyhow::Result<()>
where
    T: Serialize + DeserializeOwned,
{
    if output.is_json() {
        let mut left = limit.limit.unwrap_or(usize::MAX);
        while left > 0
            && let Some(item) = list.next().await?
        {
            output.json_line(&item)?;
            left -= 1;
        }
        return Ok(());
    }
    let limit = limit.limit.unwrap_or(TABLE_ROWS);
    let mut table = table(header);
    while table.row_count() < limit
        && let Some(item) = list.next().await?
    {
        table.add_row(row(&item));
    }
    if table.is_empty() {
        return Ok(());
    }
    output.line(&rendered(&table))?;
    if list.next().await?.is_some() {
        output.flush()?;
        let subject = counted(limit, "item is", "items are");
        eprintln!("grapevine: only the first {subject} shown; use --limit to see more");
    }
    Ok(())
}
