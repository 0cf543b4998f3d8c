name: Install the tools
description: Installs what the scripts of .ci need into the image rust:1.100.1-bookworm.

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: 25
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - shell: bash
      run: |
        # The runner owns the checkout, which some steps also clone.
        git config --global --add safe.directory '*'
        rustup component add clippy rustfmt
        .ci/system-tools
    # Debian's versions of these are too old.
    - name: Install Maven, Python and GCC
      shell: bash
      env:
        MAVEN: 3.10.3
      run: |
        releases=https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven
        curl --fail --silent --show-error "$releases/$MAVEN/apache-maven-$MAVEN-bin.tar.gz" |
          tar --extract --gzip --directory /opt
        ln -s "/opt/apache-maven-$MAVEN/bin/mvn" /usr/local/bin/

        create() { micromamba create --yes --quiet --channel conda-forge --prefix "$@"; }
        for version in 3.15 "$(< testing/interop/registry/.python-version)"; do
          create "/opt/python$version" "python=$version"
          ln -s "/opt/python$version/bin/python$version" /usr/local/bin/
        done
        ln -s python3.15 /usr/local/bin/python3

        create /opt/gcc gcc=16 gxx=16
        # With these options it uses Debian's headers and libraries.
        libraries=/usr/lib/x86_64-linux-gnu
        options="--sysroot=/ -B$libraries -Wl,-rpath-link,$libraries"
        options+=" -idirafter /usr/include/x86_64-linux-gnu"
        for name in cc gcc c++ g++; do
          printf '#!/bin/sh\nexec /opt/gcc/bin/%s %s "$@"\n' "$name" "$options" > "/usr/local/bin/$name"
          chmod +x "/usr/local/bin/$name"
        done
