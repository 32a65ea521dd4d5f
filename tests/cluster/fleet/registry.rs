//! The rules of invitations and lock-outs, on hubs that sync only when the test says so.

use std::{collections::BTreeSet, convert::Infallible};

use futures_util::future::join_all;
use grapevine_cluster::registry::{
    InvitationId, InvitationTerms, KeyState, Registry, RegistryError,
};
use grapevine_model::{
    Bearer, Grant, GrantDraft, GrantId, LeafBinding, PartitionId, RegistryEntry, Role,
};
use grapevine_secret::{
    InvitationSecret, JoinGrant, JoinRefusal, JoinRequest, JoinResponse, Keyring, NodeKind,
    PublicKey, Secret, Secrets,
};
use grapevine_service::access::Grants;
use grapevine_store::WriteMode;

use crate::support::{
    invitations::registry_in,
    nodes::{Kind, TestCluster, TestNode, cluster_of, pull},
    wait::eventually,
};

const DAY_MS: u64 = 86_400_000;

struct Hub {
    registry: Registry,
    grants: Grants,
    now_ms: u64,
}

impl Hub {
    fn new(node: &TestNode) -> Self {
        Self::with_secret(node, Secret::from_bytes([7; 32]))
    }

    fn with_secret(node: &TestNode, secret: Secret) -> Self {
        let secrets = Secrets::new(vec![secret]).expect("one secret");
        Self {
            registry: Registry::new(node.store().clone(), Keyring::new(&secrets, "shops").0),
            grants: Grants::new(node.store().clone()),
            now_ms: node.store().clock().unix_ms(),
        }
    }

    async fn try_invite(&self, terms: InvitationTerms) -> Result<InvitationSecret, RegistryError> {
        let secret = InvitationSecret::random();
        self.registry.invite(&secret, terms, self.now_ms).await?;
        Ok(secret)
    }

    async fn invite(&self, terms: InvitationTerms) -> InvitationSecret {
        self.try_invite(terms).await.expect("an invitation")
    }

    async fn join(&self, secret: &InvitationSecret, machine: u32, name: &str) -> JoinResponse {
        let request = JoinRequest {
            secret: secret.clone(),
            name: name.to_owned(),
        };
        self.registry
            .join(key(machine), &request, self.now_ms)
            .await
    }

    fn accepts(&self, machine: u32) -> bool {
        matches!(
            self.registry.key_state(&key(machine)),
            Ok(KeyState::Leaf(_))
        )
    }

    fn accepts_token(&self, grant: &JoinGrant) -> bool {
        let (JoinGrant::Leaf { token, .. } | JoinGrant::Hub { token, .. }) = grant;
        let bearer = token.as_deref().and_then(Bearer::parse).expect("a token");
        self.grants.is_active(bearer.id()).expect("the store reads")
    }

    /// Creates the token of a till in the shop with the key of `machine`.
    async fn till(&self, machine: Option<u32>) -> GrantId {
        let draft = GrantDraft {
            role: Role::Write,
            ..GrantDraft::admin("till")
        };
        let leaf = LeafBinding {
            name: "shop".to_owned(),
            key: machine.map(|machine| *key(machine).bytes()),
        };
        let created = self.grants.create_for_leaf(draft, Some(leaf), 0).await;
        created.expect("a token").0.id()
    }

    fn accepts_till(&self, till: GrantId) -> bool {
        self.grants.is_active(till).expect("the store reads")
    }

    async fn conflicts(&self) -> Vec<String> {
        self.registry
            .read()
            .await
            .expect("the store reads")
            .conflicts()
    }

    async fn lock_out(&self, leaf: &str) {
        self.registry
            .lock_out(leaf.to_owned())
            .await
            .expect("a leaf");
    }
}

fn key(machine: u32) -> PublicKey {
    PublicKey::from_hex(&format!("{machine:06x}{:058}", 0)).expect("64 digits")
}

fn image(uses: usize) -> InvitationTerms {
    InvitationTerms {
        kind: NodeKind::Leaf,
        name: None,
        uses,
        lifetime_ms: 7 * DAY_MS,
        role: Some(Role::Write),
        creator: None,
        scope: None,
    }
}

fn named(name: &str) -> InvitationTerms {
    InvitationTerms {
        name: Some(name.to_owned()),
        ..image(1)
    }
}

