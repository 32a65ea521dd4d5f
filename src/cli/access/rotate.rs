//! `grapevine secret rotate`: asks for one round after another, and shows the progress.

use std::{collections::BTreeSet, time::Duration};

use grapevine_api::{RotationBody, RotationProgress};
use grapevine_client::Client;
use serde_json::json;

use crate::terminal::{Output, counted, printable};

/// The pause between two rounds. Handshakes and datagrams with the old secret arrive in this time.
const ROUND_PERIOD: Duration = Duration::from_secs(1);

const ROUND_RESULTS: [&str; RotationProgress::ROUNDS as usize] = [
    "every hub accepts the new secret",
    "every hub sends with the new secret",
    "the old secret only opens backups",
];

const SCOPE_NOTE: &str = "this is a routine change, which does not lock out a stolen hub; if it is \
    interrupted, run the command again";

const SAVE_NOTE: &str = "save a copy of the secret file of a hub now, because you cannot restore \
    new backups without it; the file also has the old secrets, for older backups";

pub(super) async fn run(client: &Client, output: &mut Output) -> anyhow::Result<()> {
    let mut body = RotationBody::default();
    let mut progress = client.cluster().rotate_secret(&body).await?;
    eprintln!("grapevine: {SCOPE_NOTE}");
    let mut lines = BTreeSet::new();
    let mut print_once = |line: String| {
        if lines.insert(line.clone()) {
            eprintln!("{}", printable(&line));
        }
    };
    loop {
        for (round, result) in (1..=progress.completed_rounds).zip(ROUND_RESULTS) {
            print_once(format!(
                "round {round} of {}: {result}",
                RotationProgress::ROUNDS
            ));
        }
        if progress.completed_rounds == RotationProgress::ROUNDS {
            break;
        }
        for hub in &progress.blocked_by {
            print_once(format!("waiting for the hub {}: {}", hub.name, hub.reason));
        }
        body.old = body.old.or_else(|| progress.old.clone());
        tokio::time::sleep(ROUND_PERIOD).await;
        match client.cluster().rotate_secret(&body).await {
            Ok(next) => progress = next,
            Err(error) if error.is_retryable() || error.may_have_happened() => {
                print_once(format!("trying again: {error}"));
            }
            Err(error) => return Err(error.into()),
        }
    }
    let text = format!(
        "changed the cluster secret from {} to {} on {}",
        progress.old.as_deref().unwrap_or_default(),
        progress.new.as_deref().unwrap_or_default(),
        counted(progress.hubs.len(), "hub", "hubs"),
    );
    output.emit_text(&json!(progress), &printable(&text))?;
    output.flush()?;
    eprintln!("grapevine: {SAVE_NOTE}");
    Ok(())
}
