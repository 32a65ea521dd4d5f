//! Lets the consensus of leases read and write the store, and responds to neighbours.

use std::{
    collections::BTreeSet,
    convert::Infallible,
    sync::{Arc, Weak},
    time::Duration,
};

use grapevine_crdt::raw::{FieldKey, ReplicaId, Value};
use grapevine_lease_consensus::{
    AcquireRequest, Fences, FencingToken, LocalData, ProposalRecords, TTL_S,
};
use grapevine_model::{Collection, EntityId, Origin, PartitionId, SessionToken, register_cell};
use grapevine_service::{Checkpoints, Service, check_lease_text, read_holder};
use grapevine_store::{Edit, Store, WriteMode, run_blocking};
use grapevine_util::{codec, future::BoxFuture};
use uuid::Uuid;

use crate::{
    floors, last_release,
    neighbour_query::{NeighbourQuery, Vectors, hash},
};

/// A proposal of voters waits this long for the members without leases.
const CONVERGENCE_WAIT: Duration = Duration::from_secs(5);

/// The data of this node, for the leases.
pub(super) struct StoredData {
    pub(super) store: Store,
    pub(super) checkpoints: Arc<Checkpoints>,
    pub(super) service: Weak<Service>,
}

impl LocalData for StoredData {
    fn fences(&self) -> BoxFuture<'_, Result<Fences, String>> {
        Box::pin(async move {
            let store = self.store.clone();
            let fences = run_blocking(move || floors::read(&store)).await;
            let fences = fences.map_err(|error| error.to_string())?;
            fences.map_err(|error| error.to_string())
        })
    }

    fn record_floor(&self, floor: FencingToken) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let result = floors::write(&self.store, floor).await;
            result.map_err(|error| error.to_string())
        })
    }

    fn proposals(&self) -> BoxFuture<'_, Result<ProposalRecords, String>> {
        Box::pin(async move { MemberRecords::PROPOSALS.read(&self.store) })
    }

    fn record_proposal(&self, record: Vec<u8>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let ours = vec![self.store.identity().store_id];
            MemberRecords::PROPOSALS
                .write(&self.store, ours, record)
                .await
        })
    }

    fn known_members(&self) -> BoxFuture<'_, Result<BTreeSet<Uuid>, String>> {
        Box::pin(async move {
            let records = MemberRecords::KNOWN.read(&self.store)?;
            Ok(records.into_iter().map(|(store, _)| store).collect())
        })
    }

    fn record_known_members(&self, stores: BTreeSet<Uuid>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let stores = Vec::from_iter(stores);
            MemberRecords::KNOWN
                .write(&self.store, stores, Vec::new())
                .await
        })
    }

    fn converge(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            match self.service.upgrade() {
                Some(service) => service.control.converged(CONVERGENCE_WAIT).await.is_ok(),
                None => false,
            }
        })
    }

    fn verify_acquisition(&self, request: &AcquireRequest) -> Option<FencingToken> {
        check_lease_text("name", &request.name).ok()?;
        check_lease_text("holder", &request.holder).ok()?;
        let holder = read_holder(&*self.store.snapshot(), &request.name).ok()?;
        let is_valid = TTL_S.contains(&(request.ttl_ms / 1_000));
        is_valid.then(|| FencingToken::new(holder.token()))
    }

    fn verify_release<'a>(
        &'a self,
        leaf: ReplicaId,
        session: &'a str,
        previous: Option<String>,
    ) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let mut own = SessionToken::from_text(session).ok()?;
            let writers = own.writes().map(|(_, dot)| Origin::from(dot.replica));
            let mut others: BTreeSet<_> = writers
                .chain(own.moments().map(|moment| moment.origin))
                .collect();
            others.remove(&Origin::from(leaf));
            own.retain(|origin| !others.contains(&origin));
            // For other members, the previous release and the data of this hub replace the claims.
            let mut verified = last_release::parse(previous.as_deref());
            verified.retain(|origin| others.contains(&origin));
            if !others.is_empty() {
                // A full disk must not stop the leases.
                let _disk_full = self.checkpoints.cover_current_cut(&mut verified).await;
            }
            verified.join(&own);
            verified.to_short_text().or_else(|| own.to_short_text())
        })
    }

    fn respond<'a>(&'a self, query: &'a [u8]) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        Box::pin(async move {
            let response = match codec::decode(query).map_err(|error| error.to_string())? {
                NeighbourQuery::Vectors(hashes) => {
                    let snapshot = self.store.snapshot();
                    let vectors = hashes.into_iter().take(PartitionId::all().len());
                    let vectors = vectors.filter_map(|(partition, theirs)| {
                        let vector = &snapshot.state().partition(partition).vector;
                        (hash(vector) != theirs).then(|| (partition, vector.clone()))
                    });
                    codec::encode(&vectors.collect::<Vectors>())
                }
                NeighbourQuery::Everything => {
                    let mut token = SessionToken::default();
                    let result = self.checkpoints.cover_current_cut(&mut token).await;
                    result.map_err(|error| error.to_string())?;
                    codec::encode(&token.to_text())
                }
            };
            response.map_err(|error| error.to_string())
        })
    }
}

/// Records about members, for the command that names the voters. Each kind is one entity beside the
/// fences, so every node has it. The entity has one register for the store of each member.
///
/// A kind is identified by the key of its entity. The key has a control character, so it
/// cannot collide with the name of a lease.
#[derive(Clone, Copy)]
struct MemberRecords(&'static str);

impl MemberRecords {
    /// The last ensemble that each member has proposed.
    const PROPOSALS: Self = Self("\tproposals");
    /// An empty record for each member that was on the lists of all others.
    const KNOWN: Self = Self("\tknown");

    fn read(self, store: &Store) -> Result<Vec<(Uuid, Vec<u8>)>, String> {
        let entity = store.snapshot().entity(&self.id());
        let entity = entity
            .map_err(|error| error.to_string())?
            .unwrap_or_default();
        let records = entity.fields().filter_map(|(key, field)| {
            let FieldKey::Register(member) = key else {
                return None;
            };
            Some((member.parse().ok()?, field.winner().bytes()?.to_vec()))
        });
        Ok(records.collect())
    }

    /// Replaces the record of each of `members` by `record`.
    async fn write(self, store: &Store, members: Vec<Uuid>, record: Vec<u8>) -> Result<(), String> {
        let put = move |edit: Edit<'_>| {
            let cells = members.iter().map(|member| {
                let field = FieldKey::Register(member.to_string().into());
                register_cell(field, Value::Bytes(record.clone()), edit.dot, edit.time)
            });
            Ok::<_, Infallible>((cells.collect(), ()))
        };
        let result = store.write(WriteMode::Background, self.id(), put).await;
        result.map_err(|error| error.to_string())
    }

    fn id(self) -> EntityId {
        EntityId::new(Collection::Fences, self.0).expect("the key is short")
    }
}