#[tokio::test]
async fn the_shops_of_an_image_get_its_uses_and_distinct_names_and_are_locked_out_one_by_one() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["ann"]).await;
    let hub = Hub::new(&cluster.nodes[0]);
    let secret = hub.invite(image(4)).await;
    let first = hub.join(&secret, 0, "debian").await.expect("a use");
    let second = hub.join(&secret, 1, "debian").await.expect("a use");
    assert_eq!([first.name(), second.name()], ["debian", "debian-000001"]);
    let responses = join_all((2..10).map(|machine| hub.join(&secret, machine, "till"))).await;
    let names: BTreeSet<&str> = responses.iter().flatten().map(JoinGrant::name).collect();
    let refusals = responses
        .iter()
        .filter(|response| **response == Err(JoinRefusal::Used));
    assert_eq!((names.len(), refusals.count()), (2, 6));

    hub.lock_out("debian").await;
    assert!(!hub.accepts(0) && !hub.accepts_token(&first));
    assert!(hub.accepts(1) && hub.accepts_token(&second));
    for machine in [0, 10] {
        assert_eq!(
            hub.join(&secret, machine, "x").await,
            Err(JoinRefusal::Revoked)
        );
    }
    assert_eq!(hub.join(&secret, 1, "renamed").await, Ok(second));
    let again = hub.invite(named("debian")).await;
    assert_eq!(hub.join(&again, 0, "x").await, Err(JoinRefusal::LockedOut));
    assert_eq!(
        hub.join(&again, 11, "x").await.expect("a new key").name(),
        "debian"
    );
    assert_eq!(hub.conflicts().await, [""; 0]);
}

#[tokio::test]
async fn only_a_later_invitation_with_the_name_of_a_leaf_replaces_it() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["ann"]).await;
    let hub = Hub::new(&cluster.nodes[0]);
    assert!(matches!(
        hub.try_invite(named("ann")).await,
        Err(RegistryError::NameOfHub(_))
    ));
    let mislaid = hub.invite(named("shop")).await;
    let secret = hub.invite(image(9)).await;
    for (machine, name) in [(1, "ann"), (2, "shop")] {
        assert_ne!(
            hub.join(&secret, machine, name)
                .await
                .expect("a use")
                .name(),
            name
        );
    }
    for name in ["", "..", "-x", "a\nb", "aä", &"a".repeat(64)] {
        assert!(matches!(
            hub.join(&secret, 3, name).await,
            Err(JoinRefusal::Invalid(_))
        ));
    }
    let lost = hub
        .join(&hub.invite(named("shop")).await, 4, "x")
        .await
        .expect("a use");
    let taken = JoinRefusal::NameTaken("shop".to_owned());
    assert_eq!(hub.join(&mislaid, 5, "x").await, Err(taken));
    let replacement = hub.invite(named("shop")).await;
    assert!(hub.accepts(4));
    let new = hub.join(&replacement, 5, "x").await.expect("a use");
    assert!(!hub.accepts(4) && !hub.accepts_token(&lost));
    assert!(hub.accepts(5) && hub.accepts_token(&new));

    // A key that moves to another invitation gives no use back, and its lock-out ends both.
    assert_eq!(
        hub.join(&secret, 5, "x").await.expect("a use").name(),
        "shop"
    );
    assert_eq!(hub.join(&replacement, 6, "x").await, Err(JoinRefusal::Used));
    hub.lock_out("shop").await;
    for secret in [mislaid, secret] {
        assert_eq!(hub.join(&secret, 6, "x").await, Err(JoinRefusal::Revoked));
    }
}

#[tokio::test]
async fn hubs_that_were_apart_report_extra_joins_and_a_lock_out_wins_the_merge() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["ann", "bob"]).await;
    let [bob, ann] = [0, 1].map(|index| Hub::new(&cluster.nodes[index]));
    let single = ann.invite(named("shop")).await;
    let stolen = ann.invite(image(9)).await;
    let till = ann.till(None).await;
    cluster.sync().await;
    let honest = ann.join(&single, 1, "x").await.expect("the last use");
    bob.join(&single, 2, "x").await.expect("the last use");
    cluster.sync().await;
    let conflicts = ann.conflicts().await.join("\n");
    assert!(
        conflicts.contains("(2 of 1)") && conflicts.contains("the name shop"),
        "{conflicts}"
    );
    ann.lock_out(&key(2).to_string()).await;
    ann.registry
        .revoke_late_joins()
        .await
        .expect("the store works");
    assert!(ann.accepts_till(till));
    assert!(ann.accepts(1) && ann.accepts_token(&honest) && !ann.accepts(2));
    assert_eq!(ann.conflicts().await, [""; 0]);

    let grant = ann.join(&stolen, 3, "till").await.expect("a use");
    ann.lock_out("till").await;
    assert_eq!(bob.join(&stolen, 3, "till").await.as_ref(), Ok(&grant));
    bob.join(&stolen, 4, "thief")
        .await
        .expect("bob has not heard");
    let draft = GrantDraft {
        role: Role::Read,
        ..GrantDraft::admin("")
    };
    let leaf = LeafBinding {
        name: "till".to_owned(),
        key: Some(*key(3).bytes()),
    };
    let (token, _) = bob
        .grants
        .create_for_leaf(draft, Some(leaf), 0)
        .await
        .expect("a token");
    cluster.sync().await;
    for hub in [&ann, &bob] {
        assert!(!hub.accepts(3) && !hub.accepts_token(&grant));
        assert!(!hub.grants.is_active(token.id()).expect("the store reads"));
        assert!(hub.conflicts().await[0].contains("thief"));
    }
}

