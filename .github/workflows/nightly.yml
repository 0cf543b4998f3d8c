# Runs the gate, a slice of the search, and the checks whose inputs have changed, on a machine each.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

defaults:
  run:
    shell: bash

env:
  # The image's toolchain, with which the optimization profile is recorded.
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  script:
    name: ${{ matrix.script }}
    strategy:
      fail-fast: false
      matrix:
        script: [gate, search, changed]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.100.1-bookworm
      # Campaigns limit memory with cgroups, which they can create only in the host's namespace. The
      # simulations keep their files in /dev/shm, which has 64 MB by default.
      options: --privileged --cgroupns=host --shm-size=4g
      # Fast writes need ext4 or XFS, and the container's own /tmp is an overlay.
      volumes: ["/tmp:/tmp"]
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/tools
      # A container sees only the loop devices that existed at its start, and each volume needs one.
      - run: for n in {0..127}; do [[ -e /dev/loop$n ]] || mknod -m 660 "/dev/loop$n" b 7 "$n"; done
      - uses: actions/cache/restore@v6
        with:
          key: ${{ matrix.script }}-${{ github.run_id }}
          restore-keys: ${{ matrix.script }}-
          path: |
            target/${{ matrix.script }}
            target/upgrade
      # The last step that starts may take three hours. The next run continues after it.
      - run: .ci/${{ matrix.script }} ${{ matrix.script != 'gate' && '--minutes 170' || '' }}
      - uses: actions/cache/save@v6
        if: always()
        with:
          key: ${{ matrix.script }}-${{ github.run_id }}
          path: |
            target/${{ matrix.script }}
            target/upgrade
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: ${{ matrix.script }}
          path: target/${{ matrix.script }}/*.*
