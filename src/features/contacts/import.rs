//! Imports files of vCards or CSV into the address book.
//!
//! A file is read in batches: only a few cards are in memory at a time, however many there are.
//! While the cards of one batch are written, the next one is read.
//!
//! Each card is first *planned*: its effect is computed from a view of the store. A dry run ends
//! there. A real import then writes the cards that change something.

mod overlay;
mod reader;
mod report;
mod sources;
mod undo;

use std::{collections::BTreeSet, fs::File, sync::Arc};

use grapevine_api::{CardReport, CardStatus, ImportCounts};
use grapevine_contacts_model::{
    Card, Change, IndexList, Region, RejectedCard, WriteStamp, import_mark::FileImport,
    read_contact, vcard::edit::CardOwner,
};
use grapevine_crdt::raw::{Dot, Entity, ReplicaId, Seq, Timestamp};
use grapevine_model::{Collection, EntityId, PartitionSet, Role};
use grapevine_service::{
    AuditEntry, Caller, DataView, Receipts, Reply, RequiredWrites, Service, ServiceError, Session,
    Write, WriteReceipt,
};
use grapevine_store::run_blocking;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use uuid::Uuid;

pub use self::reader::{ImportError, ImportFormat};
use self::{
    overlay::Overlay,
    reader::Batch,
    report::{complete, count, report, unread},
    sources::{Sources, mark_copied_rows},
};
use crate::{
    ContactCommand, ContactReply, Contacts,
    commands::{ImportedCard, contact_id},
    search::{ContactRows as _, find_card_owner, has_rows},
    service::MAX_IMPORTS,
};

/// The maximum number of cards in one import. The import remembers the contact of each card.
pub(crate) const MAX_CARDS_PER_IMPORT: usize = 500_000;
/// The number of people that a dry run shows.
const PREVIEWED_CONTACTS: usize = 20;
/// The writer of planned cells. They are never stored with this dot.
const PLANNER: ReplicaId = ReplicaId::from_bytes([0xff; 16]);

/// The options of an import.
#[derive(Clone, Debug, Default)]
pub struct ImportOptions {
    /// Report the result, but write nothing.
    pub is_dry_run: bool,
    /// Take back later edits and deletions of the contacts in the file.
    pub restores: bool,
    /// The name of the file, for the list of imports.
    pub name: Option<String>,
    /// The group for the new contacts; empty for none. By default, each import has its own group.
    pub group: Option<String>,
}

/// A card that will change its contact.
struct PlannedCard {
    card: ImportedCard,
    /// The contact after the card.
    entity: Entity,
}

/// The permission to run one import.
#[derive(Debug)]
pub struct ImportPermit {
    caller: Caller,
    options: ImportOptions,
    audited: AuditEntry,
    _permit: OwnedSemaphorePermit,
}

/// A running import.
pub struct Import {
    service: Arc<Service>,
    session: Session,
    /// The writes of the session, if the cluster has a layout.
    needs: RequiredWrites,
    counts: ImportCounts,
    written: Receipts,
    sources: Sources,
    batches: mpsc::Receiver<Result<Batch, ImportError>>,
    permit: ImportPermit,
    overlay: Overlay,
    file: FileImport,
    /// The number of reports that have a contact.
    previewed: usize,
}

impl Contacts {
    /// Checks whether the client may import contacts now. Call it before the file is received.
    pub fn permit_import(
        &self,
        caller: &Caller,
        options: ImportOptions,
    ) -> Result<ImportPermit, ServiceError> {
        let permit = self.acquire_import(caller)?;
        let operation = if options.is_dry_run {
            "contacts preview import"
        } else {
            "contacts import"
        };
        Ok(ImportPermit {
            caller: caller.clone(),
            options,
            audited: caller.audit().begin(Role::Write, operation),
            _permit: permit,
        })
    }

    /// Checks the rights for an import or its undo, and limits how many of them run at once.
    fn acquire_import(&self, caller: &Caller) -> Result<OwnedSemaphorePermit, ServiceError> {
        caller
            .rights()
            .check_all_for(Role::Write, Collection::Contacts, "")?;
        drop(self.local.begin_writing()?);
        self.confirmations.check_concern(caller)?;
        let permit = self.imports.clone().try_acquire_owned();
        permit.map_err(|_none_left| {
            let detail = format!("this node already runs {MAX_IMPORTS} imports; try again later");
            ServiceError::Overloaded(detail)
        })
    }

