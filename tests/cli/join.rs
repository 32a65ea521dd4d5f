//! `init` and `serve --join`, as an operator types them on machines with their own home directory.

mod stick;

use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command, Output},
};

use grapevine_secret::{CREDENTIAL_FILE, Invitation, KEY_FILE, KeyPair, LeafCredential};
use tempfile::TempDir;

use crate::support::{
    ports::unused_address,
    program::{error_message, grapevine, run, stdout_of},
    wait::until,
};

struct Machine {
    home: TempDir,
    http: String,
    /// The flags for the first command, which replace the default ports.
    ports: String,
    node: Option<Child>,
}

impl Machine {
    fn new() -> Self {
        let http = unused_address().to_string();
        Self {
            home: tempfile::tempdir().expect("a temporary directory"),
            ports: format!("--http {http} --peer {}", unused_address()),
            http,
            node: None,
        }
    }

    async fn first_hub() -> Self {
        let mut hub = Self::new();
        hub.stdout(&format!("init --name hub1 {}", hub.ports));
        hub.serve("").await;
        hub
    }

    fn data(&self) -> PathBuf {
        self.home.path().join(".local/share/grapevine")
    }

    fn setup(&self, file: &str) -> PathBuf {
        self.home.path().join(".config/grapevine").join(file)
    }

    fn credential(&self) -> LeafCredential {
        LeafCredential::read(&self.data())
            .expect("it can be read")
            .expect("it exists")
    }

    fn command(&self, line: &str) -> Command {
        let mut command = grapevine();
        command
            .args(line.split_whitespace())
            .env(grapevine_platform::HOME_VARIABLE, self.home.path());
        // Otherwise a test as root would change an installed package.
        if fs::read_dir(grapevine_config::SetupDir::SYSTEM).is_ok() {
            command.env("GRAPEVINE_SETUP_DIR", self.setup(""));
        }
        command
    }

    fn run(&self, line: &str) -> Output {
        run(&mut self.command(line))
    }

    fn stdout(&self, line: &str) -> String {
        stdout_of(&self.run(line)).trim().to_owned()
    }

    fn assert_fails(&self, line: &str, reason: &str) {
        let output = self.run(line);
        let message = error_message(&output);
        assert!(
            !output.status.success() && message.contains(reason),
            "{message}"
        );
        assert!(!message.contains("gvinvite1_"), "{message}");
    }

    /// Repeats a command until the node has the token and the data for it.
    async fn retry(&self, line: &str) -> String {
        let output = until(line, async || {
            let output = self.run(line);
            if output.status.success() {
                Ok(output)
            } else {
                Err((error_message(&output), self.log()))
            }
        });
        stdout_of(&output.await).trim().to_owned()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.home.path().join("log")).expect("the log can be read")
    }

    async fn wait_for_log(&self, text: &str) {
        until(text, async || {
            let log = self.log();
            assert!(!log.contains("gvinvite1_"), "{log}");
            log.contains(text).then_some(()).ok_or(log)
        })
        .await;
    }

    fn spawn(&mut self, flags: &str) {
        self.kill();
        let log = File::create(self.home.path().join("log")).expect("the log can be created");
        let mut command = self.command(&format!("serve {flags}"));
        command
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log);
        self.node = Some(command.spawn().expect("the program can be run"));
    }

    async fn serve(&mut self, flags: &str) {
        self.spawn(flags);
        self.wait_for_log(r#""ready":true"#).await;
    }

    async fn join(&mut self, invitation: &str) {
        self.serve(&format!("--join {invitation} {}", self.ports))
            .await;
    }

    fn kill(&mut self) {
        if let Some(mut node) = self.node.take() {
            let _ended = node.kill();
            let _status = node.wait();
        }
    }

    async fn write_status(&self, token: Option<&str>) -> u16 {
        let client = reqwest::Client::builder()
            .no_proxy()
            .build()
            .expect("a client");
        let mut request = client.put(format!("http://{}/v1/kv/open", self.http));
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        request.send().await.expect("a response").status().as_u16()
    }

    async fn assert_closed(&self) {
        let status = self.write_status(None).await;
        assert!(matches!(status, 401 | 503), "{status}");
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.kill();
    }
}

#[tokio::test]
async fn hubs_need_no_flag_after_their_setup_and_stay_closed_without_their_data() {
    let mut first = Machine::first_hub().await;
    first.assert_fails("init", "nothing was changed");
    first.stdout("kv put greeting hello");
    let invitation = first.stdout("cluster invite --hub hub2");
    let mut second = Machine::new();
    second.join(&invitation).await;
    assert_eq!(second.retry("kv get greeting").await, "hello");
    // The other hub would accept the token, if the command sent it there.
    first.assert_fails(
        &format!("kv get greeting --node {}", second.http),
        "--token-file",
    );
    first.stdout(&format!("kv get greeting --node {}", first.http));

    first.kill();
    second.kill();
    fs::remove_file(first.setup("admin.token")).expect("the token exists");
    for (hub, flags) in [
        (&mut first, String::new()),
        (&mut second, format!("--join {invitation}")),
    ] {
        fs::remove_dir_all(hub.data()).expect("the data exists");
        hub.serve(&flags).await;
        hub.assert_closed().await;
        hub.kill();
    }
    let flags = format!("--data {} {}", first.data().display(), first.ports);
    first.serve(&flags).await;
    first.assert_closed().await;
}

