//! Only the own cluster gets in: sealed files, a stolen machine, the first token and certificates.

mod certificate;
mod first_token;
mod hostile;
mod rotation;
mod sealed_files;
mod secrets;
mod stolen_laptop;
mod stolen_leaf;
mod unbind;
mod unmet;
mod unread;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Output,
};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{
    process::{NodeProcess, Start},
    program::{command_for, error_message, grapevine, run, stdout_of},
    wait::until,
};

/// A directory with the files of an operator. Commands run in it, so they name files directly.
struct Operator(TempDir);

impl Operator {
    /// Makes a file with a new cluster secret for each of `secrets`.
    fn new(secrets: &[&str]) -> Self {
        let operator = Self(tempfile::tempdir().expect("a temporary directory"));
        for name in secrets {
            stdout_of(&operator.run(&format!("secret new --out {name}")));
        }
        operator
    }

    fn directory(&self) -> &Path {
        self.0.path()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect("the file can be read")
    }

    /// Returns the id of the token in a file.
    fn token_id(&self, name: &str) -> String {
        let token = self.read(name);
        token.split('.').nth(1).expect("a token").to_owned()
    }

    fn fingerprint(&self, secret: &str) -> String {
        let output = stdout_of(&self.run(&format!("secret show {secret}")));
        output.trim().to_owned()
    }

    /// Replaces the secrets of the node `name` by those in the files `secrets`.
    fn give_secrets(&self, name: &str, secrets: &[&str]) {
        let text: String = secrets.iter().map(|secret| self.read(secret)).collect();
        let new = self.path("next");
        let path = self.path(&format!("{name}.secret"));
        fs::write(&new, text).expect("the file can be written");
        fs::rename(new, path).expect("the file can be renamed");
    }

    /// Returns how to start a node with these secrets.
    fn node(&self, name: &str, secrets: &[&str], seeds: &[String]) -> Start {
        let mut start = Start::new(name, self.directory(), seeds);
        if !secrets.is_empty() {
            self.give_secrets(name, secrets);
            let path = self.path(&format!("{name}.secret"));
            start.more = vec!["--cluster-secret-file".into(), path.into()];
        }
        start
    }

    fn start(&self, name: &str, secrets: &[&str], seeds: &[String]) -> NodeProcess {
        NodeProcess::start(self.node(name, secrets, seeds))
    }

    /// Runs a command that needs no node.
    fn run(&self, line: &str) -> Output {
        let mut command = grapevine();
        run(command.args(line.split(' ')).current_dir(self.directory()))
    }

    /// Runs a command on `node`, with the token in the file `token` unless that is empty.
    fn run_on(&self, node: &NodeProcess, token: &str, line: &str) -> Output {
        let arguments: Vec<&str> = line.split(' ').collect();
        let mut command = command_for(&[&node.url()], &arguments);
        if !token.is_empty() {
            command.args(["--token-file", token]);
        }
        run(command.current_dir(self.directory()))
    }

    /// Like [`Self::run_on`], for a command that must succeed.
    fn text(&self, node: &NodeProcess, token: &str, line: &str) -> String {
        stdout_of(&self.run_on(node, token, line))
    }

    /// Returns true if `node` accepts the token in a file, and false if it refuses it, or has
    /// no tokens yet.
    async fn is_accepted(&self, node: &NodeProcess, token: &str) -> bool {
        let client = reqwest::Client::builder().no_proxy().build();
        let request = client
            .expect("a client")
            .get(node.url() + "/v1/tokens/self");
        let response = request.bearer_auth(self.read(token).trim()).send().await;
        let status = response.expect("the node responds").status().as_u16();
        // After many bad tokens, a node responds to further bad ones with 429.
        assert!([200, 401, 429, 503].contains(&status), "{status}");
        status == 200
    }

    async fn until_accepted(&self, node: &NodeProcess, token: &str, is_expected: bool) {
        until("the verdict on a token", async || {
            let is_accepted = self.is_accepted(node, token).await;
            (is_accepted == is_expected).then_some(()).ok_or(token)
        })
        .await;
    }

    fn members(&self, node: &NodeProcess, token: &str) -> Vec<Value> {
        let lines = self.text(node, token, "cluster members --json");
        let member = |line| serde_json::from_str(line).expect("a line is JSON");
        lines.lines().map(member).collect()
    }
}

/// Checks that a command has failed, with `words` in its message.
#[track_caller]
fn assert_refused(output: &Output, words: &str) {
    let message = error_message(output);
    assert!(!output.status.success(), "it succeeded: {message}");
    assert!(message.contains(words), "{message}");
}

/// Waits until one line of the log of `node` has all of `parts`.
async fn until_logged(node: &NodeProcess, parts: &[&str]) {
    until("a line of the log", async || {
        let log = node.logged();
        let mut lines = log.lines();
        let is_logged = lines.any(|line| parts.iter().all(|part| line.contains(part)));
        is_logged.then_some(()).ok_or(parts)
    })
    .await;
}
