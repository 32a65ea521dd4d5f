//! Invariant 42: a thief has all files of the leaf `shop7`, while the leaf `away` is off.

mod attacks;
mod scoped;
mod thief;

use std::{fs, path::Path, process::Output};

use grapevine_cluster::MemberList;
use grapevine_crdt::raw::ReplicaId;
use grapevine_model::Bearer;
use serde_json::{Value, json};

use self::thief::{CLAIM, Thief};
use super::{Operator, assert_refused, stolen_laptop::forge_admin, until_logged};
use crate::support::{
    client::http_client,
    nodes::{TestCluster, TestNode, cluster_of, secrets, url},
    process::NodeProcess,
    program::{run, shell, stdout_of},
    responses::{expect, send},
    wait::eventually,
};

const PAGE: &str = include_str!("../../../docs/operations/lock-out.md");
const SHOP_TOKEN: &str = "shop7/setup/token";

struct Office {
    operator: Operator,
    hub: TestNode,
}

impl Office {
    async fn start() -> Self {
        let operator = Operator::new(&[]);
        stdout_of(&operator.run("token generate --out admin.token"));
        stdout_of(&operator.run("token generate --out thief.token"));
        fs::write(operator.path("schema.json"), "{}").expect("the file can be written");
        let mut config = TestCluster::new().config("office", &[]);
        config.data = operator.path("office");
        config.first_token_file = Some(operator.path("admin.token"));
        let hub = TestNode::start(config).secret().founder().await;
        let office = Self { operator, hub };
        office.succeed(
            "grapevine token new --role admin --out revoked.token
             grapevine token revoke $(cut -d. -f2 revoked.token)
             grapevine schema put orders/ schema.json
             grapevine users quota users/eve/ 1MB
             grapevine users block eve
             grapevine cluster voters set office
             grapevine kv put prices/tea 3
             grapevine map put prices/list '{\"tea\": 3}'
             grapevine backup -o monday.backup",
        );
        office
    }

    /// Runs a script as the admin, on the hub.
    fn run(&self, script: &str) -> Output {
        let mut command = shell(&format!("set -e\n{script}"));
        command.env("GRAPEVINE_NODE", url(&self.hub));
        command.env("GRAPEVINE_TOKEN_FILE", "admin.token");
        run(command.current_dir(self.operator.directory()))
    }

    fn succeed(&self, script: &str) -> String {
        stdout_of(&self.run(script)).trim().to_owned()
    }

    /// Runs the command of the runbook that has these words.
    fn follow_runbook(&self, words: &str, flags: &str) {
        let command = PAGE.split('`').find(|text| text.starts_with(words));
        self.succeed(&format!(
            "{} {flags}",
            command.expect("the page has the command")
        ));
    }

    fn join(&self, name: &str, flags: &str) -> NodeProcess {
        self.succeed(&format!(
            "grapevine cluster invite --leaf {name} {flags} > {name}.invitation"
        ));
        let mut start = self.operator.node(name, &[], &[]);
        start.cluster = cluster_of(&self.hub);
        let invitation = self.operator.path(&format!("{name}.invitation"));
        start.more = vec!["--join-file".into(), invitation.into()];
        start.more.push("--write-concern-timeout-ms=60000".into());
        NodeProcess::start(start)
    }

    fn replica_of(&self, name: &str) -> Option<ReplicaId> {
        let members = MemberList::new(self.hub.store().clone()).members();
        let mut members = members.expect("the store reads").into_iter();
        members.find_map(|(replica, member)| (member.name == name).then_some(replica))
    }

    fn bearer(&self, file: &str) -> Bearer {
        Bearer::parse(self.operator.read(file).trim()).expect("the file has a token")
    }

    async fn accepts(&self, token: &str) -> bool {
        let request = self.hub.request("GET", "/v1/tokens/self");
        send(request.bearer_auth(self.bearer(token).to_text()))
            .await
            .status()
            == 200
    }

    /// A device reads on one node, and continues with its version and its position on the other.
    async fn move_device(&self, from: &str, to: &str) {
        let token = self.bearer(SHOP_TOKEN).to_text();
        let changes = async |node: &str, query: &str| -> Value {
            let path = format!("{node}/v1/changes?collection=kv&prefix=prices/{query}");
            let response = eventually("a node that is not behind", async || {
                let response = send(http_client().get(&path).bearer_auth(&token)).await;
                (response.status() != 503).then_some(response)
            });
            expect(response.await, 200).await
        };
        let page = changes(from, "").await;
        let version = &page["items"][0]["value"]["version"];
        assert!(version.is_string(), "{page}");
        // The text of a version includes its signature.
        assert_eq!(
            *version,
            changes(to, "").await["items"][0]["value"]["version"]
        );
        let position = page["token"].as_str().expect("the page has a position");
        assert_eq!(
            changes(to, &format!("&since={position}")).await["next"],
            json!(null)
        );
    }

    fn check_disk(&self, directory: &Path) {
        let files = read_all(directory);
        let contains = |secret: &[u8]| files.contains(&latin1(secret));
        assert!(contains(self.operator.read(SHOP_TOKEN).trim().as_bytes()));
        for file in [
            "admin.token",
            "away/setup/token",
            "shop7.invitation",
            "away.invitation",
        ] {
            assert!(
                !contains(self.operator.read(file).trim().as_bytes()),
                "{file}"
            );
        }
        assert!(!contains(secrets().reveal().trim().as_bytes()));
        let keys = secrets().keys(&cluster_of(&self.hub)).remove(0);
        for key in [
            &keys.peer,
            &keys.gossip,
            &keys.tickets,
            &keys.files,
            keys.hub.private(),
        ] {
            assert!(!contains(key.bytes()) && !contains(key.to_hex().as_bytes()));
        }
    }
}

