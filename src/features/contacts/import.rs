//! Imports files of vCards or CSV into the address book.
//!
//! A file is read in batches: only a few cards are in memory at a time, however many there are.
//! While the cards of one batch are written, the next one is read.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, BufReader, Seek as _},
    sync::Arc,
};

use encoding_rs::Encoding;
use grapevine_api::{CardReport, CardStatus, ImportCounts};
use grapevine_contacts_model::{
    Card, CardReader, Change, ImportedCards, ImportedContactGroups, IndexList, RejectedCard,
    UnreadableFile,
    csv::{ColumnMap, InvalidCsv, RowReader, check_csv},
    read_charset,
    vcard::edit::CardOwner,
};
use grapevine_crdt::raw::Entity;
use grapevine_model::{Collection, EntityId, PartitionSet, Role, short_hash};
use grapevine_service::{
    AuditEntry, Caller, DataView, Reply, RequiredWrites, Service, ServiceError, Session, Write,
    WriteReceipt, Writes,
};
use grapevine_store::run_blocking;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::{
    ContactCommand, ContactReply, Contacts,
    commands::{ImportedCard, contact_id},
    search::{find_card_owner, has_rows},
    service::MAX_IMPORTS,
};

/// The maximum number of cards in one import. The import remembers the contact of each card.
pub(crate) const MAX_CARDS_PER_IMPORT: usize = 500_000;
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
        charset: Option<String>,
    },
    /// CSV with a header.
    Csv {
        /// The declared charset, if there is one.
        charset: Option<&'static Encoding>,
        /// The fields of columns whose headers are not known.
        map: ColumnMap,
    },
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
        ServiceError::internal(error).into()
    }
}

impl ImportFormat {
    /// CSV in the charset `charset`. `map` has the fields of columns, such as
    /// `Nom=name;Tel=phone:home`.
    pub fn csv(charset: Option<&str>, map: &str) -> Result<Self, ImportError> {
        let map = ColumnMap::read(map)
            .map_err(|error| ServiceError::malformed("map", error.to_string()))?;
        let charset = charset.map(read_charset).transpose()?;
        Ok(Self::Csv { charset, map })
    }

