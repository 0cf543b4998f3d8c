name: CI

on:
  push:
    branches: [main]
  pull_request:
  # For a release.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    # The tests create namespaces and mounts.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged
    env:
      # The image's toolchain, so that a new Rust release cannot fail a build with new lints.
      RUSTUP_TOOLCHAIN: 1.100.1
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: ./.github/actions/tools
      # Keeps the compiled dependencies.
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run
        timeout-minutes: 60

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    # Until it has passed once, it must not hold up a release.
    continue-on-error: true
    env:
      RUSTUP_TOOLCHAIN: 1.100.1
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo build --locked && echo "$PWD/target/debug" >> "$GITHUB_PATH"
      - run: milena dev --detach --nodes 3 --topic orders >> "$GITHUB_ENV"
      - name: Produce and consume
        run: |
          echo tea | milena topic produce orders
          [[ $(milena topic consume orders --group billing --exit) == tea ]]
          milena cluster health
      - run: milena dev --stop
        if: always()

  dependencies:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          command: check licenses bans sources
