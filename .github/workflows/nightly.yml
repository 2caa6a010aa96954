# Searches for new faults each night, also while the code does not change.
name: nightly

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_TERM_COLOR: always

jobs:
  seeds:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      - run: cargo run --release -p jaco-sim -- --all-kinds --minutes=60 --base="${GITHUB_RUN_NUMBER}000000" --keep-going

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-deny
      - run: cargo deny check advisories

  newest-dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      - run: cargo xtask newest-dependencies

  fuzzing:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      # Each night continues with the inputs that the earlier ones have found.
      - uses: actions/cache@v4
        with:
          path: target/fuzz/corpus
          key: corpus-${{ github.run_id }}
          restore-keys: corpus-
      - run: cargo install --locked cargo-fuzz
      - run: cargo xtask fuzz
      - if: failure()
        uses: actions/upload-artifact@v5
        with:
          name: crashes
          path: target/fuzz/crashes

  mutants:
    runs-on: ${{ vars.RIG_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      - uses: taiki-e/install-action@v2
        with:
          # The names in tests/surviving-mutants.txt depend on the version.
          tool: cargo-mutants@27.1.0
      - run: cargo xtask mutants

  soak:
    strategy:
      fail-fast: false
      matrix:
        programme: [--for=2h, --power-cuts=100]
    # ci.yml explains the runner and the container. New loop devices appear only in the host's /dev.
    runs-on: ${{ vars.RIG_RUNNER || 'ubuntu-24.04' }}
    container:
      image: rust:bookworm
      options: --privileged --cgroupns=host --init --volume /tmp --volume /dev:/dev
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      - run: cargo xtask setup
      - run: cargo xtask soak ${{ matrix.programme }}
      - if: always()
        uses: actions/upload-artifact@v5
        with:
          name: soak${{ matrix.programme }}
          path: target/soak
