//! `grapevine contacts export`: writes the address book to a file or to standard output.

use std::{
    ffi::OsStr,
    io,
    path::{Path, PathBuf},
};

use anyhow::bail;
use clap::{Args, ValueEnum};
use grapevine_client::{Client, ExportFormat};
use indicatif::ProgressBar;

use crate::{
    backup::skip_damaged::SkipDamaged,
    terminal::{Destination, ReaderGone, Sink, download},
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
        let write = async |file: &mut Sink, bar: &ProgressBar| {
            let progress = |bytes| bar.set_position(bytes);
            contacts.export(format, group, file, progress).await
        };
        let mut destination = Destination::create(&self.file)?;
        let result = download(&mut destination, "exporting", write, |_copy| Ok(())).await;
        result.map_err(|error| match error.downcast_ref().map(io::Error::kind) {
            // An export is a list too, and people read its beginning with `head`.
            Some(io::ErrorKind::BrokenPipe) if destination.is_stdout() => ReaderGone.into(),
            _ => error,
        })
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
