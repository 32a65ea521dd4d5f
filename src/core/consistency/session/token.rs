//! A session token names the writes of a client. The client sends it with each request, and a node
//! serves the request only when it has these writes.
//!
//! The token has the highest `seq` for each partition and incarnation. A node compares these with
//! its version vectors: if a vector covers a write, the node has that write or one that replaced
//! it.
//!
//! When the token would grow too long, it names *moments* instead. A moment stands for all writes
//! that an incarnation had at one of its commits. Other nodes find these writes in a checkpoint of
//! that incarnation, at or after the commit.

use std::collections::BTreeMap;

use grapevine_crdt::raw::{Dot, Origin, Seq, Timestamp, VersionVector};
use grapevine_util::codec;

use super::{
    Moment, PartitionId, packed_writes,
    token_text::{self, InvalidOpaqueToken},
};

const FORMAT: u8 = 2;

/// The maximum length of a session token, in bytes before base64. These are 500 characters, so
/// that a response fits the buffer of every proxy.
pub const MAX_SESSION_TOKEN_BYTES: usize = 375;

/// The writes of a session.
///
/// ```
/// use grapevine_consistency::session::{PartitionId, SessionToken};
/// use grapevine_crdt::raw::{Dot, ReplicaId, Seq, VersionVector};
///
/// let (partition, replica) = (PartitionId::new(7), ReplicaId::from_bytes([1; 16]));
/// let mut token = SessionToken::default();
/// token.insert(partition, Dot::new(replica, Seq::new(3)));
/// let read = SessionToken::from_text(&token.to_text())?;
/// assert_eq!(read, token);
/// let behind: VersionVector = [(replica, Seq::new(1))].into_iter().collect();
/// assert_eq!(read.lacking(|_| &behind), 2);
/// # Ok::<(), grapevine_consistency::session::token_text::InvalidOpaqueToken>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionToken {
    /// The last write of each partition and replica, sorted. Each request of a session reads and
    /// writes all of them, so they are a plain list.
    writes: Vec<(PartitionId, Dot)>,
    moments: BTreeMap<Origin, Moment>,
    time: Option<Timestamp>,
}

impl SessionToken {
    /// Reads the text that [`Self::to_text`] writes.
    pub fn from_text(text: &str) -> Result<Self, InvalidOpaqueToken> {
        let bytes = token_text::from_base64(text, MAX_SESSION_TOKEN_BYTES)?;
        Self::decode(&bytes).ok_or(InvalidOpaqueToken::Unreadable)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let body = bytes.strip_prefix(&[FORMAT])?;
        let mut token = Self::default();
        // A write that is alone in its partition takes at least 4 bytes.
        token.writes.reserve(body.len() / 4);
        let rest = packed_writes::decode(body, |partition, dot| token.push(partition, dot))?;
        let (moments, time): (Vec<Moment>, Option<Timestamp>) = codec::decode(rest).ok()?;
        token.time = time;
        for moment in moments {
            token.insert_moment(moment);
        }
        Some(token)
    }

    /// Like [`Self::insert`], but needs no search if the write sorts after all others.
    fn push(&mut self, partition: PartitionId, dot: Dot) {
        let is_last = self
            .writes
            .last()
            .is_none_or(|(id, last)| (*id, last.replica) < (partition, dot.replica));
        if is_last && dot.seq > Seq::ZERO {
            self.writes.push((partition, dot));
        } else {
            self.insert(partition, dot);
        }
    }

