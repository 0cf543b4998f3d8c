# Tests a tag, and builds and tries its packages. If all that passes, attaches them to a GitHub
# release, and pushes the image and the chart to the repository's own registry.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

defaults:
  run:
    shell: bash

jobs:
  test:
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    # The packages are installed into clean root file systems, which requires root.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged
    env:
      # The image's toolchain, with which the optimization profile is recorded.
      RUSTUP_TOOLCHAIN: 1.100.1
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check the tag against the sources
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' cli/Cargo.toml)
          if [[ $GITHUB_REF_NAME != "v$version" ]]; then
            echo "the tag is $GITHUB_REF_NAME, but cli/Cargo.toml has $version" >&2
            exit 1
          fi
          for key in version appVersion; do
            if ! grep -qxF "$key: $version" packaging/helm/milena/Chart.yaml; then
              echo "the chart's $key is not $version" >&2
              exit 1
            fi
          done
          echo "VERSION=$version" >> "$GITHUB_ENV"
      - name: Take the release notes from the changelog
        # A release page keeps line breaks, and does not resolve relative links.
        run: |
          mkdir -p target/release-page
          FILES=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME perl -0777 -ne '
            /^## \Q$ENV{VERSION}\E \([\d-]+\)\n+(\S.*?)(?=^## |\z)/ms
              or die "CHANGELOG.md has no dated section for $ENV{VERSION}\n";
            print $1 =~ s/\n +(?=[^ -])/ /gr =~ s{\]\((?!https?:)}{]($ENV{FILES}/}gr;
          ' CHANGELOG.md > target/release-page/notes.md
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install -y --no-install-recommends \
            binutils iproute2 libssl-dev make perl pkg-config procps
          rustup target add aarch64-unknown-linux-gnu
      - name: Build and try the packages
        run: cargo xtask dist --arch amd64 --arch arm64 --try 2>&1 | tee target/dist.log
      - name: Check the binary
        run: |
          if grep 'amd64 without profile-guided optimization' target/dist.log >&2; then
            exit 1
          fi
          reported=$(target/dist/milena --version)
          if [[ $reported != "milena $VERSION" ]]; then
            echo "the tag is $GITHUB_REF_NAME, but the binary reports $reported" >&2
            exit 1
          fi
      - name: Collect the files
        run: |
          mkdir target/release-page/files
          cd target/dist
          for directory in arm64 .; do
            cut -d' ' -f3 "$directory/SHA256SUMS" | xargs -I{} cp "$directory/{}" ../release-page/files
          done
          sort --unique --key=2 SHA256SUMS arm64/SHA256SUMS > ../release-page/files/SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: release-page
          path: target/release-page
          if-no-files-found: error

  # Only this job can write to the repository, and it runs none of the project's dependencies.
  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release-page
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd files && sha256sum --check --strict SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" files/* --repo "$GITHUB_REPOSITORY" --verify-tag \
            --title "Milena ${GITHUB_REF_NAME#v}" --notes-file notes.md

  # A job of its own, so that a failed push can be repeated without a second release.
  push:
    needs: publish
    # This image has skopeo and Helm.
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: release-page
          path: release-page
      - name: Push the image and the chart
        env:
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}
        run: |
          (cd release-page/files && sha256sum --check --strict --quiet SHA256SUMS)
          packaging/push release-page/files "${GITHUB_REF_NAME#v}" "ghcr.io/$GITHUB_REPOSITORY"
