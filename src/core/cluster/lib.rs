//! The cluster: which nodes belong to it, which are alive, and how a node finds the others.
//!
//! There are two sources. Gossip ([`Gossip`], chitchat over UDP) finds the other nodes, and carries
//! a few short texts for each node. None of these grows with the data. The member list
//! ([`MemberList`]) is a replicated collection like any other. It says which nodes belong to the
//! cluster. Its entries are keyed by replica id, and a new incarnation removes the entries of
//! earlier ones. The reports of the sync engine say which members are alive. `founding` decides
//! whether a new node begins a cluster, or waits for its own. On a local network, [`Discovery`]
//! can take the place of seeds.
//!
//! The layers above use all of it through [`ClusterView`], and send requests to other nodes by
//! [`calls`].
//!
//! Invariants: gossip starts without waiting for a name server or a seed. No datagram and no send
//! error ends gossip. If chitchat itself fails, it is restarted under a higher generation.
//!
//! With a cluster secret, a datagram that was sealed with another key is dropped, and no reply is
//! longer than the datagram that it answers.
//!
//! The [`transport`] carries frames between peers. The [`driver`] runs the sync engine with it and
//! with the store. This crate does not know clients, or how the two sources are combined.

mod bundle_link;
pub mod calls;
mod copy;
mod discovery;
pub mod driver;
mod entries;
mod founding;
mod gossip;
mod join;
mod losses;
mod lost_time;
mod lost_writes;
mod member_list;
mod names;
pub mod registry;
mod shard_map;
pub mod transport;
mod view;

pub use bundle_link::{BundleLink, SigningLeaf};
pub use copy::{cluster_of_copy, make_copy};
pub use discovery::{Discovery, FoundHubs};
pub use driver::{Alarms, Health, RefusedStatus};
pub use founding::{expect_cluster, found_cluster, found_with_seeds, start_without_seeds};
pub use gossip::datagram::{DatagramError, MAX_DATAGRAM_BYTES, decode as decode_datagram};
pub use gossip::sealed_datagram::is_sealed_datagram;
pub use gossip::socket::GossipTotals;
pub use gossip::{Gossip, GossipConfig, GossipPeer};
pub use grapevine_sync::engine::{BlockCause, BlockedBy, Divergence, GcProgress};
use grapevine_util::mutex;
pub use join::{JOIN_PATIENCE, JoinError, join};
pub use losses::loss_count;
pub use lost_writes::{lost_writes_warning, publish_lost_writes};
pub use member_list::{
    Absence, Eviction, MAX_EVICTIONS, Member, MemberList, MemberListError, MemberListSnapshot,
};
pub use names::name_list;
pub use shard_map::{LEAF_WITH_LAYOUT, ShardMap, ShardNode};
pub use view::{
    ClusterControl, ClusterView, ForgetError, LeaveError, MemberStatus, MemberView, NodeStatus,
    Route, TransferStatus,
};