    /// Begins to import `file`. [`Import::next`] imports the cards.
    pub async fn import_contacts(
        &self,
        permit: ImportPermit,
        session: Session,
        file: File,
        format: ImportFormat,
    ) -> Result<Import, ImportError> {
        // The contacts in the file are not known yet, so every partition must be up to date.
        let needs = self
            .reads
            .begin_reading(&permit.caller, &session, PartitionSet::USER)
            .await?;
        let is_dry_run = permit.options.is_dry_run;
        let opened = run_blocking(move || format.open(&file, is_dry_run)).await;
        let (reader, counts) = opened.map_err(ServiceError::internal)??;
        let overlay = if is_dry_run {
            let data = self.data.clone();
            let created = run_blocking(move || Overlay::for_dry_run(&data)).await;
            created
                .map_err(ServiceError::internal)?
                .map_err(|error| ServiceError::file("the dry run", &error))?
        } else {
            Overlay::default()
        };
        let ImportOptions { name, group, .. } = &permit.options;
        let file = FileImport::new(Uuid::now_v7().into(), name.as_deref(), group.as_deref());
        let (sender, batches) = mpsc::channel(1);
        let _detached = run_blocking(move || reader.send(&sender));
        Ok(Import {
            service: Arc::clone(&self.service),
            session,
            needs,
            counts,
            written: Receipts::default(),
            sources: Sources::default(),
            batches,
            permit,
            overlay,
            file,
            previewed: 0,
        })
    }