#[tokio::test]
async fn the_log_of_a_leaf_in_another_directory_says_how_commands_reach_it() {
    let hub = Machine::first_hub().await;
    let invitation = hub.stdout("cluster invite --leaf shop");
    let mut shop = Machine::new();
    let data = shop.home.path().join("shop");
    let flags = format!("--data {} {}", data.display(), shop.ports);
    shop.serve(&format!("--join {invitation} {flags}")).await;
    shop.wait_for_log("set GRAPEVINE_DATA=").await;
    let mut put = shop.command("kv put greeting hello");
    stdout_of(&run(put.env("GRAPEVINE_DATA", data)));
}

#[tokio::test]
async fn copies_of_a_disk_image_wait_for_their_hub_and_get_their_own_names() {
    let mut hub = Machine::first_hub().await;
    let invitation = hub.stdout("cluster invite --leaf --uses 2");
    hub.kill();
    let mut shops = [Machine::new(), Machine::new()];
    for shop in &mut shops {
        fs::create_dir_all(shop.setup("")).expect("it can be created");
        fs::write(shop.setup("invitation"), &invitation).expect("it can be written");
        shop.spawn(&shop.ports.clone());
        shop.wait_for_log("cannot join through").await;
        assert!(!shop.data().join(KEY_FILE).exists());
    }
    hub.serve("").await;
    for shop in &shops {
        shop.wait_for_log(r#""ready":true"#).await;
        assert!(!shop.setup("invitation").exists() && !shop.setup("cluster_secret").exists());
    }
    let [mut shop, other] = shops;
    let credential = shop.credential();
    assert_ne!(credential.name, other.credential().name);
    let late = Machine::new();
    late.assert_fails(
        &format!("serve --join {invitation} {}", late.ports),
        "already used",
    );

    shop.kill();
    fs::remove_dir_all(shop.data()).expect("the data exists");
    shop.assert_fails("serve", "new invitation");
    // A crash just before the credential is stored leaves only the key.
    credential
        .key_pair
        .write(&shop.data())
        .expect("it can be written");
    shop.join(&invitation).await;
    assert_eq!(shop.credential(), credential);

    // A crash just after it leaves a leaf that has not synced.
    hub.kill();
    let mut unsynced = Machine::new();
    credential
        .write(&unsynced.data())
        .expect("it can be written");
    credential
        .key_pair
        .write(&unsynced.data())
        .expect("it can be written");
    fs::create_dir_all(unsynced.setup("")).expect("it can be created");
    fs::write(unsynced.setup("invitation"), &invitation).expect("it can be written");
    unsynced.join(&invitation).await;
    assert!(!unsynced.setup("invitation").exists() && !unsynced.data().join(KEY_FILE).exists());
    unsynced.assert_closed().await;
    let token = fs::read_to_string(shop.setup("token")).expect("the token exists");
    assert_eq!(unsynced.write_status(Some(token.trim())).await, 503);
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_leaf_keeps_its_writes_with_a_new_invitation_and_its_key_with_a_bad_one() {
    let mut hub = Machine::first_hub().await;
    let first = hub.stdout("cluster invite --leaf shop7");
    let mut shop = Machine::new();
    shop.join(&first).await;
    shop.retry("kv put state open").await;
    hub.retry("kv get state").await;
    shop.assert_fails("init", "already a leaf");
    hub.kill();
    shop.stdout("kv put later yes");
    shop.kill();
    hub.serve("").await;
    hub.retry("cluster forget shop7 --revoke").await;

    let second = hub.stdout("cluster invite --leaf shop7");
    let foreign = Invitation {
        hub_key: KeyPair::random().public(),
        seeds: vec![unused_address().to_string()],
        ..Invitation::parse(&second).expect("an invitation")
    };
    let read = |shop: &Machine| fs::read(shop.data().join(CREDENTIAL_FILE)).expect("it exists");
    let before = read(&shop);
    shop.join(&foreign.reveal()).await;
    assert!(shop.log().contains("another cluster"), "{}", shop.log());
    assert_eq!(read(&shop), before);
    assert_eq!(shop.retry("kv get later").await, "yes");

    shop.join(&second).await;
    assert_eq!(hub.retry("kv get later").await, "yes");
    for leftover in [format!("--join {first}"), "--join-file /nowhere".to_owned()] {
        shop.serve(&leftover).await;
        assert!(!shop.log().contains("new invitation"), "{}", shop.log());
    }
    assert_eq!(shop.retry("kv get state").await, "open");
}

#[tokio::test]
async fn a_leaf_from_before_the_secret_keeps_its_writes_and_leaves_no_second_member() {
    let mut hub = Machine::new();
    let flags = format!("--name hub1 {}", hub.ports);
    hub.serve(&flags).await;
    let (_, seed) = flags.rsplit_once(' ').expect("the peer address is last");
    let mut shop = Machine::new();
    shop.serve(&format!(
        "--name shop7 --link metered --seed {seed} {}",
        shop.ports
    ))
    .await;
    hub.retry(&format!("cluster wait --members 2 --node {}", hub.http))
        .await;
    hub.kill();
    shop.stdout(&format!("kv put state open --node {}", shop.http));
    shop.kill();

    hub.stdout(&format!("init {flags}"));
    hub.serve("").await;
    shop.join(&hub.stdout("cluster invite --leaf shop7")).await;
    assert_eq!(hub.retry("kv get state").await, "open");
    hub.retry("cluster wait --members 2").await;
}

#[test]
fn no_message_repeats_a_misplaced_invitation() {
    let machine = Machine::new();
    for line in [
        "serve --join hunter2",
        "serve gvinvite1_hunter2",
        "serve --join-file gvinvite1_hunter2",
        "serve --help",
        "dev",
    ] {
        let output = run(machine
            .command(line)
            .env("GRAPEVINE_JOIN", "gvinvite1_hunter2"));
        assert!(!format!("{output:?}").contains("hunter2"), "{output:?}");
    }
}
