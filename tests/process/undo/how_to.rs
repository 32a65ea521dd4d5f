//! Runs the commands of the page "Undo a mistake".

use std::{
    fs,
    path::Path,
    process::{Child, Command, Stdio},
};

use grapevine_secret::Secret;
use serde_json::Value;

use crate::support::{
    process::{NodeProcess, Start, lines_of},
    program::{self, run, stdout_of},
    wait::DEADLINE,
};

const PAGE: &str = include_str!("../../../docs/operations/undo.md");
/// The addresses of the copy on the page.
const COPY_HTTP: &str = "127.0.0.1:7811";
const COPY_PEER: &str = "127.0.0.1:7911";

/// Kills its process when it is dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ended_before = self.0.kill();
        let _ended_before = self.0.wait();
    }
}

fn shell(script: &str, directory: &Path, node: &str) -> Command {
    let mut command = program::shell(&format!("set -e\n{script}"));
    command.current_dir(directory).env("GRAPEVINE_NODE", node);
    command
}

/// Each line of a block `text` must be a line, or the end of one, of the block `sh` before it.
#[test]
fn the_commands_of_the_page_print_what_it_says() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    // The node has its secret where `grapevine dev` has it.
    let secret = directory.path().join("grapevine-data/secret");
    fs::create_dir(directory.path().join("grapevine-data")).expect("the directory is new");
    fs::write(&secret, &*Secret::random().reveal()).expect("the file can be written");
    let mut start = Start::new("ann", directory.path(), &[]);
    start.more = vec!["--cluster-secret-file".into(), secret.into()];
    let node = NodeProcess::start(start);
    let mut copy = None;
    let mut copy_http = String::new();
    let mut output = String::new();
    let mut checked = 0;
    for block in PAGE.split("```").skip(1).step_by(2) {
        match block.split_once('\n').expect("a block has lines") {
            ("sh", script) if script.starts_with("grapevine serve") => {
                let script = script.replace(COPY_HTTP, "127.0.0.1:0");
                let script = script.replace(COPY_PEER, "127.0.0.1:0");
                let mut command = program::grapevine();
                command
                    .args(script.split_whitespace().skip(1))
                    .current_dir(&directory)
                    .env("GRAPEVINE_NODE", node.url());
                let child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
                let child = copy.insert(KillOnDrop(child.expect("the program can be run")));
                let lines = lines_of(child.0.stdout.take().expect("the stream is piped"));
                let line = lines.recv_timeout(DEADLINE).expect("the copy starts");
                let ready: Value = serde_json::from_str(&line).expect("the line is JSON");
                copy_http = ready["http"].as_str().expect("an address").to_owned();
            }
            ("sh", script) => {
                let script = script.replace(COPY_HTTP, &copy_http);
                output = stdout_of(&run(&mut shell(&script, directory.path(), &node.url())));
            }
            ("text", expected) => {
                for expected in expected.lines() {
                    let matches =
                        |line: &str| line == expected || line.ends_with(&format!("  {expected}"));
                    assert!(output.lines().any(matches), "no {expected:?} in:\n{output}");
                    checked += 1;
                }
            }
            (other, _) => panic!("a block of {other:?} is neither run nor checked"),
        }
    }
    assert!(checked >= 10 && copy.is_some(), "{checked} lines");
}
