# Runs each step of .ci/nightly as a job, so that each has a machine of its own.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      release:
        description: Also run the steps that only a release needs
        type: boolean

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

defaults:
  run:
    shell: bash

env:
  # The image's toolchain, with which the optimization profile is recorded.
  RUSTUP_TOOLCHAIN: 1.95.0

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v4
      - name: List the steps, except the builds and those that need Karapace
        id: list
        env:
          RELEASE: ${{ inputs.release && '1' || '' }}
        run: |
          steps=$(.ci/nightly ${RELEASE:+--release} --list |
            grep -vxE 'packages|tools|registry-(suites-karapace|takeover|benchmark)' |
            jq --raw-input --null-input --compact-output '[inputs]')
          echo "steps=$steps" >> "$GITHUB_OUTPUT"

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The packages are installed into clean root file systems, which requires root.
    container:
      image: rust:1.95-bookworm
      options: --privileged
    outputs:
      artifact: ${{ steps.upload.outputs.artifact-id }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/tools
      - run: .ci/nightly packages
      - name: Print the log
        if: always()
        run: cat target/nightly/*.log
      # Also after a failed trial, so that the other steps can test the binary.
      - name: Archive the packages, because artifacts lose modes and links
        if: ${{ !cancelled() }}
        run: |
          test -x target/dist/milena
          tar --create --file packages.tar --exclude target/dist/arm64/apt target/dist
      - uses: actions/upload-artifact@v4
        id: upload
        if: ${{ !cancelled() }}
        with:
          name: packages
          path: packages.tar
          retention-days: 7

  tools:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/tools
      - uses: ./.github/actions/long-build
      - run: .ci/nightly tools
      - name: Print the log
        if: always()
        run: cat target/nightly/*.log

  step:
    name: ${{ matrix.step }}
    needs: [list, packages, tools]
    if: ${{ !cancelled() && needs.list.result == 'success' }}
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.95-bookworm
      # The soak limits memory with cgroups, which it can create only in the host's namespace. The
      # simulations keep their files in /dev/shm, which has 64 MB by default.
      options: --privileged --cgroupns=host --shm-size=4g
      # Fast writes need ext4 or XFS, and the container's own /tmp is an overlay.
      volumes: ["/tmp:/tmp"]
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/tools
      - uses: ./.github/actions/long-build
        if: needs.tools.result == 'success'
      - uses: actions/download-artifact@v4
        if: needs.packages.outputs.artifact
        with:
          name: packages
      - name: Unpack the packages
        if: needs.packages.outputs.artifact
        run: tar --extract --file packages.tar && rm packages.tar
      - run: .ci/nightly "$STEP"
        env:
          STEP: ${{ matrix.step }}
      - name: Print the log
        if: always()
        run: cat target/nightly/*.log
