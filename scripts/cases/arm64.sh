# Tries the package for arm64: its command line under qemu-user-static, and its daemon in a virtual machine with Debian's
# kernel for arm64, because containers need the namespaces and the seccomp filters of a real kernel.
# Without a binary as its argument, it makes a release build for arm64.
. scripts/lib/cross.sh

need_rust
need depmod mke2fs
select_architecture arm64
binary=${1:-}
if [ -z "$binary" ]; then
    [ -d "$(rustc --print target-libdir --target "$triple")" ] || lacks rust-for-arm64 "run \`rustup target add $triple\`"
    compile build_for_architecture release
fi
root=$work/root arm64_root=$work/unpacked
rm -rf "$work"
mkdir -p "$root/bin" "$work/lists/partial" "$work/cache"

say "the package"
run scripts/package --arch arm64 --binary "$binary"
run dpkg-deb -x "$(cargo_target_dir)"/package/*_arm64.deb "$arm64_root"
# shellcheck disable=SC2016 # Compose expands it
echo 'services: {web: {image: "box:${TAG:-1}"}}' >"$work/compose.yaml"
$emulator "$arm64_root/usr/bin/starling" compose -f "$work/compose.yaml" config | grep 'image: .*box:1' || die "the command line does not work"

say "Debian's kernel and busybox for arm64"
# Lists of its own, so that the machine's package manager does not learn another architecture.
apt="-o APT::Architecture=arm64 -o APT::Architectures=arm64 -o APT::Sandbox::User=root -o Dir::State::status=/dev/null
    -o Dir::State::Lists=$work/lists -o Dir::Cache=$work/cache"
# shellcheck disable=SC2046,SC2086 # words on purpose
(cd "$work" && apt-get $apt -qq update &&
    apt-get $apt -qq download busybox-static $(apt-cache $apt depends linux-image-cloud-arm64 | sed -n 's/^ *Depends: //p'))
for package in "$work"/*.deb; do dpkg-deb -x "$package" "$arm64_root"; done
# Newer Debian has everything below /usr.
[ -d "$arm64_root/lib" ] || ln -s usr/lib "$arm64_root/lib"
. scripts/lib/machine.sh
run depmod -b "$arm64_root" "$release"

say "a machine with Linux $release"
cp "$arm64_root/usr/bin/starling" "$(find "$arm64_root" -path '*/bin/busybox')" "$root/bin/"
add_modules "$root" virtio_pci virtio_blk ext4 overlay bridge veth vxlan dummy nf_conntrack_netlink nft_ct nft_nat nft_chain_nat \
    nft_masq nft_numgen nft_fib_inet nft_reject_inet
# The start and the helpers are those of the engine's machine; only the checks differ.
sed '/^does import/q; s,/dev/ttyS0,/dev/ttyAMA0,' scripts/lib/engine-guest | cat - scripts/lib/arm64-checks >"$root/init"
chmod 755 "$root/init"
run mke2fs -q -t ext4 "$work/disk" 1G
try_machine "$work" -drive "file=$work/disk,format=raw,if=virtio"
