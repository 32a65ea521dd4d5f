# Every push and pull request runs .ci/run, and the Rust tests on the other platforms. The checks of .ci/nightly run
# each night, and on request. release.yml calls this workflow for a tag.
name: CI

on:
  push:
    branches: ["**"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  run:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The scripts need root to install Debian packages, and privileges for namespaces and mounts.
    container:
      image: rust:1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: cargo install cargo-deny --locked
      - uses: taiki-e/install-action@v2
        with:
          tool: mdbook
      # The checkout belongs to another user than the container's root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  platform:
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-latest, windows-latest, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      CARGO_INCREMENTAL: 0
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install stable --profile minimal --no-self-update && rustup default stable
      - name: Build
        run: |
          source .ci/tools.sh && use_full_tests
          cargo build --profile test --workspace --all-targets --locked
      - name: Test
        run: |
          # The tests run many nodes in one process, and macOS allows only 256 open files by default.
          if [ "$RUNNER_OS" = macOS ]; then ulimit -Sn 10240; fi
          source .ci/tools.sh && use_full_tests
          cargo test --workspace --locked --no-fail-fast

  nightly-checks:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: .ci/nightly --list | jq --raw-input --null-input --raw-output '"names=\([inputs])"' >>"$GITHUB_OUTPUT"

  nightly:
    needs: nightly-checks
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      image: rust:1-bookworm
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        check: ${{ fromJSON(needs.nightly-checks.outputs.names) }}
    env:
      DEBIAN_FRONTEND: noninteractive
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier revisions.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy
          apt-get update -qq
          apt-get install -qq --no-install-recommends iproute2 python3-venv
      # Several checks get their tools from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: matrix.check == 'fuzz'
        run: cargo install cargo-fuzz --locked
      - run: .ci/nightly ${{ matrix.check }}
