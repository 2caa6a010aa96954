# Runs the scenarios about network isolation, the firewall and the encrypted mesh when their code changes.
name: isolation-rig

on:
  pull_request:
    paths:
      - .github/actions/**
      - .github/workflows/isolation-rig.yml
      - jaco-net/**
      - jaco-engine/src/node/network/**
      - jaco-engine/**/assignment/**
      - tests/e2e/**
      - tests/harness/**
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CARGO_TERM_COLOR: always

jobs:
  isolation:
    # ci.yml explains the runner and the container.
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
          # The upgrade tests need the commits of earlier releases.
          fetch-depth: 0
      - uses: ./.github/actions/toolchain
      # Selects the scenarios whose names contain one of these words.
      - run: >-
          cargo xtask test --all --only-rig
          network isolate damaged between_hosts inner_ports closed_host one_address leaves_no_trace