#[tokio::test]
async fn tills_survive_new_machines_but_no_lock_out_even_at_a_hub_that_has_not_seen_them() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["ann", "bob"]).await;
    let [ann, bob] = [0, 1].map(|node| Hub::new(&cluster.nodes[node]));
    let mut tills = Vec::new();
    for machine in 1..=3 {
        let secret = ann.invite(named("shop")).await;
        ann.join(&secret, machine, "x").await.expect("a use");
        tills.push(ann.till(Some(machine)).await);
    }
    assert!(tills.iter().all(|till| ann.accepts_till(*till)));
    cluster.sync().await;

    // Bob hears of the lock-out late. Until then, he makes tokens, and replaces the machine.
    tills.extend([bob.till(None).await, bob.till(Some(1)).await]);
    let replacement = bob.invite(named("shop")).await;
    bob.join(&replacement, 4, "x").await.expect("a use");
    let created_at = cluster.nodes[1].store().clock();
    eventually("a later time", async || {
        ann.invite(image(1)).await;
        (cluster.nodes[0].store().clock() > created_at).then_some(())
    })
    .await;
    ann.lock_out("shop").await;
    cluster.sync().await;
    let again = ann.invite(named("shop")).await;
    let new_till = ann.till(None).await;
    ann.join(&again, 5, "x").await.expect("a use");
    assert!(ann.accepts_till(new_till));
    for till in tills {
        assert!(!ann.accepts_till(till));
        // A leaf with a scope knows no keys, and sees only this.
        let stored = cluster.nodes[0]
            .store()
            .snapshot()
            .entity(&till.entity_id());
        let entity = stored.expect("the store reads").unwrap_or_default();
        assert_eq!(Grant::read(till, &entity), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_after_a_lock_out_ends_when_its_hub_hears_of_it_and_an_earlier_join_stays() {
    // Only a full node ends late joins. It also collects garbage, because it knows no other member.
    // So only a node without data can pull from it.
    let manual = TestCluster::with_nodes(Kind::Manual, &["new", "ann"]).await;
    let site = TestCluster::new();
    let full = site.start("bob", &[]).secret().await;
    let nodes = [&manual.nodes[1], &full, &manual.nodes[0]];
    let [ann, mut bob, new] = nodes.map(|node| Hub {
        registry: registry_in(&cluster_of(&full), node),
        ..Hub::new(node)
    });
    let is_registry = |partition| partition == PartitionId::tokens();
    let stolen = ann.invite(image(9)).await;
    ann.join(&stolen, 1, "till").await.expect("a use");
    nodes[1].pull_partitions(nodes[0], is_registry).await;
    let honest = bob.join(&stolen, 2, "honest").await.expect("a use");
    ann.lock_out("till").await;
    bob.now_ms = nodes[0].store().clock().unix_ms() + 60_000;
    let thief = bob
        .join(&stolen, 3, "thief")
        .await
        .expect("bob has not heard");
    // The repeated command knows the thief's key, and must not make it valid.
    bob.lock_out("till").await;
    nodes[1].pull_partitions(nodes[0], is_registry).await;
    eventually("the end of the key", async || {
        (!bob.accepts(3)).then_some(())
    })
    .await;
    nodes[2].pull_partitions(nodes[1], is_registry).await;
    for hub in [new, bob] {
        assert!(!hub.accepts(3) && !hub.accepts_token(&thief));
        assert!(hub.accepts(2) && hub.accepts_token(&honest));
    }
    full.shutdown().await;
}

#[tokio::test]
async fn a_new_hub_gets_the_secret_again_only_until_it_is_a_member() {
    let mut cluster = TestCluster::with_nodes(Kind::Manual, &["ann"]).await;
    let mut hub = Hub::new(&cluster.nodes[0]);
    let terms = InvitationTerms {
        kind: NodeKind::Hub,
        ..image(2)
    };
    let secret = hub.invite(terms).await;
    for (machine, name) in [(1, "bob"), (2, "eve")] {
        let grant = hub.join(&secret, machine, name).await.expect("a use");
        assert_eq!(hub.join(&secret, machine, name).await, Ok(grant));
        assert!(!hub.accepts(machine));
    }
    let bob = cluster.start("bob", &[]).await;
    cluster.nodes.push(bob);
    cluster.sync().await;
    assert_eq!(hub.join(&secret, 1, "bob").await, Err(JoinRefusal::Used));
    let locked_out = hub.registry.lock_out("eve".to_owned()).await;
    assert!(matches!(locked_out, Err(RegistryError::LockOutOfHub(_))));
    hub.now_ms += 2 * DAY_MS;
    assert_eq!(hub.join(&secret, 2, "eve").await, Err(JoinRefusal::Used));
    hub.now_ms -= 2 * DAY_MS;
    hub.registry
        .revoke_invitation(InvitationId::new(&secret))
        .await
        .expect("it exists");
    assert_eq!(hub.join(&secret, 2, "eve").await, Err(JoinRefusal::Revoked));
}

#[tokio::test]
async fn an_invitation_ends_with_its_time_with_all_tokens_and_with_the_hubs_key() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["ann"]).await;
    let node = &cluster.nodes[0];
    let hub = Hub::new(node);
    let at = |now_ms| Hub {
        now_ms,
        ..Hub::new(node)
    };
    let ahead = at(hub.now_ms + 8 * DAY_MS);
    let secret = hub.invite(image(9)).await;
    let grant = hub.join(&secret, 1, "shop").await.expect("a use");
    assert_eq!(ahead.join(&secret, 2, "x").await, Err(JoinRefusal::Expired));
    assert_eq!(ahead.join(&secret, 1, "shop").await, Ok(grant));
    let from_future = ahead.invite(image(1)).await;
    assert_eq!(
        hub.join(&from_future, 2, "x").await,
        Err(JoinRefusal::Expired)
    );
    let expired = hub
        .invite(InvitationTerms {
            lifetime_ms: 0,
            ..image(1)
        })
        .await;
    let behind = at(hub.now_ms - DAY_MS / 2);
    assert_eq!(
        behind.join(&expired, 2, "x").await,
        Err(JoinRefusal::Expired)
    );

    let rotated = Hub::with_secret(node, Secret::from_bytes([7; 32]).successor());
    assert!(rotated.accepts(1) && rotated.join(&secret, 2, "x").await.is_ok());
    let renewed = Hub::with_secret(node, Secret::from_bytes([8; 32]));
    assert!(!renewed.accepts(1));
    assert_eq!(
        renewed.join(&secret, 1, "x").await,
        Err(JoinRefusal::Unknown)
    );

    let (leaked, _) = hub.grants.create_first(0).await.expect("a token");
    hub.grants.revoke_all([].into(), 0).await.expect("an epoch");
    assert_eq!(hub.join(&secret, 3, "x").await, Err(JoinRefusal::Revoked));
    assert!(hub.accepts(1));
    let late = hub.try_invite(InvitationTerms {
        creator: Some(leaked.id()),
        ..image(1)
    });
    assert!(matches!(late.await, Err(RegistryError::AccessEnded)));
    let grant = hub.join(&hub.invite(image(1)).await, 3, "x").await;
    assert!(hub.accepts_token(&grant.expect("a use")));
}

