//! `grapevine contacts export`: writes the address book to a file or to standard output.

use std::{
    ffi::OsStr,
    io::{self, Stdout, Write as _},
    path::{Path, PathBuf},
    pin::Pin,
    task::{Context, Poll},
};

use anyhow::bail;
use clap::{Args, ValueEnum};
use grapevine_client::{Client, ClientError, ExportFormat};
use indicatif::ProgressBar;
use tokio::{fs::File, io::AsyncWrite};

use crate::{
    backup::skip_damaged::SkipDamaged,
    terminal::{output_error, partial},
};

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// File to write; `-` is standard output
    #[arg(default_value = "-", value_name = "FILE")]
    file: PathBuf,
    /// File format [default: from the file extension, else vcard3]
    #[arg(long)]
    format: Option<Format>,
    /// Only contacts in this group
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    #[command(flatten)]
    skip_damaged: SkipDamaged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// vCard 3.0, which most programs can read
    Vcard3,
    /// vCard 4.0
    Vcard4,
    /// CSV, which has fewer fields than a vCard
    Csv,
}

impl Export {
    /// Writes the export. A file appears under its name only when it is complete.
    pub(crate) async fn run(self, client: &Client) -> anyhow::Result<()> {
        let format = match self.format {
            Some(Format::Vcard3) => ExportFormat::VCard3,
            Some(Format::Vcard4) => ExportFormat::VCard4,
            Some(Format::Csv) => ExportFormat::Csv,
            None => by_extension(&self.file)?,
        };
        let group = self.group.as_deref();
        let client = self.skip_damaged.apply(client.clone());
        let contacts = client.contacts();
        if self.file == Path::new("-") {
            let mut out = ToReader(io::stdout());
            let exported = contacts.export(format, group, &mut out, |_bytes| {}).await;
            return exported.map_err(|error| match error {
                ClientError::Target { source } => output_error(source),
                error => error.into(),
            });
        }
        let write = async |file: &mut File, bar: &ProgressBar| {
            let progress = |bytes| bar.set_position(bytes);
            contacts.export(format, group, file, progress).await
        };
        let file = partial::download(&self.file, "exporting", write).await?;
        partial::persist(file, &self.file)
    }
}

/// Standard output as an async writer. It blocks, because the command has nothing else to do.
struct ToReader(Stdout);

impl AsyncWrite for ToReader {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(self.0.write(bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.0.flush())
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(context)
    }
}

fn by_extension(file: &Path) -> anyhow::Result<ExportFormat> {
    let extension = file.extension().map(OsStr::to_ascii_lowercase);
    match extension.as_deref().and_then(OsStr::to_str) {
        None | Some("vcf" | "vcard") => Ok(ExportFormat::VCard3),
        Some("csv") => Ok(ExportFormat::Csv),
        Some(other) => {
            bail!("no export format has the extension .{other}; choose one with --format")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_export_format_follows_the_file_extension() {
        let format = |file| by_extension(Path::new(file)).ok();
        assert_eq!(format("a.VCF"), Some(ExportFormat::VCard3));
        assert_eq!(format("a.csv"), Some(ExportFormat::Csv));
        assert_eq!(format("-"), Some(ExportFormat::VCard3));
        assert_eq!(format("a.pdf"), None);
    }
}