/// A search in text is fast even without optimization.
fn latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn read_all(path: &Path) -> String {
    let Ok(entries) = fs::read_dir(path) else {
        let bytes = fs::read(path).expect("the file can be read");
        let blocks = bytes.chunks(4_096).filter(|block| **block != [0; 4_096]);
        return blocks.map(latin1).collect();
    };
    entries
        .map(|entry| read_all(&entry.expect("the entry can be read").path()))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_stolen_leaf_is_no_admin_and_one_command_locks_it_out() {
    let office = Office::start().await;
    let Office { operator, hub } = &office;
    let [shop, away] = ["shop7", "away"].map(|name| office.join(name, ""));
    office.succeed("grapevine cluster wait --members 3");

    // The limits leave an honest leaf all that it needs.
    office.move_device(&shop.url(), &url(hub)).await;
    office.move_device(&url(hub), &shop.url()).await;
    let in_shop = |script: &str| {
        office.succeed(&format!(
            "export GRAPEVINE_NODE={} GRAPEVINE_TOKEN_FILE={SHOP_TOKEN}; {script}",
            shop.url()
        ))
    };
    if cfg!(target_os = "linux") {
        in_shop("grapevine lock job -- grapevine kv put report done --lease job");
        let report = office.succeed("grapevine lock job -- grapevine kv get report");
        assert_eq!(report, "done");
    }
    in_shop("grapevine kv put sale 1 --write-concern all; grapevine cluster wait");
    let victim = office.replica_of("away").expect("it is a member");
    let away = away.terminate();
    let shop = shop.terminate();

    office.check_disk(&shop.data);
    let thief = Thief::with_files(hub, &shop.data);
    let control = Thief::with_secret(hub);
    let other_leaf = Thief::with_files(hub, &away.data);
    let admin = operator.token_id("admin.token");
    for (attacker, succeeds) in [(&thief, false), (&control, true)] {
        assert_eq!(
            attacks::can_pose_as_hub(attacker, &other_leaf).await,
            succeeds
        );
        assert_eq!(attacks::can_sign_ticket(attacker, &admin).await, succeeds);
    }
    let tokens = ["thief.token", "revoked.token"].map(|file| office.bearer(file));
    let forgeries = attacks::forgeries(hub, &tokens, victim);
    attacks::check_forgeries(&thief, &forgeries, false).await;
    attacks::check_hellos(&thief, victim).await;
    attacks::check_messages(&thief, victim).await;
    attacks::check_calls(&thief, victim).await;

    // The thief becomes the admin of the stolen node, and tries files, and then the real link.
    forge_admin(operator, "shop7", &operator.read("thief.token")).await;
    let shop = NodeProcess::start(shop);
    operator.text(&shop, SHOP_TOKEN, "bundle export -o shop7.bundle");
    let opened = operator.run_on(&shop, SHOP_TOKEN, "bundle import monday.backup");
    assert_refused(&opened, "made for another node");
    office.succeed("grapevine bundle import shop7.bundle");
    operator.text(&shop, SHOP_TOKEN, "kv put sale 2 --write-concern all");
    office.succeed("grapevine cluster wait --live");
    assert!(!office.accepts("thief.token").await);
    let shop = shop.terminate();
    attacks::forge_user_data(&thief, victim).await;

    let open_link = thief.connect().await;
    assert!(office.accepts(SHOP_TOKEN).await);
    office.follow_runbook("grapevine cluster forget shop7", "--yes");
    open_link.wait_until_closed().await;
    assert!(thief.connect_as(|_| {}).await.is_none());
    assert!(!thief.may_call::<CLAIM>((thief.new_replica(), 0_u128)).await);
    assert!(!office.accepts(SHOP_TOKEN).await);
    assert_refused(
        &office.run("grapevine bundle import shop7.bundle"),
        "locked out",
    );
    until_logged(&NodeProcess::start(shop), &["locked out"]).await;
    assert_eq!(office.replica_of("shop7"), None);

    let prices = ["kv get prices/tea", "map get prices/list tea"];
    for read in prices {
        assert!(
            !office.run(&format!("grapevine {read}")).status.success(),
            "{read}"
        );
    }
    // The restart in the runbook has the same effect.
    hub.store().begin_new_incarnation();
    office.follow_runbook("grapevine recover monday.backup", "");

    // The other shop needs nothing.
    let away = NodeProcess::start(away);
    operator.until_accepted(&away, SHOP_TOKEN, false).await;
    office.succeed("grapevine cluster wait --members 2");
    for read in prices {
        assert_eq!(
            operator.text(&away, "away/setup/token", read).trim(),
            "3",
            "{read}"
        );
    }
    operator.text(
        &away,
        "away/setup/token",
        "kv put prices/tea 4 --write-concern all",
    );
    assert_eq!(office.succeed("grapevine kv get prices/tea"), "4");
    drop(away);

    attacks::check_forgeries(&control, &forgeries, true).await;
    assert!(office.accepts("thief.token").await);
    office.hub.shutdown().await;
}
