# What the cases of scripts/slow and scripts/bench share: sourced by runner.sh. `work` is the case's own directory, which stays.

PATH=$PATH:/usr/sbin
# Set before `build_daemon` sets STARLING_BIN, since the programs beside our own build may be out of date.
beside_daemon=${STARLING_BIN:+${STARLING_BIN%/*}}
failed_tests='' clean_up=''
trap 'set +e; trap "" HUP INT TERM; eval "$clean_up"' EXIT
trap 'exit 130' HUP INT TERM

# at_exit COMMAND  The last one runs first.
at_exit() { clean_up="$1; $clean_up"; }

# lacks NAME REASON  Ends the case as not checked. Replaces the function of common.sh, which fails.
lacks() {
    echo "NOT CHECKED $*"
    echo "$*" >>"$STARLING_NOT_CHECKED"
    [ -z "$failed_tests" ] || die "these failed:$failed_tests"
    exit 0
}

random_seed() { od -An -N4 -tu4 /dev/urandom | tr -d ' '; }

# Sets `scratch` to a new directory, which is removed at the end. /tmp may be in memory, where a sync costs nothing.
make_scratch() {
    scratch=$(mktemp -d /var/tmp/starling-case.XXXXXX)
    at_exit "rm -rf --one-file-system '$scratch'"
}

# compile COMMAND...  Stops the clock of the time limit, because a first build takes longer than most cases.
compile() {
    need_rust
    : >"${STARLING_UNTIMED:-/dev/null}"
    "$@"
    rm -f "${STARLING_UNTIMED:-}"
}

# Sets STARLING_BIN to a release build, unless the caller has set it.
build_daemon() {
    [ -z "${STARLING_BIN:-}" ] || return 0
    compile build_release
    STARLING_BIN=$(built release starling)
    export STARLING_BIN
}

# build_harness PROGRAM  Sets `harness` to that program of cluster-tests. It shares the cores with the daemons, so it is optimized.
build_harness() {
    harness=$beside_daemon/$1
    if [ -z "$beside_daemon" ] || [ ! -x "$harness" ] || [ ! -x "$beside_daemon/starling-hosts" ]; then
        compile run cargo build --release --locked --workspace --bin starling-hosts --bin "$1"
        harness=$(built release "$1")
    fi
}

# on_hosts PROGRAM ARGUMENT...  Runs a program of cluster-tests.
on_hosts() {
    need busybox ip nft
    build_daemon
    build_harness "$1"
    shift
    run "$harness" "$@"
}

# Starts a host without a swarm, for the function `starling`. Sets `host` to its directory, which has `data` and `daemon.log`.
start_host() {
    need ip nft
    build_daemon
    build_harness starling-hosts
    rm -f "$work/host"
    mkfifo "$work/host"
    "$harness" one >"$work/host" 2>"$work/host.log" &
    host_owner=$!
    at_exit stop_host
    read -r host <"$work/host" || die "the host does not start: $(cat "$work/host.log")"
    rm "$work/host"
    export STARLING_HOST="unix://$host/starling.sock" DOCKER_CONFIG="$host/client"
    unset DOCKER_HOST DOCKER_CONTEXT
}

stop_host() {
    [ -n "$host_owner" ] || return 0
    kill "$host_owner" 2>/dev/null || true
    wait "$host_owner" || true
    host_owner=
}

starling() { "$STARLING_BIN" "$@"; }

# Builds as the gate does, in a subshell so that later release builds are not compiled by clippy.
# The daemon is most of a first build, and the tests do not run it if STARLING_BIN names another.
build_host_tests() (
    compile_with_clippy
    product='--bin starling --bin starling-client'
    [ -z "${STARLING_BIN:-}" ] || product=''
    # shellcheck disable=SC2086 # words on purpose
    run cargo build --locked --workspace --test "$1" $product --bin starling-hosts ${test_features:-} \
        --message-format json-render-diagnostics >"$work/build.json"
)

# host_tests TARGET PREFIX [TEXT]  Runs the tests in cluster-tests/tests/TARGET, ignored or not, whose names start with PREFIX
# and contain TEXT. `test_threads` of them run at once. If one fails, the case goes on and fails at its end.
# The tests of `tidy` read these calls, to find the case of each ignored test.
host_tests() {
    [ $# -le 3 ] || die "give at most one text, which selects tests by their names"
    need busybox ip nft
    compile build_host_tests "$1"
    tests=$(sed -n '/cluster-tests/s,.*"executable":"\([^"]*/deps/'"$1"'-[^"]*\)".*,\1,p' "$work/build.json")
    selected=$("$tests" --list | sed -n "s/^\($2.*\): test\$/\1/p" | grep -F -- "${3:-}") ||
        die "no test's name starts with $2${3:+ and contains $3}"
    output=--show-output
    [ "${test_threads:-1}" != 1 ] || output=--nocapture
    # With NEXTEST, a test that fails prints the daemons' logs.
    # shellcheck disable=SC2086 # words on purpose
    NEXTEST=1 env -C cluster-tests "$tests" --include-ignored $output --test-threads "${test_threads:-1}" --exact $selected ||
        failed_tests="$failed_tests $2${STARLING_FILE_SYSTEM:+($STARLING_FILE_SYSTEM)}"
}

# crate_tests CARGO-ARGUMENTS [FILTER...]  Runs tests one at a time. Each filter must select some. A failure counts as above.
crate_tests() {
    selection=$1
    shift
    export_test_tools
    # shellcheck disable=SC2086 # words on purpose
    compile run cargo test --no-run --locked $selection
    # shellcheck disable=SC2086
    cargo test --quiet --locked $selection -- --list --format terse >"$work/tests"
    for filter; do grep -qF -- "$filter" "$work/tests" || die "no test matches $filter"; done
    # shellcheck disable=SC2086
    NEXTEST_PROFILE=slow run_tests $selection -- "$@" || failed_tests="$failed_tests [$selection${1:+ -- $*}]"
}

# on_disks DEFAULT-FILE-SYSTEMS COMMAND...  Runs tests of standbys with their time limits in force, once for each file system.
# Each host gets a disk of its own.
on_disks() {
    file_systems=${STARLING_FILE_SYSTEMS:-$1}
    shift
    need curl postgres python3 python3-psycopg2
    for kind in $file_systems; do need "mkfs.$kind"; done
    build_daemon
    export STARLING_CHECK_SPEED=1 STARLING_FILE_SYSTEM
    for STARLING_FILE_SYSTEM in $file_systems; do
        say "on $STARLING_FILE_SYSTEM"
        "$@"
    done
}

# Sets `deb` to a package of the daemon.
build_package() {
    build_daemon
    need dpkg-deb
    run scripts/package --binary "$STARLING_BIN"
    deb=$(ls "$(cargo_target_dir)"/package/starling_*_"$(dpkg --print-architecture)".deb)
}
