//! A node in memory: the real commands on the real storage kernel, without threads or a disk.

mod maps;

use std::{
    convert::Infallible,
    sync::{Arc, LazyLock},
};

use grapevine_contacts::{
    ContactCommand, ContactDraft, STORE_HOOKS, conflicts::conflicts, read_contact,
};
use grapevine_crdt::raw::{Entity, OrMapView, PnCounterView, Rank, ReplicaId, VersionVector};
use grapevine_model::{
    Claim, Collection, EntityId, IdempotencyKey, Op, RejoinBuilder, RejoinCause, kv::KeyValue,
    set::SetKey,
};
use grapevine_redis::keyspace::{ExpiryCondition, KeyOperation, KeyReply, KeysCommand, KeysReply};
use grapevine_service::{
    Command, CommitContext, CounterCommand, EncodedWrite, ExcessBytes, Features, KvCommand,
    Lifetime, MapCommand, RecordPlan, RecoverCommand, Reply, RequestContext, ReturnPreference,
    ServiceError, SetCleanUp, SetCommand, Tags, Write, cbor, read_set,
};
use grapevine_store::{
    BatchWriter, DeltaBudget, Snapshot, Store, StoreOptions, WriteBatch, read_delta, read_state,
};
use grapevine_util::clock::SystemClock;
use serde_json::{Value, json};

use super::reference::{DataType, EventSet, NAMES, NEVER, Name, Operation, Visible};

pub(super) const KEY: &str = "k";

const ONE_PAGE: DeltaBudget = DeltaBudget {
    entities: usize::MAX,
    bytes: usize::MAX,
};

/// An empty store. Each node is a write batch on top of it that is never committed.
static EMPTY: LazyLock<Arc<Snapshot>> = LazyLock::new(|| {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = Store::open(
        StoreOptions::new(directory.path(), STORE_HOOKS),
        Arc::new(SystemClock),
    );
    Box::leak(Box::new(store.expect("a new store opens"))).snapshot()
});

/// The protocol whose commands a client uses, where both have the operation.
#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    Http,
    Redis,
}

pub(super) struct Node {
    data_type: DataType,
    pub(super) batch: WriteBatch<'static>,
    pub(super) replica: u8,
    /// The events that the node has received.
    pub(super) known: EventSet,
    pub(super) is_evicted: bool,
}

fn id(collection: Collection) -> EntityId {
    EntityId::new(collection, KEY).expect("a valid key")
}

fn set_key() -> SetKey {
    SetKey::new(KEY).expect("a valid key")
}

impl Node {
    pub(super) fn new(data_type: DataType, replica: u8) -> Self {
        let batch = WriteBatch::new(&**EMPTY, EMPTY.state().clone(), STORE_HOOKS);
        Self {
            data_type,
            batch,
            replica,
            known: EventSet::new(),
            is_evicted: false,
        }
    }

    /// Returns the id of the entity that has the field or the member `name`.
    pub(super) fn id(&self, name: Name) -> EntityId {
        match self.data_type {
            DataType::KeyValue => id(Collection::Kv),
            DataType::Map => id(Collection::Maps),
            DataType::Set => set_key().member_id(name.as_bytes()),
            DataType::Counter => id(Collection::Counters),
            DataType::Contact => id(Collection::Contacts),
        }
    }

    /// Returns the ids of all entities that the key can have.
    pub(super) fn ids(&self) -> Vec<EntityId> {
        let lifetimes = (self.data_type == DataType::Set).then(|| set_key().id());
        lifetimes
            .into_iter()
            .chain(NAMES.map(|name| self.id(name)))
            .collect()
    }

    pub(super) fn entity(&self, name: Name) -> Entity {
        self.batch.entity(&self.id(name)).expect("the row is valid")
    }

    pub(super) fn vector(&self) -> &VersionVector {
        &self.batch.state().partition(self.id("").partition()).vector
    }

    pub(super) fn run(&mut self, write: Write, now_ms: u64) -> Result<Reply, ServiceError> {
        let context = CommitContext {
            request: RequestContext {
                now_ms,
                // Keys expire only in `Self::correct`.
                idempotency_lifetime_ms: u64::from(u32::MAX) * 1_000,
                ..RequestContext::default()
            },
            features: Features::new(&[grapevine_contacts::FEATURE, grapevine_redis::FEATURE]),
        };

        // Each second node gets its writes from a coordinator. Offline edits share their list of
        // earlier writes with the test, so they stay as they are.
        let write =
            if self.replica.is_multiple_of(2) && !matches!(write.command, Command::Offline(_)) {
                let bytes = cbor::to_vec(&EncodedWrite::new(write)?)?;
                cbor::decode::<EncodedWrite>(&bytes)?.decode(&context.features)?
            } else {
                write
            };
        let replica = ReplicaId::from_bytes([self.replica; 16]);
        BatchWriter::scope(&mut self.batch, replica, now_ms, |batch| {
            write
                .run(&context, batch, &mut 0, None)
                .map(|(reply, _)| reply)
        })
    }

