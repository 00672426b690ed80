name: CI

on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 150
    container:
      image: rust:1-bookworm
      # The tests make namespaces, mounts and cgroups. Overlays need a directory that is not on an overlay.
      options: --privileged --init --cgroupns host --volume /var/tmp
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # Earlier releases are built from their commits.
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: target/released
          key: released-${{ hashFiles('cluster-tests/data/releases.txt') }}
          restore-keys: released-
      - uses: mamba-org/setup-micromamba@v2
      - uses: taiki-e/install-action@nextest
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/run

  packages:
    if: startsWith(github.ref, 'refs/tags/v')
    needs: gate
    runs-on: ubuntu-latest
    container: rust:1-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup target add aarch64-unknown-linux-gnu
      - run: scripts/release --build "${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v4
        with:
          name: starling-${{ github.ref_name }}
          path: target/starling-*/
          if-no-files-found: error