    /// Writes the token as text, in visible ASCII that needs no escaping in a URL.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut bytes = Vec::with_capacity(MAX_SESSION_TOKEN_BYTES);
        bytes.push(FORMAT);
        packed_writes::encode(&self.writes, &mut bytes);
        let moments: Vec<Moment> = self.moments().collect();
        codec::encode_into(&(moments, self.time), &mut bytes)
            .expect("a token is far below the size limit of the codec");
        token_text::to_base64(&bytes)
    }

    /// Returns an upper bound of the timestamps of the session's writes. Only a sharded cluster
    /// records it. There, a node that has none of these writes may store the next write as a hint,
    /// and needs this time to order the hint after them.
    #[must_use]
    pub const fn time(&self) -> Option<Timestamp> {
        self.time
    }

    /// Raises [`Self::time`].
    pub fn observe(&mut self, time: Timestamp) {
        self.time = self.time.max(Some(time));
    }

    /// Returns the text of the token, unless it is too long.
    #[must_use]
    pub fn to_short_text(&self) -> Option<String> {
        Some(self.to_text()).filter(|text| text.len() <= MAX_SESSION_TOKEN_BYTES / 3 * 4)
    }

    /// Adds one write.
    pub fn insert(&mut self, partition: PartitionId, dot: Dot) {
        let key = |(partition, dot): &(PartitionId, Dot)| (*partition, dot.replica);
        match self
            .writes
            .binary_search_by_key(&(partition, dot.replica), key)
        {
            Ok(index) => self.writes[index].1 = self.writes[index].1.max(dot),
            Err(index) if dot.seq > Seq::ZERO => self.writes.insert(index, (partition, dot)),
            Err(_) => {}
        }
    }

    /// Adds everything that an incarnation held at a moment.
    pub fn insert_moment(&mut self, moment: Moment) {
        let current = self.moments.entry(moment.origin).or_insert(moment);
        current.commit = current.commit.max(moment.commit);
    }

    /// Returns the writes that the token names by their dots, sorted.
    pub fn writes(&self) -> impl Iterator<Item = (PartitionId, Dot)> {
        self.writes.iter().copied()
    }

    /// Returns the moments. A node needs all their writes to serve the session.
    pub fn moments(&self) -> impl Iterator<Item = Moment> + '_ {
        self.moments.values().copied()
    }

    /// Removes the moment of this incarnation.
    pub fn forget_moment(&mut self, origin: Origin) {
        self.moments.remove(&origin);
    }

    /// Keeps only the writes and the moments of the incarnations for which `keep` returns true.
    pub fn retain(&mut self, keep: impl Fn(Origin) -> bool) {
        self.moments.retain(|origin, _| keep(*origin));
        self.writes.retain(|(_, dot)| keep(dot.replica.into()));
    }

    /// Adds the writes of another session.
    pub fn join(&mut self, other: &Self) {
        self.time = self.time.max(other.time);
        for (partition, dot) in other.writes() {
            self.insert(partition, dot);
        }
        other
            .moments()
            .for_each(|moment| self.insert_moment(moment));
    }

    /// Counts the named writes that the partitions' vectors do not cover.
    pub fn lacking<'a>(&self, vector: impl Fn(PartitionId) -> &'a VersionVector) -> u64 {
        self.lacking_in(|partition| Some(vector(partition)))
    }

    /// Like [`Self::lacking`], in the partitions for which `vector` returns one.
    pub fn lacking_in<'a>(&self, vector: impl Fn(PartitionId) -> Option<&'a VersionVector>) -> u64 {
        let lags = self.writes().filter_map(|(partition, dot)| {
            let received = vector(partition)?.get(dot.replica);
            dot.seq.get().checked_sub(received.get())
        });
        lags.fold(0, u64::saturating_add)
    }

    /// Removes the writes that `vector` covers. The caller replaces them, for example with a
    /// moment.
    pub fn forget<'a>(&mut self, vector: impl Fn(PartitionId) -> &'a VersionVector) {
        self.writes
            .retain(|(partition, dot)| !vector(*partition).covers(*dot));
    }
}

#[cfg(test)]
mod tests {
    use grapevine_crdt::raw::ReplicaId;

    use super::*;

    fn dot(replica: u8, seq: u64) -> Dot {
        Dot::new(ReplicaId::from_bytes([replica; 16]), Seq::new(seq))
    }

    #[test]
    fn the_text_format_of_a_token_does_not_change() {
        let mut token = SessionToken::default();
        token.insert(PartitionId::new(7), dot(1, 3));
        token.insert(PartitionId::new(200), dot(2, 300));
        token.insert_moment(Moment {
            origin: Origin::from(dot(3, 1).replica),
            commit: 9,
        });
        let text = token.to_text();
        assert_eq!(
            text,
            "AgIBAQEBAQEBAQEBAQEBAQEBAgICAgICAgICAgICAgICAgIHAQADyAEB-ywBAQMDAwMDAwAAAAAACQA"
        );
        assert_eq!(SessionToken::from_text(&text), Ok(token));
    }

