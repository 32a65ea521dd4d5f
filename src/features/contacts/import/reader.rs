//! Opens an imported file, and reads its cards in batches.

use std::{
    fs::File,
    io::{self, BufReader, Seek as _},
};

use encoding_rs::Encoding;
use grapevine_api::ImportCounts;
use grapevine_contacts_model::{
    Card, CardReader, RejectedCard, UnreadableFile,
    csv::{CsvOptions, InvalidCsv, RowReader},
};
use grapevine_service::ServiceError;
use grapevine_table::WrongCharset;
use tokio::sync::mpsc;

/// The number of cards in a batch: enough to share a commit, and few enough to let other writes
/// through.
const CARDS_AT_ONCE: usize = 512;
/// A batch ends when its cards reach this size.
const BYTES_AT_ONCE: usize = 8 * 1_024 * 1_024;

/// The format of a file to import.
#[derive(Debug)]
pub enum ImportFormat {
    /// vCards.
    Cards {
        /// The declared charset, if there is one.
        charset: Option<&'static Encoding>,
    },
    /// CSV with a header.
    Csv(CsvOptions),
}

/// Why an import ended. The cards before the error are imported.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The file cannot be read at all.
    #[error(transparent)]
    File(#[from] UnreadableFile),
    /// The file is not valid CSV.
    #[error(transparent)]
    Csv(#[from] InvalidCsv),
    /// The node cannot import it.
    #[error(transparent)]
    Service(#[from] ServiceError),
}

impl From<io::Error> for ImportError {
    fn from(error: io::Error) -> Self {
        match error.downcast::<WrongCharset>() {
            Ok(error) => UnreadableFile::Charset(error.to_string()).into(),
            Err(error) => ServiceError::internal(error).into(),
        }
    }
}

impl ImportFormat {
    /// Opens the file, and begins its report. A dry run accepts CSV without names, so that a person
    /// can choose the fields.
    pub(super) fn open(
        self,
        file: &File,
        is_dry_run: bool,
    ) -> Result<(Reader, ImportCounts), ImportError> {
        let mut counts = ImportCounts::default();
        let reader = match self {
            Self::Cards { charset } => {
                let cards = CardReader::open(|| from_start(file), charset)?;
                counts.file = cards.file();
                Reader::Cards(Box::new(cards))
            }
            Self::Csv(options) => {
                let rows = RowReader::open(|| from_start(file), &options)??;
                if !is_dry_run {
                    rows.check_columns()?;
                }
                counts.file = rows.file();
                counts.ignored_columns = rows.ignored_columns().to_vec();
                Reader::Rows(Box::new(rows))
            }
        };
        Ok((reader, counts))
    }
}

/// Returns a reader from the start of the file. Other readers of the file share its position and
/// are moved too.
fn from_start(file: &File) -> io::Result<BufReader<File>> {
    let mut file = file.try_clone()?;
    file.rewind()?;
    Ok(BufReader::new(file))
}

/// The reader of an imported file.
pub(super) enum Reader {
    Cards(Box<CardReader<'static>>),
    Rows(Box<RowReader<'static>>),
}

/// A batch of cards in their order, and the number of lines so far that belong to no card.
pub(super) type Batch = (Vec<Result<Card, RejectedCard>>, usize);

impl Reader {
    /// Sends all cards to `batches`.
    pub(super) fn send(mut self, batches: &mpsc::Sender<Result<Batch, ImportError>>) {
        let mut is_first = true;
        let mut reported = 0;
        loop {
            let batch = match self.next_batch() {
                // A vCard file without any card is an error.
                Ok((cards, stray_lines)) if cards.is_empty() => match self {
                    Self::Cards(_) if is_first => Err(UnreadableFile::NoCard.into()),
                    Self::Cards(_) | Self::Rows(_) if stray_lines == reported => return,
                    Self::Cards(_) | Self::Rows(_) => Ok((cards, stray_lines)),
                },
                batch => batch.map_err(ImportError::from),
            };
            is_first = false;
            reported = batch.as_ref().map_or(0, |(_, stray_lines)| *stray_lines);
            let is_last = batch.is_err();
            if batches.blocking_send(batch).is_err() || is_last {
                return;
            }
        }
    }

    fn next_batch(&mut self) -> io::Result<Batch> {
        let mut cards = Vec::with_capacity(CARDS_AT_ONCE);
        let mut bytes = 0;
        while cards.len() < CARDS_AT_ONCE && bytes < BYTES_AT_ONCE {
            let next = match self {
                Self::Cards(cards) => cards.next_card(),
                Self::Rows(rows) => rows.next_card(),
            };
            let Some(card) = next? else {
                break;
            };
            if let Ok(card) = &card {
                bytes += card.raw.iter().map(|raw| raw.line.len()).sum::<usize>();
            }
            cards.push(card);
        }
        let stray_lines = match self {
            Self::Cards(cards) => cards.stray_lines(),
            Self::Rows(rows) => rows.stray_lines(),
        };
        Ok((cards, stray_lines))
    }
}
