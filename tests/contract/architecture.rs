//! `docs/design/architecture.md` describes the code as it is.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    process::Command,
};

use serde_json::Value;

const PAGE: &str = include_str!("../../docs/design/architecture.md");

/// Each crate with those that it uses, without the prefix of their names.
type Graph = BTreeMap<String, BTreeSet<String>>;

fn cargo_graph() -> Graph {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--frozen", "--no-deps", "--format-version=1"])
        .output()
        .expect("cargo runs");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    let name = |package: &Value| {
        Some(
            package["name"]
                .as_str()?
                .strip_prefix("grapevine-")
                // The package at the top has its own paragraph.
                .filter(|name| *name != "db")?
                .to_owned(),
        )
    };
    let packages = metadata["packages"].as_array().expect("there are packages");
    let crates = packages.iter().filter_map(|package| {
        let dependencies = package["dependencies"].as_array()?.iter();
        let normal = dependencies.filter(|dependency| dependency["kind"].is_null());
        Some((name(package)?, normal.filter_map(name).collect()))
    });
    crates.collect()
}

fn drawn_graph() -> Graph {
    let mut graph = Graph::new();
    for (from, targets) in PAGE
        .lines()
        .filter_map(|line| line.trim().split_once(" --> "))
    {
        for to in targets.split(" & ") {
            graph.entry(to.to_owned()).or_default();
            graph
                .entry(from.to_owned())
                .or_default()
                .insert(to.to_owned());
        }
    }
    graph
}

/// Returns the crates that `from` uses, directly or not.
fn reachable(graph: &Graph, from: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut next = vec![from];
    while let Some(name) = next.pop() {
        for used in &graph[name] {
            if found.insert(used.clone()) {
                next.push(used);
            }
        }
    }
    found
}

/// Returns the texts between backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

#[test]
fn the_picture_has_the_dependencies_that_cargo_has() {
    let real = cargo_graph();
    let drawn = drawn_graph();
    assert!(drawn.contains_key("crdt") && drawn.contains_key("cli"));
    for (name, arrows) in &drawn {
        assert!(real.contains_key(name), "there is no crate {name}");
        let mut used = reachable(&real, name);
        used.retain(|name| drawn.contains_key(name));
        assert_eq!(
            reachable(&drawn, name),
            used,
            "{name} has arrows to {arrows:?}"
        );
    }
}

#[test]
fn the_table_names_every_crate() {
    let (_, table) = PAGE
        .split_once("| crate | what it does |")
        .expect("the page has the table");
    let rows = table
        .lines()
        .skip(2)
        .take_while(|line| line.starts_with('|'));
    let named = rows
        .filter_map(|row| row.split('|').nth(1))
        .flat_map(quoted);
    let named: BTreeSet<String> = named.map(str::to_owned).collect();
    assert_eq!(named, cargo_graph().into_keys().collect());
}

#[test]
fn every_path_on_the_page_exists() {
    let is_path = |text: &&str| {
        ["src/", "crdt/", "tests/", "clients/"]
            .iter()
            .any(|top| text.starts_with(top))
    };
    for path in PAGE.lines().flat_map(quoted).filter(is_path) {
        assert!(Path::new(path).exists(), "{path}");
    }
}

/// Returns the file and the function of each step of a tour.
fn steps(tour: &str) -> Vec<(&str, &str)> {
    let rows = tour.lines().filter(|line| line.starts_with('|')).skip(2);
    let steps = rows.enumerate().map(|(index, row)| {
        assert!(row.starts_with(&format!("| {} |", index + 1)), "{row}");
        let mut names = quoted(row);
        names.next().zip(names.next()).expect("a step has both")
    });
    steps.collect()
}

#[test]
fn each_step_of_the_three_tours_names_a_function_in_its_file() {
    let sections = PAGE.split("\n## ");
    let mut file_counts = Vec::new();
    for tour in sections.filter(|section| section.starts_with("A tour: ")) {
        let mut files = BTreeSet::new();
        for (file, function) in steps(tour) {
            let code = fs::read_to_string(file).unwrap_or_default();
            let is_defined = ['(', '<']
                .iter()
                .any(|next| code.contains(&format!("fn {function}{next}")));
            assert!(is_defined, "{file} has no function {function}");
            files.insert(file);
        }
        file_counts.push(files.len());
    }
    assert_eq!(file_counts, [13, 8, 10]);
}
