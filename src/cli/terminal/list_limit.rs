//! Prints lists on standard output.

use std::future::ready;

use clap::Args;
use grapevine_client::List;
use serde::{Serialize, de::DeserializeOwned};

use super::output::{Column, Output, counted, row, table_of_rows};

/// Maximum number of rows of a table without `--limit`.
const TABLE_ROWS: usize = 1_000;

/// The flag that limits the length of a list.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct ListLimit {
    /// Maximum number of items [default: all with --json, else 1000]
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
}

impl ListLimit {
    /// Prints a list: as JSON, one item at a time, or as a table. Says so if it leaves out items.
    pub(crate) async fn print<T: Serialize + DeserializeOwned>(
        self,
        output: &mut Output,
        list: List<T>,
        columns: &[Column<T>],
    ) -> anyhow::Result<()> {
        self.print_with(output, list, columns, |item| ready(Ok(item)))
            .await
    }

    /// Like [`Self::print`]. `to_row` adds to an item the details that only the table shows.
    pub(crate) async fn print_with<T, R, F>(
        self,
        output: &mut Output,
        mut list: List<T>,
        columns: &[Column<R>],
        to_row: impl Fn(T) -> F,
    ) -> anyhow::Result<()>
    where
        T: Serialize + DeserializeOwned,
        F: Future<Output = anyhow::Result<R>>,
    {
        if output.is_json() {
            let mut left = self.limit.unwrap_or(usize::MAX);
            while left > 0
                && let Some(item) = list.next().await?
            {
                output.json_line(&item)?;
                left -= 1;
            }
            return Ok(());
        }
        let limit = self.limit.unwrap_or(TABLE_ROWS);
        // Only the cells stay in memory, because an item can have a large value.
        let mut rows = Vec::new();
        while rows.len() < limit
            && let Some(item) = list.next().await?
        {
            rows.push(row(&to_row(item).await?, columns));
        }
        if rows.is_empty() {
            return Ok(());
        }
        output.line(&table_of_rows(rows, columns))?;
        if list.next().await?.is_some() {
            output.flush()?;
            let subject = counted(limit, "item is", "items are");
            eprintln!("grapevine: only the first {subject} shown; use --limit to see more");
        }
        Ok(())
    }
}