    #[test]
    fn the_time_follows_the_rest_of_a_token() {
        let time = Timestamp::from_unix_ms(1_000);
        let mut token = SessionToken::default();
        token.observe(time);
        let empty_lists = [0_u8; 3];
        let text = token_text::write(FORMAT, &(empty_lists, Some(time)));
        assert_eq!(token.to_text(), text);
        assert_eq!(SessionToken::from_text(&text), Ok(token));
    }

    #[test]
    fn the_writes_of_a_forged_token_are_sorted_and_merged() {
        let entries = vec![(0_usize, 3_u64), (0, 5), (1, 4), (2, 0)];
        let replicas = vec![[2_u8; 16], [1; 16], [3; 16]];
        let stored = (replicas, vec![(7_u8, entries)], Vec::<Moment>::new());
        let token =
            SessionToken::from_text(&token_text::write(FORMAT, &(stored, None::<Timestamp>)))
                .expect("a token");
        let dots: Vec<_> = token.writes().map(|(_, dot)| dot).collect();
        assert_eq!(dots, [dot(1, 4), dot(2, 5)]);
    }

    #[test]
    fn invalid_tokens_are_refused() {
        let long = "A".repeat(501);
        for text in ["", "A", "????", "AQAAAAA", "AgABBwEAAQA", "AgAAAAAA", &long] {
            assert!(SessionToken::from_text(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_partition_cannot_come_twice() {
        let text = |partitions: [u8; 2]| {
            let vectors = partitions.map(|partition| (partition, vec![(0_usize, 3_u64)]));
            let stored = (vec![[1_u8; 16]], vectors.to_vec(), Vec::<Moment>::new());
            token_text::write(FORMAT, &(stored, None::<Timestamp>))
        };
        assert!(SessionToken::from_text(&text([7, 8])).is_ok());
        assert!(SessionToken::from_text(&text([7, 7])).is_err());
    }

    #[test]
    fn a_token_keeps_the_last_write_of_each_partition_and_replica() {
        let [seven, eight] = [7, 8].map(PartitionId::new);
        let mut token = SessionToken::default();
        let mut other = SessionToken::default();
        token.insert(eight, dot(2, 5));
        token.insert(seven, dot(2, 4));
        token.insert(seven, dot(3, 0));
        other.insert(eight, dot(2, 3));
        other.insert(seven, dot(2, 9));
        other.insert(seven, dot(1, 1));
        token.join(&other);
        let expected = [(seven, dot(1, 1)), (seven, dot(2, 9)), (eight, dot(2, 5))];
        assert_eq!(token.writes().collect::<Vec<_>>(), expected);
        let received: VersionVector = [(dot(2, 7).replica, Seq::new(7))].into_iter().collect();
        assert_eq!(token.lacking(|_| &received), 3);
        assert_eq!(token.lacking_in(|id| (id == eight).then_some(&received)), 0);
        assert_eq!(SessionToken::from_text(&token.to_text()), Ok(token));
    }

    #[test]
    fn a_token_keeps_only_the_latest_moment_of_an_incarnation() {
        let origin = Origin::from(dot(1, 1).replica);
        let mut token = SessionToken::default();
        for commit in [3, 9, 4] {
            token.insert_moment(Moment { origin, commit });
        }
        assert_eq!(token.moments().map(|moment| moment.commit).sum::<u64>(), 9);
        token.forget_moment(origin);
        assert_eq!(token, SessionToken::default());
    }

    #[test]
    fn only_covered_writes_are_forgotten() {
        let mut token = SessionToken::default();
        token.insert(PartitionId::new(7), dot(1, 3));
        token.insert(PartitionId::new(7), dot(2, 3));
        token.insert(PartitionId::new(8), dot(1, 1));
        let current: VersionVector = [(dot(1, 1).replica, Seq::new(5))].into_iter().collect();
        token.forget(|_| &current);
        let mut left = SessionToken::default();
        left.insert(PartitionId::new(7), dot(2, 3));
        assert_eq!(token, left);
    }
}
