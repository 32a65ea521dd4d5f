//! Takes the request of a client to the data: checks its rights, waits for the writes of its
//! session, and lets the replicas do the work.
//!
//! * `writes`, `reads` and `live` have one type for each kind of request.
//! * They reach the data through the interface [`Replicas`]. `local` implements it for a node that
//!   has all data. This crate does not know the other implementation, for a sharded cluster.
//! * `sessions` lets a client read its own writes, and `concern` waits for copies on other nodes.
//! * `calls` sends requests to other nodes.
//! * Each part uses `local_node`.

mod calls;
mod concern;
mod idempotency;
mod live;
mod local;
mod local_node;
mod quota;
mod reads;
mod replicas;
mod sessions;
pub mod worker;
mod writes;

pub use calls::{
    Calls, ServiceCallError,
    request::{Response, ServiceCall},
};
pub use concern::{
    Confirmations,
    confirm::{confirm_system_writes, writes_to_confirm},
};
pub use idempotency::IdempotencyKeys;
pub use live::{
    ChangeReads,
    events::{ChangeItem, Changes, Event},
    feed::{
        Feed, FeedSubject, ListenerPermit, POSITION_PERIOD,
        broadcaster::{Broadcaster, Subscription},
    },
    filter::Filter,
    is_changed_by,
    listener::Listener,
    messages::{
        BacklogPage, BacklogStart, MessageBacklog, MessageRange, PAGE, first_page, scan_page,
    },
    pages::ChangesRequest,
    previous::PreviousState,
};
pub use local::{
    LocalReplicas,
    commit_feed::{CommitFeed, Handover},
};
pub use local_node::LocalNode;
pub use quota::{QuotaUsage, Quotas, deletions::Allowances};
pub use reads::shares::{UnreadGuard, check_shares_in, retry_edits};
pub use reads::{
    Reads, ViewSource,
    conflicts::Conflicts,
    counters::CounterReads,
    files::FileContent,
    maps::{LocalSearch, MapQueries},
    node_names::NodeNames,
};
pub use replicas::{
    Fallible, Lacking, PageQuery, PartitionCall, ReadQueue, RenderPage, ReplicaChanges,
    ReplicaCopies, ReplicaReads, ReplicaSwitch, ReplicaWrites, Replicas, Routes, ShardMaps,
    StoreHints, WriteRequest, change_stream,
};
pub use sessions::{MAX_CHARS_LACKING, Session, Sessions, behind, missing_writes};
pub use writes::{
    PendingWrites, Writes,
    deletions::LargeDeletions,
    holders::{Holders, LeaseHook},
    offline::{OfflineEdits, OfflineWindow},
    posts::Posts,
    prepare::Preparation,
    shared_commits::SharedCommits,
};
