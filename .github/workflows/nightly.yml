name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.95.0-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # Unlike the gate, this fails if the database cannot be fetched.
      - run: |
          export RUSTUP_TOOLCHAIN="$RUST_VERSION" STARLING_ADVISORY_DB="$PWD/target/advisory-db"
          git config --global --add safe.directory "$PWD"
          scripts/lib/fetch-advisories "$STARLING_ADVISORY_DB"
          cargo test --locked -p tidy --test tidy dependencies::

  # The version that Cargo.toml and the README name.
  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.91.0-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: RUSTUP_TOOLCHAIN="$RUST_VERSION" cargo check --locked --workspace --all-targets

  cases:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          names=$(scripts/slow --list -q | jq -Rnc '[inputs]')
          echo "names=$names" >>"$GITHUB_OUTPUT"

  slow:
    needs: cases
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.cases.outputs.names) }}
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --init --cgroupns host --volume /var/tmp --volume /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: |
          rustup target add aarch64-unknown-linux-gnu aarch64-apple-darwin x86_64-apple-darwin
          scripts/released-binaries
          scripts/slow "$NAME"
        env:
          NAME: ${{ matrix.name }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.name }}
          path: target/slow/*.log
