name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/ci.yml

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container: rust:1.95.0-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # With the tag.
          persist-credentials: false
      - run: |
          export RUSTUP_TOOLCHAIN="$RUST_VERSION"
          version=${GITHUB_REF_NAME#v}
          git config --global --add safe.directory "$PWD"
          rustup target add aarch64-unknown-linux-gnu aarch64-apple-darwin x86_64-apple-darwin
          scripts/release --build "$version"
          mv "target/starling-$version" packages
          awk -v version="$version" '/^## / { is_own = $2 == version; next } is_own' CHANGELOG.md >notes.md
          test -s notes.md
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: |
            packages
            notes.md
          if-no-files-found: error

  # The gate tests a debug build, and the release's set, whose result is in the tag's message, a build on another machine.
  # This runs the demo, and the host tests of data, rights and upgrades, on the binary that is published.
  packaged:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --init --cgroupns host --volume /var/tmp --volume /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: |
          scripts/released-binaries
          scripts/slow packaged packages

  install:
    needs: packages
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - working-directory: packages
        shell: bash
        run: |
          version=${GITHUB_REF_NAME#v}
          sha256sum --check SHA256SUMS
          sudo apt-get install -y --no-install-recommends "./starling_${version}_$(dpkg --print-architecture).deb"
          test "$(starling --version | awk '{ print $NF }')" = "$version"

  client:
    needs: packages
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, platform: linux-x86_64 }
          - { runner: ubuntu-24.04-arm, platform: linux-aarch64 }
          - { runner: macos-15-intel, platform: macos-x86_64 }
          - { runner: macos-15, platform: macos-aarch64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: |
          version=${GITHUB_REF_NAME#v}
          tar --strip-components=1 -xzf "packages/starling-client-$version-$PLATFORM.tar.gz"
          test "$(./starling --version)" = "starling $version"
        env:
          PLATFORM: ${{ matrix.platform }}

  # The only job that may write runs nothing from the checkout or the packages.
  publish:
    needs: [gate, packaged, install, client]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --title "Starling ${GITHUB_REF_NAME#v}" --notes-file notes.md packages/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