    /// Runs the command for `operation`. Returns false if it adds to a text.
    pub(super) fn apply(&mut self, operation: &Operation, protocol: Protocol, now_ms: u64) -> bool {
        let http = || http_command(self.data_type, operation);
        let redis = || {
            let operation = redis_operation(self.data_type, operation)?;
            Some(Command::from(KeysCommand(vec![(
                id(Collection::Kv),
                operation,
            )])))
        };
        let command = match protocol {
            Protocol::Http => http().or_else(redis),
            Protocol::Redis => redis().or_else(http),
        };
        let mut write = Write::new(self.id(""), command.expect("the type has this operation"));
        if let Operation::AddToExisting(..) = operation {
            write.preconditions.if_match = Some(Tags::Any);
        }
        match self.run(write, now_ms) {
            Ok(reply) => {
                !matches!(reply.as_feature(), Some(KeysReply::Keys(replies)) if matches!(replies[0], KeyReply::NotAdded(_)))
            }
            Err(ServiceError::NotFound(_)) => true,
            Err(ServiceError::Conflict { .. }) => false,
            Err(error) => panic!("{operation:?} failed: {error}"),
        }
    }

    pub(super) fn recover(&mut self, backup: &Entity, overwrite: bool, now_ms: u64) {
        let backup = backup.clone();
        let command = Command::Recover(Box::new(RecoverCommand { backup, overwrite }));
        self.run(Write::new(self.id(""), command), now_ms)
            .expect("the recovery succeeds");
    }

    /// Pulls everything that this node lacks from `peer`.
    pub(super) fn pull(&mut self, peer: &Self) {
        let partition = self.id("").partition();
        let state = peer.batch.state();
        let page = read_delta(
            &peer.batch,
            partition,
            state.partition(partition),
            self.vector(),
            None,
            ONE_PAGE,
        );
        let page = page.expect("the rows are valid");
        let claim = Claim::Absorb {
            vector: page.vector,
            frontier: page.frontier.expect("the page is the last"),
        };
        let op = Op {
            partition,
            entities: page.entities,
            claim,
        };
        for cell in op.entities.iter().flat_map(|entity| &entity.cells) {
            assert_eq!(cell.check(), Ok(()), "{cell:?}");
        }
        self.batch
            .apply(op, state.clock())
            .expect("the delta is valid");
        self.known.extend(&peer.known);
    }

    /// Returns from an eviction, with the whole state of `peer`.
    pub(super) fn rejoin(&mut self, peer: &Self, cause: RejoinCause) {
        let partition = self.id("").partition();
        let state = peer.batch.state();
        let theirs = state.partition(partition);
        let page = read_state(
            &peer.batch,
            (partition, theirs),
            None,
            self.vector(),
            None,
            ONE_PAGE,
        );
        let page = page.expect("the rows are valid");
        let mut builder = RejoinBuilder::new(cause);
        let cells = Op {
            entities: builder.add(page.entities),
            ..Op::from_claim(partition, Claim::Nothing)
        };
        let ours = &self.batch.state().partition(partition).frontier;
        let finish = builder.finish(partition, page.vector, &page.frontier, ours);
        let replica = ReplicaId::from_bytes([self.replica; 16]);
        for op in [cells, finish] {
            let applied = self.batch.apply_as(op, state.clock(), || replica);
            applied.expect("the state is valid");
        }
        self.known.extend(&peer.known);
        self.is_evicted = false;
    }

    /// Removes what had expired by `before_ms`. Returns true if there was anything.
    pub(super) fn clean_up(&mut self, stable: &VersionVector, before_ms: u64) -> bool {
        let replica = ReplicaId::from_bytes([self.replica; 16]);
        if self.data_type == DataType::Set {
            let mut clean_up = SetCleanUp::new(set_key(), stable.clone(), before_ms);
            let before = self.vector().clone();
            BatchWriter::scope(&mut self.batch, replica, before_ms, |batch| {
                while !clean_up.step(batch, &mut 1).expect("the rows are valid") {}
            });
            return *self.vector() != before;
        }
        let written = self.batch.write(&self.id(""), replica, before_ms, |edit| {
            Ok::<_, Infallible>(if self.data_type == DataType::Counter {
                PnCounterView::new(edit.entity, before_ms).clean_up(
                    stable,
                    &[].into(),
                    0,
                    edit.dot,
                    edit.time,
                )
            } else {
                OrMapView::new(edit.entity).clean_up(
                    stable,
                    &[].into(),
                    before_ms,
                    edit.dot,
                    edit.time,
                )
            })
        });
        matches!(written.expect("the row is valid"), Ok(Some(_)))
    }

