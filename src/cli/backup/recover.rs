//! `grapevine recover`: writes data of a backup into a running cluster.
//!
//! The command reads the file itself, and sends only the selected entities, in chunks. If only the
//! node can decrypt the file, it sends all of it.

use std::{fs::File, io::BufWriter, path::PathBuf};

use anyhow::Context as _;
use clap::Args;
use grapevine_client::{RecoveryCounts, RecoveryKey, RecoveryOptions, RecoveryReport};
use grapevine_model::RecoveryFilter;
use grapevine_store::bundle::{BundleFile, FileKeys, LostWrites, Selection, encode_chunk};
use serde_json::json;
use tokio::{runtime::Handle, task::spawn_blocking};

use super::secret_file::{FileAccess, SecretFile, bundle_input};
use crate::{
    nodes::OneNode,
    terminal::{Output, input::Input, printable, progress, unquoted},
};

/// Bring deleted or changed data back from a backup, while the cluster runs
///
/// The command writes what the backup has and the node lacks, as new writes. Keys keep their
/// deadlines, and no key is deleted. Expired keys and keys that are bound to a lease are skipped and
/// listed. Access tokens, schemas and members are never recovered. Repeating it on the same node
/// changes nothing.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  grapevine recover monday.backup --dry-run\n  \
    grapevine recover monday.backup --collection kv,maps --prefix orders/ --overwrite"
)]
#[allow(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Recover {
    /// Backup, a bundle that was exported without --since, or the directory lost-writes of a leaf;
    /// `-` is standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Only these collections: contacts, counters, kv, topics, maps, sets [default: all]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    collection: Vec<String>,
    /// Only keys, ids and topics that begin with this text
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Also replace values that differ from the backup
    #[arg(long)]
    overwrite: bool,
    /// List what would happen, and write nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    secret: SecretFile,
    /// Also accept a file that is not sealed with a cluster secret
    #[arg(long)]
    foreign: bool,
    /// Print each listed key and the totals as lines of JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    node: OneNode,
}

impl Recover {
    /// Returns the command for `bundle import --foreign`.
    pub(crate) const fn foreign(
        file: PathBuf,
        secret: SecretFile,
        node: OneNode,
        json: bool,
    ) -> Self {
        Self {
            file,
            collection: Vec::new(),
            prefix: None,
            overwrite: false,
            dry_run: false,
            secret,
            foreign: true,
            json,
            node,
        }
    }

    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let client = self.node.client()?;
        let is_directory = self.file.is_dir();
        let input = if is_directory {
            let directory = self.file.clone();
            let pack = move |out: &File| Ok(LostWrites::pack(&directory, BufWriter::new(out))?);
            Input::generate(&self.file, pack).await?
        } else {
            bundle_input(&self.file).await?
        };
        let access = self.secret.access(&input)?;
        let options = RecoveryOptions {
            collections: self.collection,
            prefix: self.prefix.unwrap_or_default(),
            overwrite: self.overwrite,
            dry_run: self.dry_run,
            // The chunks have no seal. The command has checked that of their file. A leaf has no
            // secret with which it could seal its lost writes.
            foreign: self.foreign || is_directory || matches!(access, FileAccess::Key(_)),
        };
        let filter = RecoveryFilter::new(&options.collections, &options.prefix)?;
        let mut output = Output::new(self.json);
        let mut keys = FileKeys::default();
        match access {
            FileAccess::Unsealed => {}
            FileAccess::Key(key) => (keys.file_key, keys.needs_seal) = (Some(key), true),
            FileAccess::ByNode => {
                let report = client
                    .bundles()
                    .recover_file(input.path(), &options)
                    .await?;
                print_keys(&report, options.dry_run, &mut output)?;
                return print_totals(report.counts, options.dry_run, &mut output);
            }
        }
        let recovering = move || {
            let selection = BundleFile::open(input.open()?, &keys)
                .and_then(|file| Selection::new(file, filter))
                .with_context(|| format!("{} is not a valid backup", input.name))?;
            let bar = progress::items("recovering", selection.count());
            let header = selection.header().clone();
            let mut counts = RecoveryCounts::default();
            selection.for_each_chunk(|chunk| {
                let backup = encode_chunk(&header, &chunk)?;
                let report =
                    Handle::current().block_on(client.bundles().recover(backup, &options))?;
                counts += report.counts;
                bar.inc(chunk.len() as u64);
                bar.suspend(|| print_keys(&report, options.dry_run, &mut output))
            })?;
            bar.finish_and_clear();
            print_totals(counts, options.dry_run, &mut output)
        };
        spawn_blocking(recovering).await?
    }
}

/// Prints the skipped keys. A dry run also prints the keys that differ.
fn print_keys(report: &RecoveryReport, dry_run: bool, output: &mut Output) -> anyhow::Result<()> {
    let differing = report.differing.iter().filter(|_| dry_run);
    for key in differing.chain(&report.skipped) {
        output.emit(key, line)?;
    }
    output.flush()
}

fn line(key: &RecoveryKey) -> String {
    let outcome = unquoted(&json!(key.outcome));
    let name = printable(&key.key);
    format!("{outcome:<11}  {:<8}  {name}", key.collection)
}

fn print_totals(counts: RecoveryCounts, dry_run: bool, output: &mut Output) -> anyhow::Result<()> {
    output.emit(&counts, |counts| {
        format!(
            "recovered: {}\noverwritten: {}\nunchanged: {}\nkept: {}\nskipped: {}",
            counts.recovered, counts.overwritten, counts.unchanged, counts.kept, counts.skipped
        )
    })?;
    output.flush()?;
    if counts.kept > 0 {
        eprintln!(
            "grapevine: kept keys differ from the backup; `recover --overwrite` replaces them"
        );
    }
    if dry_run {
        eprintln!("grapevine: this was a dry run; nothing was written");
    }
    Ok(())
}