    /// Ends an import. Returns the number of its cards and the new session token.
    pub async fn end_import(&self, import: Import) -> (ImportCounts, Result<String, ServiceError>) {
        // A card that changed nothing depends on an earlier import.
        if let Some(tracker) = import.permit.caller.tracker()
            && !import.permit.options.is_dry_run
        {
            tracker.add_partitions(PartitionSet::USER);
        }
        import.permit.audited.end_with(true);
        let token =
            self.sessions
                .token_after(&import.permit.caller, import.session, import.written);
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
            .rights()
            .check_valid()
            .map_err(ServiceError::from)?;
        let (mut cards, stray_lines) = batch?;
        mark_copied_rows(&mut cards);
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
            let mut card = match card {
                Ok(card) => card,
                Err(card) => {
                    reports.push(unread(index, card));
                    continue;
                }
            };
            self.sources.separate_equal_row(&mut card);
            let mut found = self.find_card_owner(&data, &card).await?;
            let candidates: Vec<String> = card.identity.candidates().cloned().collect();
            if candidates
                .iter()
                .chain([&found.0.id])
                .any(|id| ids.contains(id))
            {
                let changed = self.write(std::mem::take(&mut pending), &mut reports);
                let changed = changed.await?;
                let refreshed = data.refresh(&self.service.local.store, &changed);
                refreshed.map_err(ServiceError::from)?;
                ids.clear();
                found = self.find_card_owner(&data, &card).await?;
            }
            let (owner, entity) = found;
            let source = self.sources.add(&owner, &card);
            ids.extend(candidates.into_iter().chain([owner.id.clone()]));
            let restores = self.permit.options.restores;
            let card = ImportedCard {
                card,
                owner,
                source,
                restores,
                import: self.file.clone(),
                planned_creation: None,
            };
            match self.plan(index, card, entity)? {
                (Some(card), report) => pending.push((card, report)),
                (None, report) => reports.push(report),
            }
        }
        drop(data);
        self.write(pending, &mut reports).await?;
        reports.sort_unstable_by_key(|card| card.index);
        for card in &reports {
            count(&mut self.counts, card);
        }
        Ok(Some(reports))
    }

    /// Returns the data, with the rows that [`Self::find_card_owner`] reads for `cards`.
    async fn read_ahead(
        &self,
        cards: &[Result<Card, RejectedCard>],
    ) -> Result<DataView, ServiceError> {
        let data = self.service.reads.view_with(&self.needs)?;
        data.prefetch(1, || has_rows(&data, IndexList::Merged))
            .await?;
        let rows = self.overlay.over(&data, &self.service.local.store);
        let find = |card: &&Card| find_card_owner(&rows, card, |_| false).is_ok();
        data.prefetch(6 * cards.len(), || {
            cards.iter().flatten().filter(find).count()
        })
        .await?;
        Ok(data)
    }

    /// Returns the contact that the card belongs to, as far as this node knows.
    async fn find_card_owner(
        &self,
        data: &DataView,
        card: &Card,
    ) -> Result<(CardOwner, Entity), ServiceError> {
        let in_one_file = |id: &str| self.sources.has_others(id, card);
        let rows = self.overlay.over(data, &self.service.local.store);
        data.resolve(|| {
            let (owner, entity) = find_card_owner(&rows, card, in_one_file)?;
            let entity = entity.map_or_else(|| rows.contact(&owner.id), Ok)?;
            Ok((owner, entity))
        })
        .await
    }

    /// Computes the effect of the card `index` on its contact `entity`.
    fn plan(
        &mut self,
        index: usize,
        mut card: ImportedCard,
        mut entity: Entity,
    ) -> Result<(Option<PlannedCard>, CardReport), ServiceError> {
        let id = contact_id(card.owner.id.clone())?;
        let report = report(index, &card.owner, &card.card);
        let stamp = WriteStamp {
            dot: Dot::new(PLANNER, Seq::new(index as u64 + 1)),
            time: Timestamp::from_unix_ms(self.service.local.now_ms())
                .max(self.service.local.store.clock()),
            collected: None,
            region: self.service.region.as_deref().and_then(Region::from_name),
        };
        let (cells, effect) = match card.edit(&entity, stamp, |_| Ok(())) {
            Ok(edit) => edit,
            Err(error) => return Ok((None, complete(report, Err(error))?)),
        };
        let mut report = complete(report, Ok(effect))?;
        let is_dry_run = self.permit.options.is_dry_run;
        let is_unchanged = cells.is_empty();
        if is_unchanged {
            report.edited_since = !card.restores && card.owner.edited_since(&entity, &card.card);
            if !is_dry_run {
                self.written.add(&WriteReceipt::nothing(&id, &entity));
            }
        } else {
            card.planned_creation = (entity.is_empty() && !is_dry_run).then(|| cells.clone());
            entity.merge_under(None, cells);
        }
        if is_dry_run && self.previewed < PREVIEWED_CONTACTS {
            report.contact = read_contact(id.key(), &entity).map(Box::new);
            self.previewed += usize::from(report.contact.is_some());
        }
        let planned = (!is_unchanged).then_some(PlannedCard { card, entity });
        Ok((planned, report))
    }

    /// Imports cards of different contacts, and returns the ids that it has written. They share a
    /// commit, unless they are too large for one.
    async fn write(
        &mut self,
        cards: Vec<(PlannedCard, CardReport)>,
        reports: &mut Vec<CardReport>,
    ) -> Result<Vec<EntityId>, ServiceError> {
        let (cards, drafts): (Vec<_>, Vec<_>) = cards.into_iter().unzip();
        let mut writes = Vec::new();
        for PlannedCard { card, entity } in cards {
            let id = contact_id(card.owner.id.clone())?;
            self.overlay
                .insert(id.key(), &entity)
                .map_err(|error| ServiceError::file("the dry run", &error))?;
            writes.push(Write::new(id, ContactCommand::Import(Box::new(card))));
        }
        if self.permit.options.is_dry_run || writes.is_empty() {
            reports.extend(drafts);
            return Ok(Vec::new());
        }
        // The client needs the id also if only some of the writes succeed.
        if drafts.iter().any(|card| card.status == CardStatus::Created) {
            self.counts.import_id = Some(self.file.id.to_string());
            self.counts.group.clone_from(&self.file.group);
        }
        let ids = writes.iter().map(|write| write.id.clone()).collect();
        let caller = &self.permit.caller;
        let replies =
            self.service
                .writes
                .write_all(caller, &self.session, writes, &mut self.written);
        for (report, reply) in drafts.into_iter().zip(replies.await?) {
            let effect = reply.map(Reply::into_feature).map(|reply| match reply {
                Some(ContactReply::Imported(effect)) => effect,
                _ => Change::Unchanged,
            });
            reports.push(complete(report, effect)?);
        }
        Ok(ids)
    }
}