    /// Corrects the counter, and deletes the idempotency records that are `stable`.
    pub(super) fn correct(&mut self, stable: VersionVector) {
        let state = self.batch.state().clone();
        let stable = [(self.id("").partition(), stable)].into();
        let plan = RecordPlan::new(
            (&self.batch, &state),
            &stable,
            [&state.cut(); 2],
            u64::MAX,
            &ExcessBytes::default(),
        );
        let mut plan = plan.expect("the rows are valid");
        for (id, mut correction) in plan.corrections(&self.batch, &state) {
            let replica = ReplicaId::from_bytes([self.replica; 16]);
            let written = self.batch.write(&id, replica, 0, |edit| {
                correction.cell.dot = edit.dot;
                correction.cell.rank = Rank::at(edit.time);
                Ok::<_, Infallible>(vec![correction])
            });
            assert!(written.is_ok());
        }
        for op in plan.deletions(&state) {
            assert!(self.batch.apply(op, state.clock()).is_ok());
        }
    }

    pub(super) fn collect_garbage(&mut self, stable: VersionVector) {
        let claim = Claim::Collect {
            stable,
            ids: self.ids(),
        };
        let op = Op {
            partition: self.id("").partition(),
            entities: Vec::new(),
            claim,
        };
        self.batch
            .apply(op, self.batch.state().clock())
            .expect("the rows are valid");
    }

    pub(super) fn visible(&self, now_ms: u64) -> Option<Visible> {
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("the value is a text");
        let entity = self.entity("");
        let mut visible = Visible::default();
        match self.data_type {
            DataType::KeyValue => {
                let value = KeyValue::read(&entity, now_ms)?;
                visible
                    .values
                    .insert(String::new(), text(value.bytes.to_vec()));
                visible.deadline = value.expires_ms;
            }
            DataType::Map => return maps::visible(&entity, now_ms),
            DataType::Set => {
                let state = read_set(&self.batch, &set_key(), now_ms).expect("the rows are valid");
                let members = NAMES
                    .into_iter()
                    .filter(|name| state.contains(&self.entity(name)));
                visible
                    .values
                    .extend(members.map(|name| (name.to_owned(), String::new())));
                assert_eq!(state.size(), visible.values.len() as u64);
                visible.values.first_key_value()?;
                visible.deadline = state.expires_ms();
            }
            DataType::Counter => {
                let counter =
                    Some(PnCounterView::new(&entity, now_ms)).filter(PnCounterView::exists)?;
                visible.deadline = counter.expires_ms();
                visible
                    .values
                    .insert(String::new(), counter.value().to_string());
            }
            DataType::Contact => {
                let contact = json!(read_contact(KEY, &entity)?);
                let field = |name: &str, value: &Value| {
                    NAMES
                        .contains(&name)
                        .then_some((name.to_owned(), value.as_str()?.to_owned()))
                };
                visible
                    .values
                    .extend(NAMES.iter().filter_map(|name| field(name, &contact[name])));
                visible.conflicts.extend(
                    conflicts(&entity)
                        .iter()
                        .filter_map(|conflict| field(&conflict.field, &conflict.lost.value)),
                );
            }
        }
        Some(visible)
    }
}

fn expires_ms(deadline: u64) -> Option<u64> {
    (deadline != NEVER).then_some(deadline)
}

fn object(values: &[(Name, String)]) -> serde_json::Map<String, Value> {
    values
        .iter()
        .map(|(name, value)| ((*name).to_owned(), json!(value)))
        .collect()
}

