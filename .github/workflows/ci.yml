# Every push and pull request runs .ci/run. The longer scripts run each night, and on request.
name: CI

on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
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
          node-version: 22
      - run: cargo install cargo-deny --locked
      - uses: taiki-e/install-action@v2
        with:
          tool: mdbook
      - run: .ci/run

  nightly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      image: rust:1-bookworm
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        script:
          - balancer
          - carddav
          - deb
          - deny
          - features
          - fuzz
          - image
          - instructions
          - laptop
          - libraries
          - nemesis
          - openapi
          - otlp
          - packaging
          - seeds
          - sharding
          - soak
          - upgrade
          - wipe
        # Some scripts do not install these, and would skip their checks.
        include:
          - script: balancer
            packages: nginx-light chromium fonts-liberation
          - script: carddav
            packages: syncevolution
    env:
      DEBIAN_FRONTEND: noninteractive
      DEB_INSTALL: 1
      REQUIRE_ADVISORIES: 1
    steps:
      - uses: actions/checkout@v5
        with:
          # .ci/upgrade builds an earlier revision.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy
          apt-get update -qq
          apt-get install -qq --no-install-recommends iproute2 python3-venv ${{ matrix.packages }}
      - if: matrix.script == 'deny'
        run: cargo install cargo-deny --locked
      - name: Install the fuzzer
        if: matrix.script == 'fuzz'
        run: |
          rustup toolchain install nightly --profile minimal
          cargo install cargo-fuzz --locked
      - if: matrix.script != 'soak' && matrix.script != 'upgrade'
        run: .ci/${{ matrix.script }}
      - name: Soak a release build
        if: matrix.script == 'soak'
        run: |
          cargo build --release --locked
          .ci/soak target/release/grapevine
      - name: Upgrade from the oldest release with a common protocol
        if: matrix.script == 'upgrade'
        run: |
          # Before the tag exists, the first commit with its protocol stands for the release.
          revision=$(git rev-parse --quiet --verify v0.4.0 ||
            git log --no-renames --diff-filter=A --format=%H -- tests/data/protocol/14.txt | tail -1)
          .ci/upgrade "$revision"
      - name: Upgrade from 0.2.0 and 0.3.0 with a full stop
        if: matrix.script == 'upgrade'
        run: |
          # They have no tags, so the commit that added the fixtures stands for each.
          for release in 0.2.0 0.3.0; do
            revision=$(git log --no-renames --diff-filter=A --format=%H -- "tests/data/releases/$release" | tail -1)
            .ci/upgrade --full-stop "$revision"
          done
