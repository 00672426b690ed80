# Shared by verify, check, slow and bench: sourced after common.sh. How tests are built, what they need, and what they left out.

target=$(cargo_target_dir)

# Cargo gives dependencies the features that the selected packages ask for. With these two beside any other, that is the
# same set as for the whole workspace, and nothing is built twice.
same_features="-p starling -p test-support"

# From here on, clippy compiles the workspace's crates. A separate `cargo clippy` would analyse them and all their
# dependencies a second time. Clippy leaves out some of the compiler's optimizations, so this is not for benchmarks.
compile_with_clippy() { export RUSTC_WORKSPACE_WRAPPER="$PWD/scripts/lib/clippy-wrapper"; }

# without_warnings CARGO-COMMAND ARGUMENTS...  Cargo repeats the warnings of crates that it does not build again.
without_warnings() {
    run cargo "$@" --locked
    messages=$(cargo "$@" --locked --quiet --message-format json)
    case $messages in *'"level":"warning"'*) die "the warnings above count as errors; scripts/fix corrects some of them" ;; esac
}

build_without_warnings() { without_warnings build "$@"; }

has_nextest() { cargo nextest --version >/dev/null 2>&1; }

# run_tests CARGO-ARGUMENTS... -- FILTER...
run_tests() {
    if has_nextest; then
        run cargo nextest run --locked "$@"
    else
        echo "cargo-nextest is not installed: the tests run one at a time, which takes about three times as long"
        RUST_TEST_THREADS=1 run cargo test --locked --no-fail-fast "$@"
    fi
}

# Debian and conda-forge have no Fluentd or Graylog, so the tests use the servers in those projects' libraries.
install_log_receivers() {
    receivers=$target/log-receivers
    run env GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE="$receivers/cache" CGO_ENABLED=0 \
        go build -o "$receivers/gelf" cluster-tests/tests/engine/files/collectors/gelf.go
    if [ ! -d "$receivers/node_modules/@fluent-org/logger" ] && have npm; then
        run ln -sf "$(node -p process.execPath)" "$receivers/node"
        run npm install --prefix "$receivers" --ignore-scripts --no-audit --no-fund @fluent-org/logger@1.0.10 @msgpack/msgpack@2.8.0 ||
            rm -rf "$receivers/node_modules"
    fi
}

web=$PWD/crates/client/dashboard/web

# The dashboard's tools need Node 20.11, which is newer than that of Debian 12.
has_recent_node() {
    have npm && node -e 'const [a, b] = process.versions.node.split("."); process.exit(a * 1000 + +b < 20011 ? 1 : 0)'
}

install_web_tools() {
    if ! has_recent_node && [ ! -x "$target/node/bin/npm" ]; then
        if have micromamba; then run micromamba create -y -q -p "$target/node" -c conda-forge nodejs=22; else need npm; fi
    fi
    [ ! -d "$target/node" ] || PATH=$target/node/bin:$PATH
    has_recent_node || return 0
    need chromium-headless-shell
    run npm ci --prefix "$web" --ignore-scripts
}

# Types, lints, format and unit tests of the dashboard, and that its committed bundle is that of its sources.
check_web_application() {
    if has_recent_node; then
        # With a larger young generation, the type checker spends less time on garbage collection.
        run env NODE_OPTIONS=--max-semi-space-size=128 npm run --prefix "$web" check
    else
        echo "node the dashboard's sources: Node 20.11 or later is missing" >>"$STARLING_NOT_CHECKED"
    fi
}

# Format, lints and types of the programs that tests run.
check_python() (
    tools=$target/python
    need python3 python3-venv
    [ -x "$tools/bin/pip" ] || run python3 -m venv "$tools"
    run "$tools/bin/pip" install -q --disable-pip-version-check --no-compile ruff==0.14.0 mypy==1.18.2
    files="scripts/lib/shop.py scripts/lib/commits.py scripts/lib/costs.py scripts/lib/everyday.py scripts/lib/orders.py crates/host/volume-fs/tests/served"
    style="--no-cache --line-length 120 --target-version py311"
    # shellcheck disable=SC2086 # words on purpose
    run "$tools/bin/ruff" format $style --diff $files
    # shellcheck disable=SC2086
    run "$tools/bin/ruff" check $style --select B,C4,E,F,I,PTH,RET,SIM,UP,W --per-file-ignores "crates/*:PTH" $files
    # shellcheck disable=SC2086
    run "$tools/bin/mypy" --strict --cache-dir "$tools/cache" $files
)