fn http_command(data_type: DataType, operation: &Operation) -> Option<Command> {
    let lifetime = |deadline| Lifetime::Set(expires_ms(deadline));
    Some(match (data_type, operation.clone()) {
        (DataType::KeyValue, Operation::Put(values, deadline)) => {
            let encoded = grapevine_model::kv::encode("a/b", values[0].1.as_bytes(), None);
            KvCommand::Put(encoded.expect("a valid value"), lifetime(deadline)).into()
        }
        (DataType::KeyValue, Operation::Add(_, by)) => KvCommand::Add(by, Lifetime::Keep).into(),
        (DataType::KeyValue, Operation::Expire(deadline)) => {
            KvCommand::Expire(lifetime(deadline)).into()
        }
        (DataType::KeyValue, Operation::Delete) => KvCommand::Delete.into(),
        (DataType::Map, Operation::Put(values, deadline)) => MapCommand::Put {
            fields: object(&values),
            lifetime: lifetime(deadline),
            returns: ReturnPreference::default(),
        }
        .into(),
        (DataType::Map, Operation::PutRecord(Value::Object(fields))) => MapCommand::Put {
            fields,
            lifetime: lifetime(NEVER),
            returns: ReturnPreference::default(),
        }
        .into(),
        (DataType::Map, Operation::Patch(Value::Object(patch))) => MapCommand::Patch {
            patch,
            lifetime: Lifetime::Keep,
            returns: ReturnPreference::default(),
        }
        .into(),
        (DataType::Map, Operation::Add(name, by) | Operation::AddToExisting(name, by)) => {
            MapCommand::Add(name.into(), by, Lifetime::Keep).into()
        }
        (DataType::Map, Operation::Remove(name)) => MapCommand::Patch {
            patch: [(name.to_owned(), serde_json::Value::Null)]
                .into_iter()
                .collect(),
            lifetime: Lifetime::Keep,
            returns: ReturnPreference::default(),
        }
        .into(),
        (DataType::Map, Operation::Delete) => MapCommand::Delete.into(),
        (DataType::Map, Operation::Expire(deadline)) => MapCommand::Patch {
            patch: object(&[]),
            lifetime: lifetime(deadline),
            returns: ReturnPreference::default(),
        }
        .into(),
        (DataType::Set, Operation::Set(name, _)) => SetCommand::Patch {
            key: set_key(),
            add: vec![name.into()],
            remove: Vec::new(),
            lifetime: Lifetime::Keep,
        }
        .into(),
        (DataType::Set, Operation::Remove(name)) => SetCommand::Patch {
            key: set_key(),
            add: Vec::new(),
            remove: vec![name.into()],
            lifetime: Lifetime::Keep,
        }
        .into(),
        (DataType::Counter, Operation::Expire(deadline)) => {
            CounterCommand::Expire(lifetime(deadline)).into()
        }
        (DataType::Counter, Operation::Add(_, by) | Operation::AddOnce(by)) => {
            CounterCommand::Count {
                by: by.into(),
                key: matches!(operation, Operation::AddOnce(_)).then(|| IdempotencyKey {
                    digest: [by.to_le_bytes()[0]; 14],
                    fingerprint: 0,
                    is_short_lived: false,
                }),
                lifetime: Lifetime::Keep,
            }
            .into()
        }
        (DataType::Counter, Operation::Remove(_)) => CounterCommand::Reset.into(),
        (DataType::Counter, Operation::Delete) => CounterCommand::Delete.into(),
        (DataType::Contact, Operation::Put(mut values, _)) => {
            values.push(("name", "Ada".to_owned()));
            let draft = ContactDraft::from_json(Some(KEY), &object(&values).into());
            ContactCommand::Put(Box::new(draft.expect("a valid contact"))).into()
        }
        (DataType::Contact, Operation::Set(name, value)) => {
            ContactCommand::Patch(json!({ name: value })).into()
        }
        (DataType::Contact, Operation::Remove(name)) => {
            ContactCommand::Patch(json!({ name: null })).into()
        }
        (DataType::Contact, Operation::Delete) => ContactCommand::Delete.into(),
        _ => return None,
    })
}

fn redis_operation(data_type: DataType, operation: &Operation) -> Option<KeyOperation> {
    let change =
        |name: Name, value| KeyOperation::change_fields([(name.into(), value)].into_iter());
    Some(match (data_type, operation.clone()) {
        (DataType::Contact, _) => return None,
        (_, Operation::Delete) => KeyOperation::Delete,
        (_, Operation::Expire(NEVER)) => KeyOperation::Expire {
            expires_ms: None,
            only_if: ExpiryCondition::Expires,
        },
        (_, Operation::Expire(deadline)) => KeyOperation::Expire {
            expires_ms: Some(deadline),
            only_if: ExpiryCondition::Always,
        },
        (DataType::KeyValue, Operation::Put(values, deadline)) => {
            KeyOperation::set(values[0].1.as_bytes(), expires_ms(deadline), None).ok()?
        }
        (DataType::KeyValue, Operation::Add(_, by)) => KeyOperation::Add(by),
        (DataType::Map, Operation::Set(name, value)) => change(name, Some(value.into())).ok()?,
        (DataType::Map, Operation::Add(name, by)) => KeyOperation::AddToField(name.into(), by),
        (DataType::Map, Operation::Remove(name)) => change(name, None).ok()?,
        (DataType::Set, Operation::Set(name, _)) => {
            KeyOperation::AddMembers(set_key(), vec![name.into()])
        }
        (DataType::Set, Operation::Remove(name)) => {
            KeyOperation::RemoveMembers(set_key(), vec![name.into()])
        }
        _ => return None,
    })
}