    /// Opens the file. CSV is checked completely first, and vCards are searched for groups.
    fn open(self, file: &File) -> Result<Reader, ImportError> {
        let (charset, map) = match self {
            Self::Cards { charset } => {
                let groups = ImportedContactGroups::read(|| from_start(file), charset.as_deref())?;
                let reader = CardReader::new(from_start(file)?, charset.as_deref(), groups)?;
                return Ok(Reader::Cards(reader));
            }
            Self::Csv { charset, map } => (charset, map),
        };
        let open = || from_start(file).map(|file| RowReader::decoded(file, charset));
        let shape = check_csv(open()?)??;
        let days = RowReader::new(open()?, shape, &map)?.day_order()?;
        let rows = RowReader::new(open()?, shape, &map)?;
        Ok(Reader::Rows(rows.with(charset, days)))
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
enum Reader {
    Cards(CardReader<'static>),
    Rows(RowReader<'static>),
}

/// A batch of cards in their order, and the number of lines so far that belong to no card.
type Batch = (Vec<Result<Card, RejectedCard>>, usize);

impl Reader {
    /// Sends all cards to `batches`.
    fn send(mut self, batches: &mpsc::Sender<Result<Batch, ImportError>>) {
        let mut is_first = true;
        loop {
            let batch = match self.next_batch() {
                // A vCard file without any card is an error.
                Ok((cards, _)) if cards.is_empty() => match self {
                    Self::Cards(_) if is_first => Err(UnreadableFile::NoCard.into()),
                    Self::Cards(_) | Self::Rows(_) => return,
                },
                batch => batch.map_err(ImportError::from),
            };
            is_first = false;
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
            Self::Rows(_) => 0,
        };
        Ok((cards, stray_lines))
    }
}

/// The permission to run one import.
#[derive(Debug)]
pub struct ImportPermit {
    caller: Caller,
    audited: AuditEntry,
    _permit: OwnedSemaphorePermit,
}

/// A running import.
pub struct Import {
    service: Arc<Service>,
    session: Session,
    /// The writes of the session, if the cluster has a layout.
    needs: Option<RequiredWrites>,
    counts: ImportCounts,
    written: Writes,
    /// The cards that each contact got so far, by a hash of its id.
    sources: BTreeMap<u128, ImportedCards>,
    batches: mpsc::Receiver<Result<Batch, ImportError>>,
    permit: ImportPermit,
}

impl Contacts {
    /// Checks whether the client may import contacts now. Call it before the file is received.
    pub fn permit_import(&self, caller: &Caller) -> Result<ImportPermit, ServiceError> {
        caller.check_all_for(Role::Write, Collection::Contacts, "")?;
        drop(self.begin_writing()?);
        self.check_concern(caller)?;
        let permit = self.imports.clone().try_acquire_owned();
        let permit = permit.map_err(|_none_left| {
            let detail = format!("this node already runs {MAX_IMPORTS} imports; try again later");
            ServiceError::Overloaded(detail)
        })?;
        Ok(ImportPermit {
            caller: caller.clone(),
            audited: caller.begin(Role::Write, "contacts import"),
            _permit: permit,
        })
    }

    /// Begins to import `file`. [`Import::next`] imports the cards. Importing a file again changes
    /// nothing, on any node.
    pub async fn import_contacts(
        &self,
        permit: ImportPermit,
        session: Session,
        file: File,
        format: ImportFormat,
    ) -> Result<Import, ImportError> {
        // The contacts in the file are not known yet, so every partition must be up to date.
        let needs = self
            .begin_reading(&permit.caller, &session, PartitionSet::USER)
            .await?;
        let opened = run_blocking(move || format.open(&file)).await;
        let reader = opened.map_err(ServiceError::internal)??;
        let mut counts = ImportCounts::default();
        if let Reader::Rows(rows) = &reader {
            counts.ignored_columns = rows.ignored_columns().map(str::to_owned).collect();
        }
        let (sender, batches) = mpsc::channel(1);
        let _detached = run_blocking(move || reader.send(&sender));
        Ok(Import {
            service: Arc::clone(&self.service),
            session,
            needs,
            counts,
            written: Writes::default(),
            sources: BTreeMap::new(),
            batches,
            permit,
        })
    }

    /// Ends an import. Returns the number of its cards and the new session token.
    pub async fn end_import(&self, import: Import) -> (ImportCounts, Result<String, ServiceError>) {
        // A card that changed nothing depends on an earlier import.
        if let Some(tracker) = import.permit.caller.tracker() {
            tracker.add_partitions(PartitionSet::USER);
        }
        import.permit.audited.end_with(true);
        let token = self.token_after(&import.permit.caller, import.session, import.written);
        (import.counts, token.await)
    }
}

impl Import {
    /// The number of cards so far.
    #[must_use]
    pub const fn counts(&self) -> &ImportCounts {
        &self.counts
    }

    /// Imports the next cards, and returns their results in order; `None` after the last. The cards
    /// of a batch share a commit, apart from those of the same contact, which are imported one
    /// after another.
    pub async fn next(&mut self) -> Result<Option<Vec<CardReport>>, ImportError> {
        let Some(batch) = self.batches.recv().await else {
            return Ok(None);
        };
        self.permit
            .caller
            .check_valid()
            .map_err(ServiceError::from)?;
        let (cards, stray_lines) = batch?;
        self.counts.stray_lines = stray_lines;
        let counts = &self.counts;
        let first =
            counts.created + counts.updated + counts.unchanged + counts.groups + counts.rejected;
        if first + cards.len() > MAX_CARDS_PER_IMPORT {
            let detail = format!("the file has more than {MAX_CARDS_PER_IMPORT} cards");
            return Err(ServiceError::too_large(Some("body"), detail).into());
        }
        let mut reports = Vec::with_capacity(cards.len());
        let mut data = self.read_ahead(&cards).await?;
        let mut pending = Vec::with_capacity(cards.len());
        let mut ids = BTreeSet::new();
        for (index, card) in (first..).zip(cards) {
            let card = match card {
                Ok(card) => card,
                Err(card) => {
                    reports.push(unread(index, card));
                    continue;
                }
            };
            let mut found = self.find_card_owner(&data, &card).await?;
            if ids.contains(&card.identity.id) || ids.contains(&found.0.id) {
                let changed = self.write(std::mem::take(&mut pending), &mut reports);
                let changed = changed.await?;
                let refreshed = data.refresh(self.service.store(), &changed);
                refreshed.map_err(ServiceError::from)?;
                ids.clear();
                found = self.find_card_owner(&data, &card).await?;
            }
            let (owner, entity) = found;
            let source = self.source_of(owner.merged.as_ref().unwrap_or(&owner.id));
            source.add(&card.identity);
            let source = source.clone();
            let id = contact_id(owner.id.clone())?;
            let is_known = entity.filter(|entity| owner.has_all(entity, &source));
            ids.extend([card.identity.id.clone(), owner.id.clone()]);
            let report = report(index, &owner, &card);
            if let Some(entity) = is_known {
                self.written.add(&WriteReceipt::nothing(&id, &entity));
                reports.push(report);
            } else {
                let command = ContactCommand::Import(Box::new(ImportedCard {
                    card,
                    owner,
                    source,
                }));
                pending.push((Write::new(id, command), report));
            }
        }
        drop(data);
        self.write(pending, &mut reports).await?;
        reports.sort_unstable_by_key(|card| card.index);
        for card in &reports {
            self.count(card);
        }
        Ok(Some(reports))
    }

    /// Returns the data, with the rows that [`Self::find_card_owner`] reads for `cards`.
    async fn read_ahead(
        &self,
        cards: &[Result<Card, RejectedCard>],
    ) -> Result<DataView, ServiceError> {
        let data = self.service.view_with(self.needs.clone())?;
        data.prefetch(1, || has_rows(&data, IndexList::Merged))
            .await?;
        let find = |card: &&Card| find_card_owner(&data, card, false).is_ok();
        data.prefetch(4 * cards.len(), || {
            cards.iter().flatten().filter(find).count()
        })
        .await?;
        Ok(data)
    }

    /// Returns the contact that the card belongs to, as far as this node knows.
    async fn find_card_owner(
        &mut self,
        data: &DataView,
        card: &Card,
    ) -> Result<(CardOwner, Option<Entity>), ServiceError> {
        let before = self.source_of(&card.identity.id);
        let in_one_file = before.has_others(&card.identity);
        data.resolve(|| Ok(find_card_owner(data, card, in_one_file)?))
            .await
    }

    fn source_of(&mut self, id: &str) -> &mut ImportedCards {
        self.sources.entry(short_hash(id.as_bytes())).or_default()
    }

    /// Imports cards of different contacts, and returns their ids. They share a commit, unless they
    /// are too large for one.
    async fn write(
        &mut self,
        cards: Vec<(Write, CardReport)>,
        reports: &mut Vec<CardReport>,
    ) -> Result<Vec<EntityId>, ServiceError> {
        let (writes, drafts): (Vec<_>, Vec<_>) = cards.into_iter().unzip();
        let ids = writes.iter().map(|write| write.id.clone()).collect();
        let service = &self.service;
        let caller = &self.permit.caller;
        let replies = service.write_all(caller, &self.session, writes, &mut self.written);
        for (report, reply) in drafts.into_iter().zip(replies.await?) {
            reports.push(complete(report, reply)?);
        }
        Ok(ids)
    }

    fn count(&mut self, card: &CardReport) {
        let counts = &mut self.counts;
        let count = match card.status {
            CardStatus::Created => &mut counts.created,
            CardStatus::Updated => &mut counts.updated,
            CardStatus::Unchanged => &mut counts.unchanged,
            CardStatus::Group => &mut counts.groups,
            CardStatus::Rejected => &mut counts.rejected,
        };
        *count += 1;
        if card.status != CardStatus::Rejected {
            counts.rejected_values += card.rejected.len();
        }
    }
}

/// Returns the report on a card that changes nothing in its contact.
fn report(index: usize, owner: &CardOwner, card: &Card) -> CardReport {
    CardReport {
        index,
        id: Some(owner.id.clone()),
        name: Some(card.draft.name.clone()),
        status: CardStatus::Unchanged,
        taken: card.taken_names.clone(),
        kept: card.raw.iter().map(|raw| raw.property.clone()).collect(),
        rejected: card.rejected.clone(),
        problem: None,
    }
}

/// Adds the reply to the write of a card to its report.
fn complete(
    report: CardReport,
    reply: Result<Reply, ServiceError>,
) -> Result<CardReport, ServiceError> {
    let status = match reply.map(Reply::into_feature) {
        Ok(Some(ContactReply::Imported(Change::Created))) => CardStatus::Created,
        Ok(Some(ContactReply::Imported(Change::Updated))) => CardStatus::Updated,
        Ok(_) => CardStatus::Unchanged,
        Err(ServiceError::Invalid { detail, .. }) => {
            return Ok(CardReport {
                status: CardStatus::Rejected,
                taken: Vec::new(),
                kept: Vec::new(),
                rejected: Vec::new(),
                problem: Some(detail),
                ..report
            });
        }
        Err(error) => return Err(error),
    };
    Ok(CardReport { status, ..report })
}

/// The report on a card that does not become a contact.
fn unread(index: usize, card: RejectedCard) -> CardReport {
    let is_group = card.group.is_some();
    CardReport {
        index,
        id: None,
        name: card.group,
        status: if is_group {
            CardStatus::Group
        } else {
            CardStatus::Rejected
        },
        taken: card.taken_names,
        kept: Vec::new(),
        rejected: card.rejected,
        problem: (!is_group).then_some(card.problem),
    }
}
