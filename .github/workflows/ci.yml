name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The long suites and the packages.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The package tests install the packages into clean root file systems, which requires root.
    container:
      image: rust:1.95-bookworm
      options: --privileged
    env:
      # The image's toolchain, so that a new Rust release cannot fail a build with new lints.
      RUSTUP_TOOLCHAIN: 1.95.0
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          apt-get update
          apt-get install -y --no-install-recommends \
            btrfs-progs default-jdk-headless iproute2 libssl-dev maven nftables pkg-config procps \
            python3-venv strace xfsprogs
      - run: .ci/run
        if: github.event_name == 'push' || github.event_name == 'pull_request'
        timeout-minutes: 60
      - run: .ci/nightly
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'

  dependencies:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check licenses bans sources
