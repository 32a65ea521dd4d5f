//! `grapevine file`: attaches files to records, saves them, and deletes unused ones.

use std::{io, path::PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use grapevine_client::{ApiDuration, Client, ClientError, PruneFilesBody};
use grapevine_model::file::record_key;
use indicatif::DecimalBytes;
use tokio::fs::File;

use crate::terminal::{
    Confirmation, Destination, Output, counted,
    input::{Input, file_name},
};

/// Attach files to maps, save them, and delete unused ones
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Store a file, add it to a field of a map, and print its key
    #[command(
        after_help = "Examples:\n  grapevine file attach orders/17 photos front.jpg\n  \
            cat a.pdf | grapevine file attach orders/17 reports - --content-type application/pdf"
    )]
    Attach(Attach),
    /// Save a file, and check its hash
    #[command(after_help = "Example:\n  \
        grapevine file get orders/17/~files/01974c2e-8a00-7000-8000-00000000000a front.jpg")]
    Get(Get),
    /// Delete the old files that no map or conflict names
    ///
    /// It needs the role `admin`, and all members must be reachable.
    #[command(after_help = "Examples:\n  grapevine file prune --dry-run\n  \
        grapevine file prune --prefix teams/red/ --older-than 90d --yes")]
    Prune(Prune),
}

#[derive(Debug, Args)]
pub(crate) struct Attach {
    /// Key of the map
    record: String,
    /// Field that lists the files, such as `photos`
    field: String,
    /// File to read; `-` is standard input
    file: PathBuf,
    /// Media type [default: found from the extension of the name]
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Name for people [default: the name of FILE]
    #[arg(long)]
    name: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Get {
    /// Key of the file, as its map has it in `file`
    key: String,
    /// File to write; `-` is standard output
    #[arg(default_value = "-")]
    file: PathBuf,
    /// Key of the map that names the file [default: the map that it was attached to]
    #[arg(long, value_name = "KEY")]
    record: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Prune {
    /// Only files whose keys begin with this text
    #[arg(long)]
    prefix: Option<String>,
    /// Only files that were neither written nor named by a map for this long
    #[arg(long, value_name = "DURATION", default_value = "30d")]
    older_than: ApiDuration,
    /// Count the files, and delete nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Action {
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        match self {
            Self::Attach(attach) => attach.run(client, output).await,
            Self::Get(get) => get.run(client, output).await,
            Self::Prune(prune) => prune.run(client, output).await,
        }
    }
}

impl Attach {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let name = self.name.as_deref().or_else(|| file_name(&self.file));
        let media_type = self.content_type.unwrap_or_else(|| {
            let guess = mime_guess::from_path(name.unwrap_or_default());
            guess.first_or_octet_stream().to_string()
        });
        let input = Input::new(&self.file, |stream| {
            io::copy(stream, &mut io::sink())?;
            Ok(())
        })
        .await?;
        let content = File::from_std(input.open()?.into_inner());
        let info = client
            .files()
            .attach(&self.record, &self.field, &media_type, name, content)
            .await?;
        output.emit(&info, |info| info.file.clone())
    }
}

impl Get {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let key = &self.key;
        let owner = record_key(key).with_context(|| {
            format!("{key} is not the key of a file, which is <record>/~files/<id>")
        })?;
        let record = self.record.as_deref().unwrap_or(owner);
        let info = client.files().info(record, key).await?;
        let mut destination = Destination::create(&self.file)?;
        let target = File::from_std(destination.file().try_clone()?);
        match client.files().download(&info, target).await {
            Err(ClientError::Target { source }) => return Err(destination.error(source)),
            result => result?,
        }
        destination.finish()?;
        if output.is_json() {
            *output = Output::beside(&destination, true);
            output.json_line(&info)?;
        }
        Ok(())
    }
}

impl Prune {
    async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let body = PruneFilesBody {
            prefix: self.prefix.unwrap_or_default(),
            older_than: self.older_than.0.as_secs(),
            dry_run: self.dry_run,
        };
        if !body.dry_run {
            let consequence = "this deletes the unused files on all nodes";
            self.confirmation.ask(consequence).await?;
        }
        let verb = if body.dry_run {
            "would delete"
        } else {
            "deleted"
        };
        output.emit(&client.files().prune(&body).await?, |report| {
            let files = counted(report.files, "file", "files");
            format!("{verb} {files} with {}", DecimalBytes(report.bytes))
        })
    }
}
