# Repeatedly cuts a host's power while its daemon handles requests, and checks that everything acknowledged survives.
# Before that, it fills the disk and restarts the daemon. The host is a virtual machine with Debian's kernel, so this
# also tests the main path there: a service with an init, volumes, many layers and AppArmor; and builds.
. scripts/lib/machine.sh

cuts=${1:-5}
case $cuts in *[!0-9]* | "" | 0) die "the number of cuts must be at least 1" ;; esac
need qemu-img mke2fs apparmor_parser

# Layers of the image: more than fit where paths are joined to one option of 255 bytes.
layers=30
# The seconds that the machine gets to check its data and to acknowledge more writes.
patience=600

build_daemon
rm -rf "$work"
mkdir -p "$work/root/bin" "$work/image"

say "an image of $layers layers"
sum() { sha256sum "$1" | cut -c 1-64; }
ids=
names=
for layer in $(seq "$layers"); do
    part=$work/image/part
    mkdir -p "$part/data"
    echo "$layer" >"$part/data/$layer"
    if [ "$layer" = 1 ]; then
        mkdir "$part/bin"
        cp "$(command -v busybox)" "$part/bin/busybox"
        ln -s busybox "$part/bin/sh"
    fi
    tar -C "$part" -cf "$work/image/$layer.tar" .
    rm -r "$part"
    ids="$ids,\"sha256:$(sum "$work/image/$layer.tar")\""
    names="$names,\"$layer.tar\""
done
printf '{"architecture":"amd64","os":"linux","config":{"Cmd":["sh"]},"rootfs":{"type":"layers","diff_ids":[%s]}}' \
    "${ids#,}" >"$work/image/config.json"
printf '[{"Config":"config.json","RepoTags":["layers:1"],"Layers":[%s]}]' "${names#,}" >"$work/image/manifest.json"
tar -C "$work/image" -cf "$work/root/image.tar" .

say "a machine with Linux $release"
cp "$(command -v busybox)" "$work/root/bin/busybox"
cp "$STARLING_BIN" "$work/root/bin/starling"
cp scripts/lib/power-loss-guest "$work/root/init"
chmod 755 "$work/root/init"
add_modules "$work/root" virtio_pci virtio_blk ext4 overlay
# Debian's kernel has AppArmor active.
mkdir -p "$work/root/usr/sbin" "$work/root/etc/apparmor.d"
cp "$(PATH=$PATH:/usr/sbin command -v apparmor_parser)" "$work/root/usr/sbin/"
cp -r /etc/apparmor.d/abi /etc/apparmor.d/abstractions /etc/apparmor.d/tunables "$work/root/etc/apparmor.d/"
for library in $(ldd "$work/root/usr/sbin/apparmor_parser" | grep -o '/[^ ]*'); do
    mkdir -p "$work/root${library%/*}"
    cp "$library" "$work/root$library"
done
archive "$work/root" >"$work/root.cpio.gz"
truncate -s 4G "$work/disk.raw"
run mke2fs -q -m 0 -t ext4 "$work/disk.raw"
# In this format, unflushed guest writes are lost even after the kernel has written them, as with a disk's own cache.
run qemu-img convert -f raw -O qcow2 "$work/disk.raw" "$work/disk"
rm "$work/disk.raw"

machine=
stop() { [ -z "$machine" ] || kill -9 "$machine" 2>/dev/null || true; }
at_exit stop

# boot NAME: starts the machine; its output is in the file `console`.
boot() {
    console=$work/console-$1
    : >"$console"
    mkdir -p "$work/known"
    cat "$work/root.cpio.gz" >"$work/initrd"
    archive "$work/known" >>"$work/initrd"
    qemu-system-x86_64 -M q35 -accel tcg,thread=multi -cpu max -m 2048 -smp 2 -nodefaults -no-reboot -display none \
        -serial "file:$console" -monitor none -nic none -drive "file=$work/disk,format=qcow2,if=virtio" \
        -kernel "$kernel" -initrd "$work/initrd" \
        -append "console=ttyS0 quiet panic=-1 mitigations=off" </dev/null >"$console.qemu" 2>&1 &
    machine=$!
}

# until_said COUNT PATTERN: waits until the machine has printed PATTERN that many times.
until_said() {
    end=$(($(date +%s) + patience))
    while [ "$(grep -c "$2" "$console")" -lt "$1" ]; do
        if grep -q '^LOST' "$console" || ! kill -0 "$machine" 2>/dev/null || [ "$(date +%s)" -gt "$end" ]; then
            tail -n 40 "$console" "$console.qemu" >&2
            die "the machine did not say \"$2\" $1 times: see $console"
        fi
        sleep 0.1
    done
}

for cut in $(seq "$cuts"); do
    boot "$cut"
    until_said 1 '^ALL-THERE'
    until_said 2 '^DONE image'
    # Somewhere in the middle of whatever it does then.
    until_said "$(shuf -i 4-20 -n 1)" '^DONE'
    sleep "0.$(shuf -i 0-9 -n 1)"
    kill -9 "$machine"
    wait "$machine" 2>/dev/null || true
    machine=
    tr -d '\r' <"$console" | sed -n 's/^DONE //p' >>"$work/known/acknowledged"
    say "cut $cut: $(wc -l <"$work/known/acknowledged") things are acknowledged so far"
done
boot last
until_said 1 '^ALL-THERE'
grep '^ALL-THERE' "$console"
say "nothing was lost"
