//! `grapevine batch`: sends many writes from a file.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;
use grapevine_client::MAX_BATCH;
use grapevine_model::check_exact_json;
use serde_json::Value;

use crate::{
    nodes::NodeArgs,
    terminal::{counted, input, printable, progress},
};

/// Send many writes from a file, up to 1,000 in one durable commit
///
/// The file holds JSON: one write after another, a list of writes, or {"writes": [...]}.
/// docs/interfaces/http.md describes a write. Each write succeeds or fails on its own. Exit code 1 means
/// that some failed; the output names them. A write with an unknown field or a wrong type stops the
/// command before its batch. After a lost response, a batch is sent again only if that is safe.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  grapevine batch writes.json\n  \
        echo '{\"collection\": \"counters\", \"op\": \"increment\", \"key\": \"visits\"}' | grapevine batch -")]
pub(crate) struct Batch {
    #[command(flatten)]
    nodes: NodeArgs,
    /// File with the writes; `-` is standard input
    file: PathBuf,
}

impl Batch {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let client = self.nodes.client()?;
        let mut output = self.nodes.output();
        let writes = writes(&input::read(&self.file).await?)
            .with_context(|| format!("{} does not contain valid writes", self.file.display()))?;
        let bar = progress::items("writing", writes.len() as u64);
        let mut done = 0_u64;
        let mut failed = 0_u64;
        for chunk in writes.chunks(MAX_BATCH) {
            // Only the output in JSON shows the values.
            let results = if output.is_json() {
                client.batch(chunk).await
            } else {
                client.batch_minimal(chunk).await
            };
            let results = results.with_context(|| {
                let first = done + failed;
                format!("the batch that begins with write {first} failed; no later one was sent")
            })?;
            for result in results {
                let index = done + failed;
                if result.is_done() {
                    done += 1;
                } else {
                    failed += 1;
                }
                if output.is_json() {
                    output.json_line(&result)?;
                } else if let Some(problem) = &result.problem {
                    let why = problem["detail"].as_str().unwrap_or("?");
                    output.line(&format!("{index}: {} {}", result.status, printable(why)))?;
                }
            }
            bar.inc(chunk.len() as u64);
        }
        bar.finish_and_clear();
        if !output.is_json() {
            let done = counted(done, "write", "writes");
            output.line(&format!("{done} done, {failed} failed"))?;
        }
        output.flush()?;
        if failed > 0 {
            bail!(
                "{failed} of {} failed",
                counted(done + failed, "write", "writes")
            );
        }
        Ok(())
    }
}

/// Reads the writes from a file in any of the three formats.
fn writes(bytes: &[u8]) -> anyhow::Result<Vec<Value>> {
    let mut writes = Vec::new();
    for value in serde_json::Deserializer::from_slice(bytes).into_iter::<Value>() {
        match value? {
            Value::Array(all) => writes.extend(all),
            Value::Object(mut object) if object.contains_key("writes") => {
                match object.remove("writes") {
                    Some(Value::Array(all)) if object.is_empty() => writes.extend(all),
                    Some(_) | None => {
                        bail!("\"writes\" must be a list, and the only field of the object")
                    }
                }
            }
            write @ Value::Object(_) => writes.push(write),
            other => bail!("{other} is not a write; a write is a JSON object"),
        }
    }
    if writes.is_empty() {
        bail!("the file is empty");
    }
    check_exact_json(bytes)?;
    Ok(writes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn all_three_formats_of_a_batch_file_are_read() {
        let expected = vec![json!({"op": "a"}), json!({"op": "b"})];
        for text in [
            "{\"op\": \"a\"}\n{\"op\": \"b\"}\n",
            "[{\"op\": \"a\"}, {\"op\": \"b\"}]",
            "{\"writes\": [{\"op\": \"a\"}, {\"op\": \"b\"}]}",
        ] {
            assert_eq!(
                writes(text.as_bytes()).expect("the file holds writes"),
                expected,
                "{text}"
            );
        }
        for text in [
            "",
            "[]",
            "7",
            "{\"writes\": 7}",
            "{\"writes\": [], \"more\": 1}",
            "{",
        ] {
            assert!(writes(text.as_bytes()).is_err(), "{text}");
        }
    }
}
