# Checks a tagged commit, builds static binaries for x86_64 and aarch64, and uploads the packages to a draft release.
# The signing key never reaches a runner: a maintainer signs and publishes the draft (see docs/releasing.md).
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

env:
  CARGO_TERM_COLOR: always

jobs:
  check:
    # Together, the steps take longer than a job may.
    strategy:
      fail-fast: false
      matrix:
        step: [licenses, advisories, lints, programs, relay, crates, simulator, tests, shipped, compose, install, mesh, fuzz]
    # ci.yml explains the runner and the container.
    runs-on: ${{ vars.RIG_RUNNER || 'ubuntu-24.04' }}
    container:
      image: rust:bookworm
      options: --privileged --cgroupns=host --init --volume /tmp
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The upgrade tests and the step `programs` need the commits of earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/toolchain
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny
      - if: matrix.step == 'fuzz'
        run: cargo install --locked cargo-fuzz
      - if: matrix.step == 'tests' || matrix.step == 'shipped'
        uses: ./.github/actions/scenario-tools
      - if: matrix.step == 'advisories'
        run: git clone --depth 1 https://github.com/RustSec/advisory-db /tmp/advisory-db
      - run: cargo xtask release-check --advisory-db /tmp/advisory-db ${{ matrix.step }}

  # Each architecture is built natively, and without a cache, so that a release depends only on its commit.
  aarch64:
    runs-on: ubuntu-24.04-arm
    container: rust:bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
        with:
          tests: "false"
      - name: Install the musl toolchain
        run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends musl-tools
          rustup target add aarch64-unknown-linux-musl
      - run: cargo xtask dist --arch aarch64 --output target/release-files
      - uses: actions/upload-artifact@v5
        with:
          name: aarch64
          path: target/release-files
          if-no-files-found: error

  # Only the CLI runs on macOS.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build and try a universal binary
        run: |
          rustup update stable --no-self-update
          rustup target add aarch64-apple-darwin x86_64-apple-darwin
          cargo build --locked --profile dist -p jaco-cli --target aarch64-apple-darwin --target x86_64-apple-darwin
          lipo -create -output target/jaco target/*-apple-darwin/dist/jaco
          target/jaco validate examples/stacks/orders
          tar -czf "jaco-${GITHUB_REF_NAME#v}-macos-universal.tar.gz" LICENSE -C target jaco
      - uses: actions/upload-artifact@v5
        with:
          name: macos
          path: jaco-*-macos-universal.tar.gz
          if-no-files-found: error

  x86_64:
    needs: [aarch64, macos]
    runs-on: ubuntu-24.04
    container: rust:bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
        with:
          tests: "false"
      - name: Install the musl toolchain
        run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends musl-tools
          rustup target add x86_64-unknown-linux-musl
      # SHA256SUMS covers every package in the output directory, so the other packages must be there first.
      - uses: actions/download-artifact@v6
        with:
          merge-multiple: true
          path: target/release-files
      - run: cargo xtask dist --arch x86_64 --output target/release-files
      - uses: actions/upload-artifact@v5
        with:
          name: release
          path: target/release-files
          if-no-files-found: error

  draft:
    needs: [check, x86_64]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v6
        with:
          name: release
      # The pattern matches no file, and the upload fails, if the tag differs from the version in Cargo.toml.
      - name: Upload the files to a draft release
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "JACO $version" \
            --notes "See CHANGELOG.md for the upgrade notes and changes." SHA256SUMS jaco[-_]"$version"[-_]*
