//! Puts the parts of a node's service together.

use std::sync::Arc;

use grapevine_access::{Grants, Guard, Users};
use grapevine_admin::{
    Backups, Bundles, ClusterAdmin, DumpMetadata, Invitations, Jobs, Layouts, NodeHealth, Purges,
    Recoveries, SchemaAdmin, SecretRotation, Tokens, Unbinding, UnusedFiles, UserRules,
};
use grapevine_cluster::{ClusterControl, calls::Endpoint};
use grapevine_data::{
    Caller, ChangeRenderer, Clients, Features, SchemaCache, ServiceError, VersionSigner,
};
use grapevine_positions::{Checkpoints, TombstoneRetention};
use grapevine_requests::{
    Calls, ChangeReads, CommitFeed, Confirmations, Conflicts, CounterReads, Feed, Holders,
    IdempotencyKeys, LargeDeletions, LocalNode, LocalReplicas, LocalSearch, MapQueries,
    OfflineEdits, Posts, Preparation, QuotaUsage, Quotas, Reads, ReplicaSwitch, Sessions, Writes,
};
use grapevine_secret::Keyring;
use grapevine_sharding::{
    Capacities, CapacityCall, Coordinator, Followers, Forwarder, Handoff, ReadServer, Router,
    ShardedReplicas, WriteServer,
};
use grapevine_store::Store;
use grapevine_telemetry::metrics::Exposition;
use grapevine_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::ServiceOptions;

/// Everything that a client can ask of this node. A protocol reaches each part as a field, as in
/// `service.writes.write(…)`. No part knows the service.
pub struct Service {
    /// The store and the clock, and whether this node can serve a request now.
    pub local: Arc<LocalNode>,
    /// Admits clients.
    pub clients: Arc<Clients>,
    /// Sends requests to other nodes.
    pub calls: Arc<Calls>,
    /// Lets a client read its own writes on every node.
    pub sessions: Arc<Sessions>,
    /// Signs the versions that reads return.
    pub signer: VersionSigner,
    /// The region of this node, as a code of ISO 3166-1, for values that depend on one.
    pub region: Option<Arc<str>>,
    /// Builds the writes of new messages.
    pub posts: Arc<Posts>,
    /// Verifies the holders of leases.
    pub holders: Arc<Holders>,
    /// Corrects the counts that two nodes have accepted. The node runs its rounds.
    pub idempotency: Arc<IdempotencyKeys>,
    /// Has the shard map, and refuses what a cluster with a layout cannot do.
    pub router: Arc<Router>,
    /// Asks the replicas of a cluster with a layout for their writes.
    pub coordinator: Arc<Coordinator>,
    /// Keeps the writes for which no replica can be reached.
    pub handoff: Arc<Handoff>,
    /// Gives a request its view of the data.
    pub reads: Arc<Reads>,
    /// Reads single counters.
    pub counters: CounterReads,
    /// Lists and counts maps.
    pub maps: MapQueries,
    /// Lists conflicts.
    pub conflicts: Conflicts,
    /// Serves pages of changes, and live streams.
    pub changes: Arc<ChangeReads>,
    /// Makes writes.
    pub writes: Arc<Writes>,
    /// Deletes whole sets and topics.
    pub large_deletions: LargeDeletions,
    /// Merges the edits of offline clients.
    pub offline_edits: OfflineEdits,
    /// Waits for the copies that a write concern requires.
    pub confirmations: Arc<Confirmations>,
    /// Measures what users store.
    pub quota_usage: Arc<QuotaUsage>,
    /// Creates and revokes access tokens.
    pub tokens: Tokens,
    /// Blocks users, and sets their quotas.
    pub user_rules: Arc<UserRules>,
    /// Lets machines join, and locks leaves out.
    pub invitations: Invitations,
    /// Stores the JSON Schemas of records.
    pub schemas: SchemaAdmin,
    /// Changes the cluster secret on all hubs.
    pub secret_rotation: Arc<SecretRotation>,
    /// Shows and removes members.
    pub cluster: Arc<ClusterAdmin>,
    /// Shows and changes where the partitions are.
    pub layouts: Layouts,
    /// Says whether this node works.
    pub health: NodeHealth,
    /// Exchanges writes by files.
    pub bundles: Arc<Bundles>,
    /// Makes backups, and remembers the last one.
    pub backups: Backups,
    /// Writes the data of backups again.
    pub recoveries: Recoveries,
    /// Reads and writes what a dump needs beside the values.
    pub metadata: DumpMetadata,
    /// Erases the data under a prefix.
    pub purges: Purges,
    /// Deletes the files that no record names.
    pub unused_files: UnusedFiles,
    /// Frees the keys that are bound to a lease.
    pub unbinding: Unbinding,
    /// Changes the members, and waits for them. It checks no access rights.
    pub control: Arc<dyn ClusterControl>,
    search: Arc<LocalSearch>,
    write_server: Arc<WriteServer>,
    capacities: Arc<Capacities>,
}

