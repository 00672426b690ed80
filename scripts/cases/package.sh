# Installs the .deb on a clean Debian in a virtual machine, with systemd, and uses it: start, restart, reload, shutdown.
. scripts/lib/machine.sh

deb=${1:-}
[ -n "$deb" ] || build_package
[ -f "$deb" ] || die "there is no file $deb: scripts/package makes a package"
need mmdebstrap
rm -rf "$work"
mkdir -p "$work"

say "a clean Debian with the package"
cat >"$work/story" <<'STORY'
#!/bin/bash
# Runs in the guest, started by systemd once the machine is up.
exec >/dev/ttyS0 2>&1
set -eux
systemctl is-active starling.service
test "$(stat -c %G /run/starling.sock)" = docker
test "$(stat -c %G /run/docker.sock)" = docker
readlink /usr/bin/docker
mkdir -p /tmp/root/bin && cp /bin/busybox /tmp/root/bin/ && ln -s busybox /tmp/root/bin/sh
tar -C /tmp/root -c . | docker image import - box:1
docker swarm init --advertise-addr 127.0.0.1
docker service create --name web --replicas 2 --init --quiet box:1 busybox sleep 1000000
pids() { pgrep -x busybox -a | grep 'sleep 1000000' | cut -d' ' -f1 | sort | xargs; }
before=$(pids)
systemctl reload starling.service
systemctl restart starling.service
# Docker's names.
daemon=$(cat /run/starling.pid)
systemctl restart docker
test "$(cat /run/starling.pid)" != "$daemon"
systemctl enable --now docker
systemctl is-active docker.service docker.socket
test "$(docker version | head -2 | grep -i version | awk '{print $2}' | cut -d. -f1)" -ge 24
docker volume create data
docker run --rm --network none --mount type=bind,src=/var/lib/docker/volumes,dst=/v box:1 busybox ls /v/data/_data
ls /var/lib/docker/containers/*/*-json.log
/usr/lib/starling/docker-names remove
test ! -e /var/lib/docker -a ! -L /usr/lib/systemd/system/docker.service -a -d /var/lib/starling/volumes/data/_data
systemctl daemon-reload
docker service ls
test "$(pids)" = "$before"
docker service update -f --quiet web
docker service ps web
test "$(pids)" != "$before"
ls /usr/share/man/man1/starling-service-update.1.gz /etc/needrestart/conf.d/starling.conf
mkdir /tmp/grace
docker service create --name slow --quiet --mount type=bind,src=/tmp/grace,dst=/grace --stop-grace-period 30s box:1 \
    sh -c 'trap "sleep 3; echo THE-HOST-SHUT-DOWN-WITH-GRACE >/grace/said; exit" TERM; while :; do sleep 1; done'
echo THE-STORY-ENDS-WELL
systemctl poweroff
STORY
cat >"$work/story.service" <<'UNIT'
[Unit]
After=starling.service
[Service]
Type=oneshot
ExecStart=/story
ExecStopPost=/bin/sh -c 'journalctl -u starling --no-pager | tail -n 40 >/dev/ttyS0; [ "$$SERVICE_RESULT" = success ] || systemctl poweroff'
[Install]
WantedBy=multi-user.target
UNIT
# systemd runs this last. It prints what the container had time to write.
printf '#!/bin/sh\ncat /tmp/grace/said >/dev/ttyS0\n' >"$work/last"
chmod 755 "$work/story" "$work/last"
sources=$(ls /etc/apt/sources.list /etc/apt/sources.list.d/debian.sources 2>/dev/null || true)
# shellcheck disable=SC2016,SC2086 # mmdebstrap sets $1; words on purpose
run mmdebstrap --variant=minbase --include=systemd,systemd-sysv,dbus,procps,iproute2,kmod,busybox-static \
    --customize-hook="cp '$work/story' \"\$1/story\"; cp '$work/story.service' \"\$1/etc/systemd/system/\"" \
    --customize-hook="cp '$work/last' \"\$1/lib/systemd/system-shutdown/\"" \
    --customize-hook="cp '$deb' \"\$1/starling.deb\"; chroot \"\$1\" dpkg -i /starling.deb; rm \"\$1/starling.deb\"" \
    --customize-hook='chroot "$1" systemctl enable story.service' \
    --customize-hook="mkdir -p \"\$1/lib/modules\"; cp -a '$kernel_root/lib/modules/$release' \"\$1/lib/modules/\"" \
    "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" "$work/root.tar" $sources
mkdir "$work/first"
cp "$(command -v busybox)" "$work/first/busybox"
mv "$work/root.tar" "$work/first/root.tar"
# Containers cannot pivot their root while the machine's root is the initramfs.
cat >"$work/first/init" <<'INIT'
#!/busybox sh
/busybox mkdir /new
/busybox mount -t tmpfs -o size=80% tmpfs /new
/busybox tar -C /new -xf /root.tar
/busybox rm /root.tar
exec /busybox switch_root /new /lib/systemd/systemd
INIT
chmod 755 "$work/first/init"
archive "$work/first" >"$work/root.cpio.gz"

say "the machine"
timeout --foreground 900 qemu-system-x86_64 -M q35 -accel tcg,thread=multi -cpu max -m 4000 -smp 2 -nodefaults -no-reboot \
    -display none -serial stdio -monitor none -nic none -kernel "$kernel" -initrd "$work/root.cpio.gz" \
    -append "console=ttyS0 quiet panic=-1 rdinit=/init systemd.show_status=0 systemd.mask=serial-getty@ttyS0.service" </dev/null 2>&1 | tee "$work/console"
for line in THE-STORY-ENDS-WELL THE-HOST-SHUT-DOWN-WITH-GRACE; do
    grep -q "^$line" "$work/console" || die "not seen: $line"
done
say "installed, started, reloaded, restarted and shut down"
