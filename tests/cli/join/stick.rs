//! Runs the commands for a USB stick in `docs/operations/fleet.md`, and the cases that it names.

use std::{fs, path::Path};

use super::Machine;
use crate::support::wait::eventually;

/// An office and a ship that cannot reach each other.
struct Sites {
    office: Machine,
    ship: Machine,
    stick: String,
}

impl Sites {
    async fn new() -> Self {
        let mut office = Machine::new();
        let ports = &office.ports;
        office.stdout(&format!(
            "init --name office --advertise-peer 127.0.0.1:1 {ports}"
        ));
        office.serve("").await;
        Self {
            stick: office.home.path().display().to_string(),
            office,
            ship: Machine::new(),
        }
    }

    /// Runs the commands below a heading of the guide.
    async fn follow(&mut self, heading: &str) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/operations/fleet.md");
        let guide = fs::read_to_string(path).expect("the guide exists");
        let (_, section) = guide.split_once(heading).expect("the heading exists");
        let block = section.split("```").nth(1).expect("it has commands");
        let mut output = String::new();
        for line in block.lines().skip(1) {
            let (command, site) = line.split_once(" # ").expect("the line names its site");
            let command = command
                .trim_start_matches("grapevine ")
                .replace("/media/stick", &self.stick)
                .replace("STRING", &output);
            if let Some(flags) = command.strip_prefix("serve ") {
                self.ship
                    .serve(&format!("{flags} {}", self.ship.ports))
                    .await;
                self.ship.assert_closed().await;
                self.ship.stdout("kv put early aboard");
                let copy = format!("{}/provisional", self.stick);
                fs::copy(self.ship.setup("token"), copy).expect("the token exists");
                self.ship.serve("").await;
            } else if site.starts_with("ship") {
                output = self.ship.stdout(&command);
            } else {
                output = self.office.stdout(&command);
            }
        }
    }

    /// Carries a full bundle to the ship, and another one back. Returns the last result.
    fn round_trip(&self) -> serde_json::Value {
        let Self {
            office,
            ship,
            stick,
        } = self;
        office.stdout(&format!("bundle export --for ship -o {stick}/out"));
        ship.stdout(&format!("bundle import {stick}/out"));
        ship.stdout(&format!("bundle export -o {stick}/back"));
        let result = office.stdout(&format!("bundle import {stick}/back --json"));
        result.parse().expect("the result is JSON")
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_ship_joins_syncs_rejoins_and_is_locked_out_by_stick() {
    let mut sites = Sites::new().await;
    sites.follow("## Join").await;
    assert_eq!(sites.office.stdout("kv get early"), "aboard");
    assert_eq!(sites.ship.credential().pending_invitation, None);
    sites.office.stdout("kv put orders north");
    sites.ship.stdout("kv put catch cod");
    sites.follow("## Exchange").await;
    let Sites {
        office,
        ship,
        stick,
    } = &sites;
    assert_eq!(ship.stdout("kv get orders"), "north");
    assert_eq!(office.stdout("kv get catch"), "cod");
    ship.assert_fails(
        &format!("kv get orders --token-file {stick}/provisional"),
        "revoked",
    );
    office.stdout(&format!("bundle import {stick}/request"));

    office.stdout(&format!("backup -o {stick}/backup"));
    for file in ["backup", "back"] {
        ship.assert_fails(&format!("bundle import {stick}/{file}"), "another node");
    }
    let admin = office.setup("admin.token").display().to_string();
    ship.assert_fails(
        &format!("backup -o {stick}/x --token-file {admin}"),
        "back up a hub",
    );
    for command in [
        "recover",
        "bundle import --foreign",
        &format!("restore --data {stick}/x"),
    ] {
        office.assert_fails(&format!("{command} {stick}/request"), "is no backup");
    }

    office.stdout("cluster forget ship");
    ship.stdout("kv put catch eel");
    let old = office.stdout(&format!("bundle import {stick}/back --json"));
    assert!(old.contains(r#""own_writes_only":true"#), "{old}");
    assert_eq!(sites.round_trip()["deferred"], 0);
    assert_eq!(office.stdout("kv get catch"), "eel");

    office.stdout("cluster forget ship --revoke");
    for command in [
        format!("bundle import {stick}/back"),
        format!("bundle import {stick}/request"),
        format!("bundle export --for ship -o {stick}/x"),
        format!("bundle export --since {stick}/ship.token -o {stick}/x"),
    ] {
        office.assert_fails(&command, "locked out");
    }
}

#[tokio::test]
#[cfg_attr(not(full_tests), ignore = "slow: add --ignored, or use .ci/run")]
async fn a_ship_outlives_a_rotation_and_gives_its_writes_to_hubs_that_have_forgotten_it() {
    let mut sites = Sites::new().await;
    let stick = sites.stick.clone();
    sites.office.stdout(&format!("backup -o {stick}/backup"));
    sites.follow("## Join").await;
    sites.office.stdout("secret rotate");
    sites.ship.stdout("kv put catch cod");
    sites.round_trip();

    let office = &mut sites.office;
    office.kill();
    fs::remove_dir_all(office.data()).expect("the data exists");
    office.stdout(&format!(
        "restore {stick}/backup --data {} --secret-file {}",
        office.data().display(),
        office.setup("cluster_secret").display()
    ));
    office.serve("").await;
    office.assert_fails(&format!("bundle import {stick}/back"), "new invitation");
    sites.follow("## Join").await;
    assert_eq!(sites.office.stdout("kv get catch"), "cod");
    // The backup has no checkpoint. The ship can drop those of the lost hub only when the restored
    // hub has written one, because a bundle leaves out empty partitions.
    eventually("an exchange of all partitions", async || {
        (sites.round_trip()["deferred"] == 0).then_some(())
    })
    .await;
    assert!(sites.office.stdout("cluster members").contains("ship"));
}
