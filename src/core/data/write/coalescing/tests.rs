//! Counts with idempotency keys that share a write, on nodes in memory.

use std::sync::LazyLock;

use grapevine_crdt::raw::{PnCounterView, ReplicaId, VersionVector};
use grapevine_model::{Claim, Collection, EntityId, IdempotencyKey, Op, StoreHooks};
use grapevine_store::{BatchWriter, DeltaBudget, MemoryRows, State, WriteBatch, read_delta};

use crate::{
    CommitContext, CounterCommand, Features, HotKeys, Lifetime, Outcome, Reply, RequestContext,
    Write, WriteReceipt, idempotency::corrected::with_corrections, run_all,
};

static EMPTY: LazyLock<MemoryRows> = LazyLock::new(MemoryRows::default);

fn id() -> EntityId {
    EntityId::new(Collection::Counters, "sold").expect("a valid key")
}

/// Returns a count. The key 0 stands for none.
fn count(key: u8, by: i128) -> CounterCommand {
    let key = (key > 0).then_some(IdempotencyKey {
        is_short_lived: false,
        digest: [key; 14],
        fingerprint: 0,
    });
    let lifetime = Lifetime::Keep;
    CounterCommand::Count { by, key, lifetime }
}

struct Node {
    batch: WriteBatch<'static>,
    replica: ReplicaId,
}

impl Node {
    fn new(number: u8) -> Self {
        Self {
            batch: WriteBatch::new(&*EMPTY, State::default(), StoreHooks::CORE),
            replica: ReplicaId::from_bytes([number; 16]),
        }
    }

    fn commit(&mut self, commands: &[CounterCommand]) -> Vec<Outcome> {
        let context = CommitContext {
            request: RequestContext {
                idempotency_lifetime_ms: 60_000,
                ..RequestContext::default()
            },
            features: Features::new(&[]),
        };
        let writes = commands
            .iter()
            .map(|command| Ok(Write::new(id(), command.clone())));
        BatchWriter::scope(&mut self.batch, self.replica, 1, |batch| {
            let mut keys = HotKeys::default();
            let mut result = run_all(
                writes.collect(),
                batch,
                usize::MAX,
                None,
                |index, write, batch, bytes| keys.run((0, index), write, &context, batch, bytes),
            );
            keys.finish(batch, std::slice::from_mut(&mut result));
            result.replies
        })
    }

    /// Stores all cells of `peer`. With `only`, it is one page of a pull that has not ended.
    fn pull(&mut self, peer: &Self, only: Option<Collection>) {
        let partition = id().partition();
        let state = peer.batch.state();
        let budget = DeltaBudget {
            entities: usize::MAX,
            bytes: usize::MAX,
        };
        let base = VersionVector::default();
        let page = read_delta(
            &peer.batch,
            partition,
            state.partition(partition),
            &base,
            None,
            budget,
        );
        let page = page.expect("the rows are valid");
        let mut op = Op::from_claim(partition, Claim::Nothing);
        op.entities = page.entities;
        if let Some(only) = only {
            op.entities.retain(|entity| entity.id.collection() == only);
        } else {
            op.claim = Claim::Absorb {
                vector: page.vector,
                frontier: page.frontier.expect("the page is the last"),
            };
        }
        self.batch.apply(op, state.clock()).expect("a valid delta");
    }

    /// Returns the corrected value.
    fn read(&self) -> i128 {
        let state = self.batch.state();
        let stored = self.batch.entity(&id()).expect("a valid row");
        let entity = with_corrections((&self.batch, state), &id(), &stored).expect("valid rows");
        PnCounterView::new(&entity, 1).value()
    }
}

fn replies(outcomes: Vec<Outcome>) -> String {
    let replies: Vec<Result<Reply, _>> = outcomes
        .into_iter()
        .map(|outcome| outcome.map(|(reply, _)| reply))
        .collect();
    format!("{replies:?}")
}

#[test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
fn commands_in_one_commit_and_their_retries_get_the_same_replies_as_one_by_one() {
    let choices = [
        count(0, 1),
        count(1, 2),
        count(1, 3),
        count(2, -2),
        CounterCommand::Reset,
    ];
    for number in 0..choices.len().pow(4) {
        let choose = |digit| choices[number / choices.len().pow(digit) % choices.len()].clone();
        let commands = [0, 1, 2, 3].map(choose);
        let [mut shared, mut alone] = [1, 2].map(Node::new);
        for _attempt in 0..2 {
            let expected = commands.chunks(1).flat_map(|one| alone.commit(one));
            let expected = replies(expected.collect());
            assert_eq!(replies(shared.commit(&commands)), expected, "{commands:?}");
            assert_eq!(shared.read(), alone.read(), "{commands:?}");
        }
    }
}

#[test]
fn the_receipts_of_a_shared_count_cover_its_write_and_all_records() {
    let outcomes = Node::new(1).commit(&[1, 2, 3, 4].map(|key| count(key, 1)));
    let last_seqs = outcomes.iter().flatten().filter_map(|(_, receipts)| {
        let dots = receipts.iter().flat_map(WriteReceipt::dots);
        dots.map(|(_, dot)| dot.seq.get()).max()
    });
    // One count and its record, then the sum and three records.
    assert_eq!(last_seqs.collect::<Vec<_>>(), [2, 6, 6, 6]);
}

#[test]
fn only_the_duplicates_in_a_shared_write_are_subtracted_also_after_a_reset() {
    let [mut ann, mut bob, mut cy] = [1, 2, 3].map(Node::new);
    ann.commit(&[count(0, 1), count(1, 2), count(2, 4), count(3, 8)]);
    bob.commit(&[count(0, 16), count(2, 4), count(4, 32), count(1, 2)]);
    cy.pull(&ann, None);
    cy.commit(&[CounterCommand::Reset]);
    ann.pull(&bob, None);
    assert_eq!(ann.read(), 63);
    ann.pull(&cy, None);
    assert_eq!(ann.read(), 48);
}

#[test]
fn a_duplicate_is_subtracted_in_whichever_order_its_count_and_its_record_arrive() {
    use Collection::{Counters, IdempotencyKeys as Records};
    for (first, second, between) in [(Counters, Records, 10), (Records, Counters, 5)] {
        let [mut ann, mut bob] = [1, 2].map(Node::new);
        ann.commit(&[count(1, 5)]);
        bob.commit(&[count(1, 5)]);
        ann.pull(&bob, Some(first));
        assert_eq!(ann.read(), between);
        ann.pull(&bob, Some(second));
        assert_eq!(ann.read(), 5);
        ann.pull(&bob, None);
        assert_eq!(ann.read(), 5);
    }
}
