# Shared by the scripts: sourced, not run. Leaves the shell in the checkout's root.

set -eu
cd "$(dirname "$0")/.."
command -v cargo >/dev/null || PATH="$HOME/.cargo/bin:$PATH"
# For the compiler's allocator, jemalloc. Huge pages save about a tenth of a build in a virtual machine.
export MALLOC_CONF="${MALLOC_CONF-thp:always,metadata_thp:always}"

say() { printf '== %s\n' "$*"; }
run() { printf '+ %s\n' "$*" >&2; "$@"; }
die() { printf '%s: %s\n' "$(basename "$0")" "$*" >&2; exit 1; }
# lacks NAME REASON  A prerequisite is missing.
lacks() { die "$2"; }
is_root() { [ "$(id -u)" = 0 ]; }

# need COMMAND...  Installs the packages of missing commands with apt, or prints what to install if it cannot.
need() {
    missing=
    for command in "$@"; do
        have "$command" || missing="$missing $command"
    done
    [ -n "$missing" ] || return 0
    if ! is_root || ! command -v apt-get >/dev/null; then
        lacks "$(echo "$missing" | cut -d ' ' -f 2)" \
            "missing:$missing; install as root:$(for command in $missing; do printf ' %s' "$(package_of "$command")"; done)"
    fi
    [ -n "${has_package_lists:-}" ] || run apt-get update -q </dev/null
    has_package_lists=1
    packages=$(for command in $missing; do package_of "$command"; done | tr '\n' ' ')
    say "installing $packages"
    # shellcheck disable=SC2086
    without_services apt-get install -y -q --no-install-recommends $packages </dev/null
    for command in $missing; do
        have "$command" || die "$(package_of "$command") is installed, and yet there is no $command"
    done
}

# Runs apt-get without starting the packages' services, since only their binaries are needed. The helpers of systemd
# and sysvinit both consult only policy-rc.d. An existing policy-rc.d stays in force.
without_services() {
    (
        policy=/usr/sbin/policy-rc.d
        if [ ! -e "$policy" ]; then
            trap 'rm -f "$policy"' EXIT
            trap 'exit 1' HUP INT TERM
            printf '#!/bin/sh\nexit 101\n' >"$policy"
            chmod 755 "$policy"
        fi
        DEBIAN_FRONTEND=noninteractive run "$@"
    )
}

# unpack_packages DIRECTORY PACKAGE...  For packages whose installation would enable a service. An existing directory stays.
unpack_packages() (
    directory=$1
    shift
    [ ! -d "$directory" ] || exit 0
    run rm -rf "$directory.partial"
    run mkdir -p "$directory.partial"
    cd "$directory.partial"
    run apt-get download -q "$@" || { run apt-get update -q && run apt-get download -q "$@"; }
    for package in *.deb; do run dpkg -x "$package" .; done
    rm ./*.deb
    run mv "$directory.partial" "$directory"
) </dev/null

# unlisted_skips FILE  Prints the first words of its lines that .ci/allowed-skips does not list, each after a space.
unlisted_skips() {
    awk 'FILENAME == ARGV[1] { seen[$1]; next } !($1 in seen) { seen[$1]; printf " %s", $1 }' .ci/allowed-skips "$1"
}

# Whether a command is there and usable: a busybox that needs shared libraries does not run in an empty image.
have() {
    case $1 in
    busybox) command -v busybox >/dev/null && is_static "$(command -v busybox)" ;;
    # Debian does not install it on the PATH.
    postgres) ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 ;;
    go-gelf) [ -d /usr/share/gocode/src/github.com/Graylog2/go-gelf ] ;;
    pdns-backend-sqlite3) [ -d /usr/share/pdns-backend-sqlite3 ] ;;
    python3-psycopg2 | python3-pymysql) [ -d "/usr/lib/python3/dist-packages/${1#python3-}" ] ;;
    python3-venv) python3 -c 'import ensurepip' 2>/dev/null ;;
    seccomp-profile) [ -f /usr/share/containers/seccomp.json ] ;;
    *) command -v "$1" >/dev/null || [ -x "/usr/sbin/$1" ] ;;
    esac
}

package_of() {
    case $1 in
    age-keygen) echo age ;;
    busybox) echo busybox-static ;;
    cc) echo build-essential ;;
    dockerd) echo docker.io ;;
    go) echo golang-go ;;
    go-gelf) echo golang-github-graylog2-go-gelf-dev ;;
    h2load) echo nghttp2-client ;;
    ip) echo iproute2 ;;
    mariadbd) echo mariadb-server-core ;;
    nft) echo nftables ;;
    pdns_server) echo pdns-server ;;
    vde_plug) echo vdeplug ;;
    wirefilter) echo vde-wirefilter ;;
    prlimit) echo util-linux ;;
    promtool) if apt-cache show promtool >/dev/null 2>&1; then echo promtool; else echo prometheus; fi ;;
    redis-cli) echo redis-tools ;;
    script) echo bsdutils ;;
    seccomp-profile) echo golang-github-containers-common ;;
    ssh-agent) echo openssh-client ;;
    sshd) echo openssh-server ;;
    xz) echo xz-utils ;;
    postgres) echo postgresql ;;
    qemu-system-x86_64) echo qemu-system-x86 ;;
    # Newer Debian has the command line in a package of its own.
    docker) if apt-cache show docker-cli >/dev/null 2>&1; then echo docker-cli; else echo docker.io; fi ;;
    qemu-system-aarch64) echo qemu-system-arm ;;
    qemu-*-static) echo qemu-user-static ;;
    aarch64-linux-gnu-gcc) echo gcc-aarch64-linux-gnu libc6-dev-arm64-cross ;;
    x86_64-linux-gnu-gcc) echo gcc-x86-64-linux-gnu libc6-dev-amd64-cross ;;
    qemu-img) echo qemu-utils ;;
    modprobe | depmod) echo kmod ;;
    sfdisk) echo fdisk ;;
    mke2fs | mkfs.ext4) echo e2fsprogs ;;
    mkfs.xfs) echo xfsprogs ;;
    mkfs.btrfs) echo btrfs-progs ;;
    apparmor_parser) echo apparmor ;;
    *) echo "$1" ;;
    esac
}

is_static() { ldd "$1" 2>&1 | grep -Eq 'statically linked|not a dynamic executable|not a valid dynamic program'; }

need_rust() {
    command -v cargo >/dev/null || die "Rust is needed: see https://rustup.rs"
    need cc
}

# Where cargo puts what it builds for this machine (.cargo/config.toml names the target).
built() { # PROFILE-DIRECTORY BINARY
    host=$(rustc -vV | sed -n 's/^host: //p')
    echo "$(cargo_target_dir)/$host/$1/$2"
}
cargo_target_dir() {
    target=${CARGO_TARGET_DIR:-target}
    case $target in /*) echo "$target" ;; *) echo "$PWD/$target" ;; esac
}
