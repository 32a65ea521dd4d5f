//! Each call of the service also carries the hybrid logical clock, in both directions, and a
//! compact form of long version vectors.

use std::cell::LazyCell;

use grapevine_cluster::calls::Call;
use grapevine_crdt::raw::Timestamp;
use grapevine_data::{ServiceError, cbor::Cbor};
use grapevine_store::{CompactWrites, RequiredWrites, State};
use serde::{Deserialize, Serialize};

/// A call that the service of one node sends to that of another. Its handler returns
/// [`ServiceError::NotReplica`] if it has done nothing and another replica should get the call.
pub trait ServiceCall: Call<Error = ServiceError> {
    /// Returns the fields whose vectors are sent in compact form. All others are sent whole.
    fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
        Vec::new()
    }
}

/// A [`ServiceCall`] on its way.
#[derive(Serialize, Deserialize)]
pub(super) struct Request<C> {
    pub(super) clock: Timestamp,
    /// The vectors that were taken out of `call`, for each of its [`ServiceCall::required_writes`].
    compact: Vec<CompactWrites>,
    pub(super) call: C,
}

/// The result of a handler, with the clock of its node. An error can contain types of the HTTP API.
pub type Response<T> = (Timestamp, Result<T, Cbor<ServiceError>>);

/// The receiver cannot resolve a compact vector, so it has not run the call.
#[derive(Serialize, Deserialize)]
pub(super) struct UnknownVector;

impl<C: ServiceCall> Call for Request<C> {
    const NAME: &'static str = C::NAME;
    type Response = Response<C::Response>;
    type Error = UnknownVector;
}

impl<C: ServiceCall> Request<C> {
    /// Makes the long vectors of `call` compact. Also returns them whole, for [`Self::restore`].
    pub(super) fn new(
        mut call: C,
        clock: Timestamp,
        known: impl FnOnce() -> State,
    ) -> (Self, Vec<RequiredWrites>) {
        // Most calls have no long vector.
        let known = LazyCell::new(known);
        let fields = call.required_writes().into_iter();
        let long: Vec<_> = fields.map(RequiredWrites::take_long).collect();
        let compact = long.iter().map(|writes| {
            if writes.0.is_empty() {
                CompactWrites::default()
            } else {
                CompactWrites::new(writes, &known)
            }
        });
        let request = Self {
            clock,
            compact: compact.collect(),
            call,
        };
        (request, long)
    }

    /// Puts the whole vectors back into the call.
    pub(super) fn restore(&mut self, long: Vec<RequiredWrites>) {
        self.compact.clear();
        for (field, writes) in self.call.required_writes().into_iter().zip(long) {
            field.0.extend(writes.0);
        }
    }

    /// Returns the call with whole vectors. Their old entries come from `ours`.
    pub(super) fn resolve(mut self, ours: &State) -> Result<C, UnknownVector> {
        let fields = self.call.required_writes().into_iter();
        for (field, compact) in fields.zip(&self.compact) {
            let writes = compact.resolve(ours).ok_or(UnknownVector)?;
            field.0.extend(writes.0);
        }
        Ok(self.call)
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::{ReplicaId, Seq, VersionVector};
    use grapevine_model::{PartitionId, PartitionState};

    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Wait(RequiredWrites);

    impl Call for Wait {
        const NAME: &'static str = "wait";
        type Response = ();
        type Error = ServiceError;
    }

    impl ServiceCall for Wait {
        fn required_writes(&mut self) -> Vec<&mut RequiredWrites> {
            vec![&mut self.0]
        }
    }

    #[test]
    fn a_handler_gets_all_vectors_of_a_call_or_does_not_run() {
        let entry = |replica: u128| (ReplicaId::from_bytes(replica.to_be_bytes()), Seq::new(3));
        let vector = |entries| (1..=entries).map(entry).collect::<VersionVector>();
        let [long, short] = [7, 8].map(PartitionId::new);
        let needs = RequiredWrites([(long, vector(5_000)), (short, vector(2))].into());
        let mut partition = PartitionState::default();
        partition.join(&vector(5_000));
        let mut known = State::default();
        known.set(long, partition);
        let send = || Request::new(Wait(needs.clone()), Timestamp::ZERO, || known.clone());

        assert!(send().0.resolve(&known).is_ok_and(|call| call.0 == needs));
        let empty = State::default();
        assert!(send().0.resolve(&empty).is_err());
        let (mut request, whole) = send();
        request.restore(whole);
        assert!(request.resolve(&empty).is_ok_and(|call| call.0 == needs));
    }
}
