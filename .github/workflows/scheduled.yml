# Runs what takes too long for every commit: all suites at full size, the fuzz targets, and the dependency advisories.
name: scheduled

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  tests:
    strategy:
      fail-fast: false
      matrix:
        # A number selects every tenth suite, because all of them do not fit the time limit of one job.
        part: [rust, fuzz, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    env:
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade suites build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - name: Install the Rust that Cargo.toml names
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --no-self-update
          rustup default "$version"
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - name: Run the Rust tests at full size
        if: matrix.part == 'rust'
        run: scripts/test --full --no-clients
      - name: Run each fuzz target for five minutes
        if: matrix.part == 'fuzz'
        run: |
          rustup toolchain install nightly --profile minimal --no-self-update
          targets=(compat-tests/fuzz/targets/*.rs)
          scripts/fuzz --minutes $((5 * ${#targets[@]}))
      - name: Run the suites at full size
        if: matrix.part != 'rust' && matrix.part != 'fuzz'
        # Some suites mount file systems and create network namespaces.
        run: |
          mapfile -t suites < <(compat-tests/run.py --list | awk -v part="$PART" 'NR % 10 == part { print $1 }')
          sudo --preserve-env env "PATH=$PATH" scripts/test --full "${suites[@]}"

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare Cargo.lock with the RustSec database
        run: |
          cargo install --locked cargo-audit
          cargo audit --deny unsound
