//! The tests use the same features of each dependency as the program. So they test what users run,
//! and `cargo test` compiles nothing again that `cargo build` has compiled.

use std::{collections::BTreeSet, process::Command};

/// Returns one line for each package that Cargo selects: its name, version and features.
fn packages(selection: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--color=never", "--prefix=none"])
        .arg("--format={p} [{f}]")
        .args(selection)
        .output()
        .expect("cargo runs");
    let problem = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{problem}");
    let tree = String::from_utf8_lossy(&output.stdout);
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    lines.map(str::to_owned).collect()
}

#[test]
#[cfg_attr(windows, ignore = "the tests need more features of winapi")]
fn the_tests_use_the_same_features_of_dependencies_as_the_program() {
    // Build scripts and macros have their own features, which could hide those of the program.
    for (of_program, of_tests) in [
        ("--edges=normal,build", "--edges=normal,build,dev"),
        (
            "--edges=normal,no-proc-macro",
            "--edges=normal,dev,no-proc-macro",
        ),
    ] {
        let program = packages(&["--package=grapevine-db", of_program]);
        let tests = packages(&["--workspace", of_tests]);
        let different: Vec<_> = program.difference(&tests).collect();
        assert!(
            different.is_empty(),
            "the tests switch on more features of {different:#?}. `cargo tree --workspace -e features \
             -i NAME` shows why. Avoid them, or add them in src/cli/Cargo.toml"
        );
    }
}

#[test]
fn the_library_and_the_client_read_numbers_exactly() {
    for package in ["--package=grapevine-db", "--package=grapevine-client"] {
        let packages = packages(&[package, "--no-default-features", "--edges=normal"]);
        let json = packages.iter().find(|line| line.starts_with("serde_json "));
        let is_exact = json.is_some_and(|line| line.contains("float_roundtrip"));
        assert!(is_exact, "{package}: {json:?}");
    }
}
