# Runs every scenario, both engines, the packages and the upgrades each night.
name: integration

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CARGO_TERM_COLOR: always

jobs:
  all:
    # ci.yml explains the runner and the container.
    runs-on: ${{ vars.RIG_RUNNER || 'ubuntu-24.04' }}
    container:
      image: rust:bookworm
      options: --privileged --cgroupns=host --init --volume /tmp
    timeout-minutes: 180
    env:
      JACO_REQUIRE_RIG: "true"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The upgrade tests need the commits of earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/toolchain
      - uses: ./.github/actions/scenario-tools
      - run: cargo xtask test --all