#[tokio::test]
async fn a_leaf_adds_few_bytes_and_a_full_registry_deletes_only_ended_entries() {
    let cluster = TestCluster::with_nodes(Kind::Manual, &["ann", "bob"]).await;
    let store = cluster.nodes[0].store();
    let hub = Hub::new(&cluster.nodes[0]);
    let secret = hub.invite(image(11)).await;
    cluster.sync().await;
    for machine in 0..10 {
        hub.join(&secret, machine, "shop").await.expect("a use");
    }
    let bytes = pull(cluster.nodes[1].store(), store, |id| {
        id == PartitionId::tokens()
    })
    .await;
    assert!(bytes < 10 * 500, "{bytes}");
    hub.join(&hub.invite(named("gone")).await, 10, "x")
        .await
        .expect("a use");
    hub.lock_out("gone").await;
    let filled = store.write_batch(WriteMode::Queued, |writer| {
        for id in (0..5_000).map(RegistryEntry::invitation_id) {
            let written = writer.write(&id, |edit| {
                Ok::<_, Infallible>((vec![RegistryEntry::put(&(), edit.dot, edit.time)], ()))
            });
            written.expect("the batch has space");
        }
    });
    filled.await.expect("the store writes");
    hub.invite(image(1)).await;
    let registry = hub.registry.read().await.expect("the store reads");
    assert_eq!((registry.invitations.len(), registry.keys.len()), (2, 10));
    assert!((0..10).all(|machine| hub.accepts(machine)));
}
