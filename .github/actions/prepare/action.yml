name: Prepare
description: Gives a privileged Rust container what the tests cannot install themselves.
runs:
  using: composite
  steps:
    # The image's own version overrides rust-toolchain.toml, so that the lints of a new Rust fail no release.
    - shell: bash
      run: |
        echo "RUSTUP_TOOLCHAIN=$RUST_VERSION" >>"$GITHUB_ENV"
        rustup component add --toolchain "$RUST_VERSION" clippy rustfmt
        git config --global --add safe.directory "$PWD"
    # Runners do not load it, and CI must not skip the test that needs it.
    - shell: bash
      run: |
        apt-get update -q
        apt-get install -y -q --no-install-recommends kmod
        modprobe br_netfilter
    - uses: actions/cache@v4
      with:
        path: target/released
        key: released-${{ hashFiles('cluster-tests/data/releases.txt') }}
        restore-keys: released-
    - uses: mamba-org/setup-micromamba@v2
    - uses: taiki-e/install-action@nextest
