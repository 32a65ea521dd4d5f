# Every push and pull request runs .ci/run. The checks of .ci/nightly run each night, and on request.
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
        check:
          - advisories
          - balancer
          - carddav
          - cluster
          - deploy
          - fuzz
          - instructions
          - leases
          - libraries
          - nemesis
          - openapi
          - otlp
          - seeds
          - sharding
          - soak
          - wipe
    env:
      DEBIAN_FRONTEND: noninteractive
      DEB_INSTALL: 1
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier revisions.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy
          apt-get update -qq
          apt-get install -qq --no-install-recommends iproute2 python3-venv
      - if: matrix.check == 'advisories'
        run: cargo install cargo-deny --locked
      - if: matrix.check == 'fuzz'
        run: cargo install cargo-fuzz --locked
      - run: .ci/nightly ${{ matrix.check }}
