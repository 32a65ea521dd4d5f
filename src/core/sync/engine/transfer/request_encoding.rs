//! How the vector in a request for a page is encoded. It changes when the peer cannot decode it.

use grapevine_model::{CompactVector, HashedVector, PartitionId, PartitionState, Table};

use crate::{EncodingHints, engine::peers::violation::Violation};

/// Maximum number of attempts to send a vector for one page. The last attempt sends it in full.
pub const MAX_ATTEMPTS: u8 = 3;

/// The encoding of the request for the awaited page.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestEncoding {
    /// True if the first page is requested while this node holds cells that its vector does not
    /// cover.
    pub(crate) open: bool,
    /// The vector in the request.
    pub(crate) sent: HashedVector,
    /// How often the peer could not decode it.
    pub(crate) attempts: u8,
    /// The table that the peer sent for its own vector.
    pub(crate) table: Option<Table>,
    /// True if a response could not be decoded.
    pub(crate) whole: bool,
}

impl RequestEncoding {
    /// Resets the attempts after the page has arrived.
    pub(crate) fn reset(&mut self) {
        *self = Self {
            sent: std::mem::take(&mut self.sent),
            ..Self::default()
        };
    }

    /// Records that the peer could not decode the vector.
    pub(crate) fn misunderstood(
        &mut self,
        partition: PartitionId,
        table: Table,
    ) -> Result<(), Violation> {
        self.attempts += 1;
        self.table = Some(table);
        if self.attempts >= MAX_ATTEMPTS {
            return Err(Violation::Misunderstood(partition));
        }
        Ok(())
    }

    /// Decodes the peer's vector, relative to the vector in the request or to the one that the peer
    /// sent before.
    pub(crate) fn vector(
        &self,
        compact: &CompactVector,
        before: &HashedVector,
    ) -> Option<HashedVector> {
        compact
            .resolve(&self.sent)
            .or_else(|| compact.resolve(before))
    }

    /// Asks for the next response in full, because this one could not be decoded. Every node can
    /// decode a full response.
    pub(crate) const fn request_in_full(
        &mut self,
        partition: PartitionId,
    ) -> Result<(), Violation> {
        if self.whole {
            return Err(Violation::Misunderstood(partition));
        }
        self.whole = true;
        Ok(())
    }

    pub(crate) const fn hints(
        &self,
        ours: &PartitionState,
        has_earlier_vector: bool,
    ) -> EncodingHints {
        EncodingHints {
            frontier: ours.frontier_hash,
            has_earlier_vector,
            whole: self.whole,
        }
    }
}
