# Shared by package and the case `arm64`: sourced after common.sh. Builds and runs the binary for either architecture.

# select_architecture NAME  Sets machine, debian_arch and triple, and emulator, which is empty for this machine's own.
select_architecture() {
    case $1 in
    amd64 | x86_64) machine=x86_64 debian_arch=amd64 elf_machine='Advanced Micro Devices X86-64' ;;
    arm64 | aarch64) machine=aarch64 debian_arch=arm64 elf_machine=AArch64 ;;
    *) die "Starling does not run on $1: choose amd64 or arm64" ;;
    esac
    if [ "$machine" = "$(uname -m)" ]; then
        triple=$(rustc -vV | sed -n 's/^host: //p') emulator=
    else
        triple=$machine-unknown-linux-gnu emulator=qemu-$machine-static
        need "$emulator"
    fi
}

# build_for_architecture PROFILE  Sets binary.
build_for_architecture() {
    if [ -n "$emulator" ]; then
        [ -d "$(rustc --print target-libdir --target "$triple")" ] ||
            die "this Rust has no standard library for $debian_arch: run \`rustup target add $triple\`"
        need "$machine-linux-gnu-gcc"
        export "CARGO_TARGET_$(echo "$triple" | tr 'a-z-' 'A-Z_')_LINKER=$machine-linux-gnu-gcc"
    fi
    run cargo build --profile "$1" --target "$triple" --locked -p starling
    binary=$(cargo_target_dir)/$triple/$1/starling
}

# check_binary FILE  Unlike ldd, readelf also reads programs of another architecture.
check_binary() {
    readelf -h "$1" | grep -q "Machine: *$elf_machine" || die "$1 is not a program for $debian_arch: name its architecture with --arch"
    ! readelf -d "$1" | grep -q NEEDED || die "$1 needs shared libraries: see .cargo/config.toml"
}