# QEMU, and Debian's kernel in target/kernel, for virtual machines. Does nothing except on Debian for x86-64.
install_test_kernel() {
    grep -qsx ID=debian /etc/os-release && [ "$(uname -m)" = x86_64 ] || return 0
    need qemu-system-x86_64 cpio depmod
    [ ! -d "$target/kernel" ] || return 0
    # Unpacked, not installed: the package would change how this machine boots.
    run rm -rf "$target/kernel.partial"
    run mkdir -p "$target/kernel.partial"
    (
        cd "$target/kernel.partial"
        download() { run apt-get download -q "$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/^ *Depends: \(linux-image-\)/\1/p')"; }
        download || { run apt-get update -q && download; }
        run dpkg -x ./*.deb .
        rm ./*.deb
        # Newer Debian has everything below /usr.
        [ -d lib ] || ln -s usr/lib lib
        run depmod -b . "$(ls lib/modules)"
    ) </dev/null
    run mv "$target/kernel.partial" "$target/kernel"
}

# The programs that tests drive, and Docker's clients that Debian does not have.
install_test_tools() {
    # The package enables its service for the next boot. Tests start their own sshd, with their own keys and users.
    if ! have sshd && is_root && have apt-get; then
        run mkdir -p /etc/ssh
        run touch /etc/ssh/sshd_not_to_be_run
    fi
    # The package would create a database cluster, and start it at the next boot. Tests create their own.
    if ! have postgres && is_root && have apt-get; then
        run mkdir -p /etc/postgresql-common/createcluster.d
        echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/starling-tests.conf
    fi
    # All in one call, since each runs the triggers of other packages again.
    need age busybox docker docker-registry skopeo umoci git ip nft python3 python3-venv script ssh-agent xz bzip2 \
        apparmor_parser curl iptables sshd sudo prometheus promtool pebble restic postgres python3-psycopg2 mke2fs mkfs.xfs mkfs.btrfs go go-gelf \
        haproxy pdns_server pdns-backend-sqlite3 sqlite3 redis-cli
    install_web_tools
    install_log_receivers
    install_test_kernel
    # Unpacked, not installed: the package would enable its service, and bring another `docker` command.
    if [ -z "${STARLING_DOCKERD:-}" ] && is_root && have apt-get; then
        unpack_packages "$target/dockerd" docker.io containerd runc tini libdevmapper1.02.1
    fi
    if ! "$target/python/bin/python" -c 'import docker' 2>/dev/null; then
        run python3 -m venv "$target/python"
        run "$target/python/bin/pip" install -q --disable-pip-version-check docker==7.1.0
    fi
    if [ -z "${STARLING_DOCKER_PLUGINS:-}" ] && [ ! -x "$target/docker-plugins/bin/docker-buildx" ] && have micromamba; then
        run micromamba create -y -q -p "$target/docker-plugins" -c conda-forge docker-compose=5.5.1 docker-buildx=0.34.1
    fi
    if [ -z "${STARLING_WEED:-}" ] && [ ! -x "$target/seaweedfs/bin/weed" ] && have micromamba; then
        run micromamba create -y -q -p "$target/seaweedfs" -c conda-forge seaweedfs=4.18
    fi
    if [ -z "${STARLING_POSTGRESQL_17:-}" ] && [ ! -x "$target/postgresql-17/bin/postgres" ] && have micromamba; then
        run micromamba create -y -q -p "$target/postgresql-17" -c conda-forge postgresql=17
    fi
    if [ -z "${STARLING_OAUTH2_PROXY:-}" ] && [ ! -d "$target/oauth2-proxy" ] && have micromamba; then
        run micromamba create -y -q -p "$target/oauth2-proxy" -c conda-forge oauth2-proxy=7.15.1
    fi
}

# Exports the paths of those tools and of the released versions, unless the caller has set them.
export_test_tools() {
    [ ! -x "$target/python/bin/python" ] || export STARLING_PYTHON="${STARLING_PYTHON:-$target/python/bin/python}"
    [ ! -d "$target/dockerd" ] || export STARLING_DOCKERD="${STARLING_DOCKERD:-$target/dockerd}"
    [ ! -d "$target/log-receivers" ] || export STARLING_LOG_RECEIVERS="${STARLING_LOG_RECEIVERS:-$target/log-receivers}"
    [ ! -d "$target/docker-plugins" ] || export STARLING_DOCKER_PLUGINS="${STARLING_DOCKER_PLUGINS:-$target/docker-plugins/bin}"
    [ ! -x "$target/seaweedfs/bin/weed" ] || export STARLING_WEED="${STARLING_WEED:-$target/seaweedfs/bin/weed}"
    [ ! -d "$target/node" ] || PATH=$target/node/bin:$PATH
    [ ! -d crates/client/dashboard/web/node_modules ] || export STARLING_WEB="${STARLING_WEB:-$PWD/crates/client/dashboard/web}"
    [ ! -d "$target/oauth2-proxy" ] || export STARLING_OAUTH2_PROXY="${STARLING_OAUTH2_PROXY:-$target/oauth2-proxy/bin/oauth2-proxy}"
    [ ! -d "$target/postgresql-17" ] || export STARLING_POSTGRESQL_17="${STARLING_POSTGRESQL_17:-$target/postgresql-17}"
    [ ! -d "$target/released" ] || export STARLING_RELEASES="${STARLING_RELEASES:-$target/released}"
}

# Tests write here what they could not check on this machine; see `test_support::not_checked`.
# A script that another one runs adds to that one's list.
mkdir -p "$target"
if [ -z "${STARLING_NOT_CHECKED:-}" ]; then
    export STARLING_NOT_CHECKED="$target/not-checked"
    : >"$STARLING_NOT_CHECKED"
fi

# Each line starts with the name of a prerequisite. In CI, this exits with an error unless all of them are allowed.
list_not_checked() {
    [ -s "$STARLING_NOT_CHECKED" ] || return 0
    say "NOT CHECKED for lack of a prerequisite; these do not count as passed"
    sort -u "$STARLING_NOT_CHECKED"
    [ -n "${CI:-}" ] || return 0
    unlisted=$(unlisted_skips "$STARLING_NOT_CHECKED")
    [ -z "$unlisted" ] || die "FAILED: CI must not skip these checks:$unlisted. Provide what they need, or add them to .ci/allowed-skips"
}
