# Shared by package, release and some cases: sourced after common.sh. Builds and runs the binaries for either architecture.

# select_architecture NAME [macos]  Sets machine, debian_arch and triple, and emulator, which is empty for this machine's own.
select_architecture() {
    case $1 in
    amd64 | x86_64) machine=x86_64 debian_arch=amd64 elf_machine='Advanced Micro Devices X86-64' ;;
    arm64 | aarch64) machine=aarch64 debian_arch=arm64 elf_machine=AArch64 ;;
    *) die "Starling does not run on $1: choose amd64 or arm64" ;;
    esac
    if [ "${2:-}" = macos ]; then
        triple=$machine-apple-darwin emulator=
    elif [ "$machine" = "$(uname -m)" ]; then
        triple=$(rustc -vV | sed -n 's/^host: //p') emulator=
    else
        triple=$machine-unknown-linux-gnu emulator=qemu-$machine-static
        need "$emulator"
    fi
}

# build_for_architecture PROFILE [PACKAGE-OPTION PROGRAM]  Sets binary.
build_for_architecture() {
    if [ -n "$emulator" ]; then
        [ -d "$(rustc --print target-libdir --target "$triple")" ] ||
            die "this Rust has no standard library for $debian_arch: run \`rustup target add $triple\`"
        need "$machine-linux-gnu-gcc"
        export "CARGO_TARGET_$(echo "$triple" | tr 'a-z-' 'A-Z_')_LINKER=$machine-linux-gnu-gcc"
    fi
    run cargo build --profile "$1" --target "$triple" --locked "${2:---package=starling}" --bin "${3:-starling}"
    binary=$(cargo_target_dir)/$triple/$1/${3:-starling}
}

# Zig has a linker and the C library's headers for macOS, so that Apple's SDK is not needed.
need_macos_tools() {
    [ -d "$(rustc --print target-libdir --target "$triple")" ] ||
        lacks rust-for-macos "this Rust has no standard library for macOS: run \`rustup target add $triple\`"
    zig=$(cargo_target_dir)/zig
    if [ ! -x "$zig/bin/cargo-zigbuild" ]; then
        need python3-venv
        run python3 -m venv "$zig"
        run "$zig/bin/pip" install -q cargo-zigbuild==0.24.1 ziglang==0.14.1
    fi
}

# build_for_macos PROFILE  Builds the client, and sets binary. scripts/lib/macos lists what it imports from Apple's
# frameworks to read the trusted certificates. If the linker misses a symbol after an update, add it there.
build_for_macos() {
    need_macos_tools
    PATH=$zig/bin:$PATH run cargo-zigbuild rustc --profile "$1" --target "$triple" --locked -p cli --bin starling-client \
        -- -L "framework=$PWD/scripts/lib/macos"
    binary=$(cargo_target_dir)/$triple/$1/starling-client
}

# check_binary FILE  Unlike ldd, readelf also reads programs of another architecture.
check_binary() {
    # A Mach-O file begins with a magic number and the type of its processor.
    case $triple:$(od -An -N5 -tx1 "$1" | tr -d ' ') in
    aarch64-apple-darwin:cffaedfe0c | x86_64-apple-darwin:cffaedfe07) return ;;
    *-darwin:*) die "$1 is not a program for macOS on $debian_arch: name its architecture with --arch" ;;
    esac
    readelf -h "$1" | grep -q "Machine: *$elf_machine" || die "$1 is not a program for $debian_arch: name its architecture with --arch"
    ! readelf -d "$1" | grep -q NEEDED || die "$1 needs shared libraries: see .cargo/config.toml"
}
