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
          rustup toolchain install "$version" --component clippy,rustfmt --no-self-update
          rustup default "$version"
      - name: Free disk space for the suites that write tens of gigabytes
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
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
          mapfile -t targets < <(basename --suffix .rs compat-tests/fuzz/targets/*.rs)
          scripts/fuzz --minutes $((5 * ${#targets[@]})) "${targets[@]}"
      - name: Run the suites at full size
        if: matrix.part != 'rust' && matrix.part != 'fuzz'
        # Some suites mount file systems and create network namespaces.
        run: |
          mapfile -t suites < <(compat-tests/run.py --list | awk -v part="$PART" 'NR % 10 == part { print $1 }')
          [ ${#suites[@]} -gt 0 ]
          sudo --preserve-env env "PATH=$PATH" scripts/test --full "${suites[@]}"
      - name: Collect the logs and the inputs that failed
        if: failure()
        run: |
          sudo find /tmp ~/.cache/ottla -type f \( -path '/tmp/ottla-*.log' -o -path '*/ottla/fuzz/*/log' \
            -o -path '*/ottla/fuzz/*/found/*' \) -print0 |
            sudo tar --create --gzip --null --files-from - --file logs.tar.gz
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs-${{ matrix.part }}
          path: logs.tar.gz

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
