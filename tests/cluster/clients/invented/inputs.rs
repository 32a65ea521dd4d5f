//! Builds versions, session tokens and positions that no node has returned.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use grapevine_crdt::raw::{Deadline, Dot, Origin, ReplicaId, Seq, Timestamp};
use grapevine_model::{Moment, PartitionId, Position, SessionToken};
use grapevine_util::{
    clock::{SystemClock, WallClock},
    codec,
};
use proptest::{prelude::*, sample::select};
use serde::Serialize;

pub(super) const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// The numbers that a client puts into its requests.
#[derive(Clone, Debug)]
pub(super) struct Invention {
    seq: u64,
    /// The sum of the increments in each count.
    total: i128,
    /// The distance of all times from the present.
    lead_ms: u64,
    deadline: Deadline,
    /// The age of the edits; negative for the future.
    pub(super) age_ms: i64,
    pub(super) removes: bool,
}

impl Invention {
    pub(super) const fn far_future() -> Self {
        Self {
            seq: 1 << 63,
            total: 1,
            lead_ms: DAY_MS,
            deadline: Deadline::Never,
            age_ms: 0,
            removes: true,
        }
    }

    /// Names the first `count` writes of a replica, as increments by 1.
    pub(super) fn increments(count: u64) -> Self {
        Self {
            seq: count,
            total: count.into(),
            ..Self::far_future()
        }
    }

    pub(super) fn strategy() -> impl Strategy<Value = Self> {
        (
            prop_oneof![0..12_u64, Just(1 << 63), Just(u64::MAX)],
            select(vec![i128::MIN, 0, 1, i128::MAX]),
            select(vec![0, 50_000, DAY_MS, u64::MAX]),
            select(vec![
                Deadline::At(0),
                Deadline::At(u64::MAX),
                Deadline::Never,
            ]),
            select(vec![-1_000_000_000, 0, 60_000]),
            any::<bool>(),
        )
            .prop_map(|(seq, total, lead_ms, deadline, age_ms, removes)| Self {
                seq,
                total,
                lead_ms,
                deadline,
                age_ms,
                removes,
            })
    }

    fn time(&self) -> Timestamp {
        Timestamp::from_unix_ms(SystemClock.unix_ms().saturating_add(self.lead_ms))
    }

    /// Returns a version with writes of `replicas`, and with counts for all their first epochs.
    pub(super) fn version(&self, replicas: &[ReplicaId]) -> String {
        let origins = || replicas.iter().copied().map(Origin::from);
        let dots: Vec<_> = origins().map(|origin| (origin, self.seq)).collect();
        let counts: Vec<_> = origins()
            .flat_map(|origin| (1..12_u64).map(move |epoch| (origin, epoch, self.seq, self.total)))
            .collect();
        let generation = origins()
            .next()
            .map(|origin| (self.deadline, self.time(), origin));
        version_text(&(&dots, &dots, counts, generation, self.time()))
    }

    pub(super) fn session(&self, replicas: &[ReplicaId]) -> String {
        let mut token = SessionToken::default();
        for replica in replicas {
            token.insert(PartitionId::new(7), Dot::new(*replica, Seq::new(self.seq)));
        }
        token.insert_moment(self.moment(replicas[0]));
        token.observe(self.time());
        token.to_text()
    }

    pub(super) fn position(&self, replica: ReplicaId) -> String {
        let moment = self.moment(replica);
        Position {
            moment,
            own_writes: moment.commit,
            own_checkpoints: 1,
        }
        .to_text()
    }

    fn moment(&self, replica: ReplicaId) -> Moment {
        Moment {
            origin: replica.into(),
            commit: self.seq.min((1 << 48) - 1),
        }
    }
}

/// Returns a version that names only a generation.
pub(super) fn with_generation(generation: (Deadline, Timestamp, Origin)) -> String {
    let empty_lists = [0_u8; 3];
    version_text(&(empty_lists, Some(generation), Timestamp::ZERO))
}

fn version_text(fields: &impl Serialize) -> String {
    URL_SAFE_NO_PAD.encode(codec::encode_versioned(4, fields).expect("the version is small"))
}
