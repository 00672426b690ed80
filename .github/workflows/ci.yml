name: CI

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.95.0-bookworm
      # The tests make namespaces, mounts and cgroups. Overlays need a directory that is not on an overlay.
      options: --privileged --init --cgroupns host --volume /var/tmp --volume /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # Earlier releases are built from their commits.
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: .ci/run
