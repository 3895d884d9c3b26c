# Builds and tries a release on four platforms, and gathers it in the artifact `release` of the run.
# It publishes nothing, and has no right to.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions: {}

defaults:
  run:
    shell: bash

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15-intel, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare the tag with the version in Cargo.toml
        if: github.ref_type == 'tag'
        run: grep -xF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install the Rust that Cargo.toml names
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal --no-self-update
          rustup default "$version"
      - name: Install micromamba, which fetches the compiler for glibc 2.28
        if: runner.os == 'Linux'
        uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - name: Install GNU tar
        if: runner.os == 'macOS'
        run: command -v gtar || brew install gnu-tar
      - name: Build
        run: scripts/release --output "$RUNNER_TEMP/release"
      - name: Try each file
        timeout-minutes: 15
        run: .github/try-release "$RUNNER_TEMP"/release/*
      - uses: actions/upload-artifact@v7
        with:
          name: part-${{ matrix.runner }}
          path: ${{ runner.temp }}/release
          if-no-files-found: error
          compression-level: 0
          retention-days: 7

  gather:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: part-*
          path: parts
      # The sums are those that the builders took, so a file that was damaged or replaced on its way fails the check.
      - name: Gather the files under one list of checksums
        run: |
          mkdir release
          sort -k 2 parts/*/SHA256SUMS >release/SHA256SUMS
          mv parts/*/ottla* release
          cd release
          sha256sum --check --strict SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: release
          if-no-files-found: error
          compression-level: 0