impl Service {
    /// Puts the parts together, from the bottom up.
    #[must_use]
    #[expect(
        clippy::too_many_lines,
        reason = "it has one statement for each part, and no logic"
    )]
    pub fn new(store: Store, control: Arc<dyn ClusterControl>, options: ServiceOptions) -> Self {
        // The base, which works on this node alone.
        let clock = options.clock;
        let checkpoints = options.checkpoints.unwrap_or_else(|| {
            Arc::new(Checkpoints::new(
                store.clone(),
                clock.clone(),
                TombstoneRetention::default(),
            ))
        });
        let features = Features::new(&options.features);
        let keyring = options
            .peers
            .clone()
            .unwrap_or_else(Keyring::without_secret);
        let signer = VersionSigner::new(keyring.clone());
        let folders = Arc::new(options.shared_folders);
        let renderer = ChangeRenderer {
            folders: folders.clone(),
            features: features.clone(),
            signer: signer.clone(),
        };
        let guard = Guard::new(store.clone(), keyring.clone(), options.is_open)
            .with_issuer(options.issuer)
            .with_folders(folders.clone());
        let local = LocalNode::new(
            store.clone(),
            control.clone(),
            checkpoints,
            features,
            keyring,
            clock.clone(),
        );
        let local = Arc::new(local);
        let users = Users::new(
            options.user_limits,
            options.max_listeners,
            guard.refusals().clone(),
        );
        let clients = Arc::new(Clients::new(
            guard,
            users,
            local.long_reads.clone(),
            clock,
            options.audit,
        ));
        let calls = Arc::new(Calls::new(local.clone(), options.token_wait));
        let sessions = Sessions::new(local.clone(), options.token_wait, options.max_clock_skew_ms);
        let sessions = Arc::new(sessions);
        let feed = Arc::new(Feed::new(options.max_listeners, options.heartbeat));
        let quotas = Arc::new(Quotas::new(
            local.clone(),
            options.quota,
            options.user_templates,
            folders.clone(),
        ));
        let posts = Arc::new(Posts::new(
            local.clone(),
            options.retention,
            clients.issuer().is_some(),
        ));
        let holders = Arc::new(Holders::new(local.clone(), calls.clone()));
        let idempotency = Arc::new(options.idempotency);
        let schemas = Arc::new(SchemaCache::default());
        let search = Arc::new(LocalSearch::new(
            store.clone(),
            schemas.clone(),
            signer.clone(),
            folders.clone(),
        ));
        let preparation = Arc::new(Preparation::new(
            local.clone(),
            holders.clone(),
            posts.clone(),
            schemas.clone(),
            options.region.clone(),
            idempotency.clone(),
            folders.clone(),
        ));

        // The two kinds of replicas.
        options.hints.resume_clock(&store);
        let router = Arc::new(Router::new(&local));
        let read_server = Arc::new(ReadServer::new(
            local.clone(),
            clients.clone(),
            sessions.clone(),
            calls.clone(),
            renderer.clone(),
            search.clone(),
        ));
        let write_server = Arc::new(WriteServer::new(
            local.clone(),
            read_server.clone(),
            router.clone(),
            preparation.clone(),
            quotas.clone(),
        ));
        let coordinator =
            Coordinator::new(local.clone(), sessions.clone(), router.clone(), read_server);
        let coordinator = Arc::new(coordinator);
        let forwarder = Arc::new(Forwarder::new(
            local.clone(),
            router.clone(),
            write_server.clone(),
            options.region.clone(),
        ));
        let handoff = Arc::new(Handoff::new(
            local.clone(),
            clients.clone(),
            router.clone(),
            forwarder.clone(),
            options.hints,
        ));
        let followers = Followers::new(coordinator.clone(), feed.clone());
        let sharded = ShardedReplicas::new(
            router.clone(),
            coordinator.clone(),
            forwarder,
            handoff.clone(),
            followers.clone(),
        );
        let commit_feed = CommitFeed::new(
            local.clone(),
            feed.clone(),
            renderer.clone(),
            router.shard_maps(),
            Arc::new(move |subject, listeners, sent| followers.adopt(subject, listeners, sent)),
        );
        let unsharded = LocalReplicas::new(
            local.clone(),
            sessions.clone(),
            preparation,
            quotas.clone(),
            search.clone(),
            commit_feed,
            router.shard_maps(),
        );
        let replicas =
            ReplicaSwitch::new(Arc::new(unsharded), Arc::new(sharded), router.shard_maps());
        let replicas = Arc::new(replicas);

        // The requests of clients.
        let reads = Arc::new(Reads::new(replicas.clone(), calls.clone()));
        let confirmations = Arc::new(Confirmations::new(
            local.clone(),
            replicas.clone(),
            calls.clone(),
            sessions.clone(),
            options.write_concern,
            options.write_concern_timeout,
        ));
        let writes = Arc::new(Writes::new(
            local.clone(),
            replicas.clone(),
            sessions.clone(),
            confirmations.clone(),
            posts.clone(),
        ));
        let quota_usage = Arc::new(QuotaUsage::new(quotas, reads.clone()));

        // The operations of admins.
        let grants = Grants::for_node(store.clone(), options.peers);
        let jobs = Jobs::new(
            local.clone(),
            reads.clone(),
            writes.clone(),
            sessions.clone(),
        );
        let bundles = Arc::new(Bundles::new(local.clone(), options.token_file));
        let capacities = Arc::new(Capacities::new(
            store.clone(),
            control.clone(),
            calls.clone(),
        ));
        let user_rules = Arc::new(UserRules::new(
            local.clone(),
            grants.clone(),
            clients.users().clone(),
            quota_usage.clone(),
        ));
        let cluster = Arc::new(ClusterAdmin::new(
            local.clone(),
            control.clone(),
            router.clone(),
            handoff.clone(),
            confirmations.clone(),
            idempotency.clone(),
            options.failover_urls,
        ));
        Self {
            counters: CounterReads::new(local.clone(), reads.clone()),
            maps: MapQueries::new(
                local.clone(),
                reads.clone(),
                schemas.clone(),
                signer.clone(),
            ),
            conflicts: Conflicts::new(local.clone(), reads.clone()),
            changes: Arc::new(ChangeReads::new(local.clone(), replicas, renderer, feed)),
            large_deletions: LargeDeletions::new(reads.clone(), writes.clone()),
            offline_edits: OfflineEdits::new(
                local.clone(),
                sessions.clone(),
                writes.clone(),
                signer.clone(),
            ),
            tokens: Tokens::new(local.clone(), grants.clone()),
            invitations: Invitations::new(local.clone(), grants.clone(), router.clone()),
            schemas: SchemaAdmin::new(local.clone(), grants, schemas),
            secret_rotation: Arc::new(SecretRotation::new(
                local.clone(),
                calls.clone(),
                options.secret_file,
            )),
            layouts: Layouts::new(
                local.clone(),
                router.clone(),
                capacities.clone(),
                cluster.clone(),
            ),
            health: NodeHealth::new(store, control.clone(), clients.clone(), router.clone()),
            backups: Backups::new(local.clone(), bundles.clone()),
            recoveries: Recoveries::new(
                jobs.clone(),
                confirmations.clone(),
                bundles.clone(),
                options.retention,
            ),
            metadata: DumpMetadata::new(jobs.clone(), confirmations.clone(), posts.clone()),
            purges: Purges::new(jobs.clone(), clients.clone(), user_rules.clone(), folders),
            unused_files: UnusedFiles::new(jobs.clone(), cluster.clone()),
            unbinding: Unbinding::new(jobs, confirmations.clone()),
            region: options.region,
            local,
            clients,
            calls,
            sessions,
            signer,
            posts,
            holders,
            idempotency,
            router,
            coordinator,
            handoff,
            reads,
            writes,
            confirmations,
            quota_usage,
            user_rules,
            cluster,
            bundles,
            control,
            search,
            write_server,
            capacities,
        }
    }

    /// Serves the calls of other nodes and delivers hints, until `stopping` is cancelled. A node
    /// without this future cannot take part in sharding, and confirms no writes. `endpoint` has the
    /// calls of the features.
    pub fn serve_calls(
        &self,
        mut endpoint: Endpoint,
        stopping: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        self.write_server.register_calls(&mut endpoint);
        self.confirmations.register_calls(&mut endpoint);
        self.holders.register_calls(&mut endpoint);
        self.secret_rotation.register_calls(&mut endpoint);
        self.quota_usage.register_calls(&self.calls, &mut endpoint);
        self.calls
            .register::<CapacityCall>(&mut endpoint, self.capacities.clone());
        let calls = self.calls.serve(endpoint, stopping.clone());
        let coordinator = Arc::clone(&self.coordinator);
        let handoff = Arc::clone(&self.handoff);
        self.local
            .checkpoints
            .set_refresher(Arc::<Coordinator>::downgrade(&coordinator));
        Box::pin(async move {
            let known_cut = stopping.run_until_cancelled(coordinator.maintain_known_cut());
            tokio::join!(calls, known_cut, handoff.deliver_hints(&stopping));
        })
    }

    /// Adds the metrics of all parts, the store, sync and gossip.
    pub async fn measure(&self, caller: &Caller, out: &mut Exposition) -> Result<(), ServiceError> {
        caller.rights().check_sees_cluster()?;
        self.control.measure(out).await;
        self.invitations.measure(out).await;
        self.backups.measure(out);
        self.router.measure(out);
        self.confirmations.measure(out);
        self.handoff.hints.measure(out, self.local.now_ms());
        self.idempotency.measure(out);
        self.search.stats.measure(out);
        self.calls.measure(out);
        self.writes.measure(out);
        self.holders.measure(out);
        Ok(())
    }

    /// Ends everything that may take long: listeners, and requests that wait.
    pub fn close(&self) {
        self.local.closing.cancel();
    }
}
