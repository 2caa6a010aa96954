# Runs the lints, and the quick and the default test tier on every change.
name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CARGO_TERM_COLOR: always

jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      - run: cargo xtask test --quick

  test:
    # The rig needs root on Debian, and creates network namespaces, control groups and Docker Engines. --init reaps
    # the processes that scenarios kill, and the volume keeps the engines' data off the container's overlay.
    # If the default runner has too little disk space, set the repository variable RIG_RUNNER to a larger one.
    runs-on: ${{ vars.RIG_RUNNER || 'ubuntu-24.04' }}
    container:
      image: rust:bookworm
      options: --privileged --cgroupns=host --init --volume /tmp
    timeout-minutes: 90
    env:
      JACO_REQUIRE_RIG: "true"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchain
      - uses: actions/setup-node@v6
        with:
          node-version-file: .config/javascript/package.json
      - run: cargo xtask lint
      - run: cargo xtask test
