//! The first attempts of a new user either work, or get an error that says what to do.

use grapevine_config::{ConfigError, Layers};

use crate::support::{
    process::{NodeProcess, Start},
    program::{error_message, grapevine, json_of, run, run_on, run_with_input, stdout_of, text_of},
    wait::until,
};

#[test]
fn the_words_of_other_programs_get_a_tip() {
    for (line, tip) in [
        ("status", "cluster status"),
        ("ping", "grapevine health"),
        ("start", "grapevine serve"),
        ("serve --join ann", "--seed"),
        ("kv put a 1 --write all", "--write-concern"),
        ("", "Run nodes:\n  serve"),
    ] {
        let message = error_message(&run(grapevine().args(line.split_whitespace())));
        assert!(message.contains(tip), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_explains_a_wrong_seed_and_counts_the_fetched_writes() {
    let directory = tempfile::tempdir().expect("a directory");
    let start =
        |name, seeds: &[String]| NodeProcess::start(Start::new(name, directory.path(), seeds));
    let ann = start("ann", &[]);
    text_of(&ann.url(), &["kv", "put", "a", "1"]);
    for (name, seed, text) in [
        ("bob", ann.http.to_string(), "this is an HTTP port"),
        ("cyd", ann.seed(), r#"has caught up","writes":1,"#),
    ] {
        let node = start(name, &[seed]);
        until(text, async || {
            let log = node.logged();
            log.contains(text).then_some(()).ok_or(log)
        })
        .await;
    }
}

#[test]
fn a_node_on_localhost_lists_values_and_deletes_by_prefix() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut start = Start::new("ann", directory.path(), &[]);
    start.http = "localhost:0".to_owned();
    start.peer = "localhost:0".to_owned();
    let node = NodeProcess::start(start);
    let url = node.url();
    for (key, value) in [("a/1", b"x"), ("a/2", b"\xff"), ("b", b"y")] {
        run_with_input(&url, &["kv", "put", key], value);
    }
    let unconfirmed = run_on(&url, &["kv", "delete", "--prefix", "a/"]);
    assert!(error_message(&unconfirmed).contains("--yes"));
    let entries = json_of(&url, &["kv", "list", "--values"]);
    assert_eq!(entries[0]["text"], "x");
    assert_eq!(entries[1]["base64"], "/w==");
    text_of(&url, &["kv", "delete", "--prefix", "a/", "--yes"]);
    assert_eq!(json_of(&url, &["kv", "list", "--values"]), entries[2..]);
}

#[test]
fn shared_flags_can_precede_the_command_and_numbers_can_be_negative() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = NodeProcess::start(Start::new("ann", directory.path(), &[]));
    for (line, expected) in [
        ("--node URL counter incr visits -5", "-5"),
        ("--timeout 60 --node=URL counters incr visits 7", "2"),
        ("--json kv --node URL incr -1 -3", r#""value":-3"#),
        ("--node URL map incr m f -4", "-4"),
        ("--node URL set add s -1.5", ""),
        ("--node URL set get s", "-1.5"),
        ("--node URL bundle token", ""),
        ("bundle --node URL token", ""),
        ("--node URL --help", "Run nodes"),
    ] {
        let line = line.replace("URL", &node.url());
        let output = stdout_of(&run(grapevine().args(line.split(' '))));
        assert!(output.contains(expected), "{line}: {output}");
    }
    let refused = run(grapevine().args(["--node", "ann", "secret", "new"]));
    assert_eq!(refused.status.code(), Some(2));
}

#[test]
fn the_help_fits_a_screen_and_names_every_command() {
    let help = stdout_of(&run(grapevine().arg("--help")));
    assert!(help.lines().count() <= 40, "{help}");
    assert!(help.lines().all(|line| line.len() <= 80), "{help}");
    for command in grapevine_cli::command().get_subcommands() {
        assert!(
            help.contains(&format!("  {}", command.get_name())),
            "{help}"
        );
    }
}

#[test]
fn a_seed_without_a_port_has_the_default_one() {
    for (seed, expected) in [
        ("ann.example", Some("ann.example:7901")),
        ("192.0.2.7", Some("192.0.2.7:7901")),
        ("::1", Some("[::1]:7901")),
        ("[::1]", Some("[::1]:7901")),
        ("ann:1", Some("ann:1")),
        ("7901", None),
    ] {
        assert_eq!(grapevine_config::parse_seed(seed).as_deref(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_that_0_5_has_saved_is_dropped_from_the_setup_directory() {
    let directory = tempfile::tempdir().expect("a directory");
    let setup = directory.path().join("setup");
    std::fs::create_dir(&setup).expect("the directory can be made");
    let file = setup.join("settings.toml");
    let saved = "# Mine\ncompact_at_start = true\ngossip_interval_ms = 500\nweight = 7\n\
                 pull_interval_ms = 200\n";
    std::fs::write(&file, saved).expect("the file can be written");
    let mut start = Start::new("ann", directory.path(), &[]);
    start.more = vec!["--setup-dir".into(), setup.into()];
    let _node = NodeProcess::start(start);
    let migrated = std::fs::read_to_string(file).expect("the file can be read");
    assert_eq!(migrated, "# Mine\nweight = 7\n");
}

#[test]
fn a_setting_of_0_5_in_another_file_or_in_a_variable_is_unknown() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("old.toml");
    std::fs::write(&file, "gossip_interval_ms = 500").expect("the file can be written");
    let error = Layers::read(Some(&file), []).expect_err("it is unknown");
    assert!(matches!(error, ConfigError::Unknown { key, .. } if key == "gossip_interval_ms"));
    let name = "GRAPEVINE_COMPACT_AT_START";
    let error = Layers::read(None, [(name.into(), "true".into())]).expect_err("it is unknown");
    assert!(matches!(error, ConfigError::Unknown { key, .. } if key == name));
}
