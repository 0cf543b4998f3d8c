name: Install the tools
description: Installs what the scripts of .ci need into the image rust:1.95-bookworm.

runs:
  using: composite
  steps:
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
    - shell: bash
      run: |
        # The runner owns the checkout, which some steps also clone.
        git config --global --add safe.directory '*'
        rustup component add clippy rustfmt
        apt-get update
        apt-get install -y --no-install-recommends \
          binutils btrfs-progs default-jdk-headless e2fsprogs iproute2 libssl-dev lz4 make maven \
          jq libfaketime nftables perl pkg-config procps python3-venv strace valgrind xfsprogs
