//! Reports: each node tells the others which writes and which links it has.
//!
//! So nodes that agree need not ask each other. Reports show what to pull, which deletions every
//! member has, and who is reachable. A *poll* asks all members for a new report.
//!
//! - `reporter` makes the report of this node.
//! - `newest` has the newest report of each node, and `stored` is one of them. `known_vector` and
//!   `snapshot` hold their vectors.
//! - `topology` finds the routes between nodes. `relay` passes reports on to nodes without a link
//!   to their origin, and `relay_state` remembers which ones a peer has.
//! - `leaves` sends short reports from a hub to its leaves. `history` encodes and decodes them.
//! - `peer_status` and `progress` show how far behind each node is.
//! - `barrier` tells a caller when all nodes have the earlier writes.

pub(super) mod barrier;
pub(super) mod history;
pub(super) mod known_vector;
pub(super) mod leaves;
pub(super) mod newest;
pub(super) mod peer_status;
pub(super) mod progress;
pub(super) mod relay;
pub(super) mod relay_state;
pub(super) mod reporter;
pub(super) mod snapshot;
pub(super) mod stored;
pub(super) mod topology;
