# Installs an uploaded binary, the units and the daemon's options, and restarts the daemon if any of them changed. Runs as
# root, after the variables and functions that mod.rs and start.sh define.
binary=/usr/bin/starling
if [ -n "$upload" ]; then
    trap 'rm -f "$upload"' EXIT
    binary=$upload
fi
# The binary that will run checks the options and daemon.json before anything changes.
eval "\"\$binary\" daemon --validate $flags" >/dev/null

# put MODE FILE TEXT. The marker is first, so that the restart follows even if this script is killed.
put() {
    if [ -e "$2" ] && [ "$(cat "$2")" = "$(printf %s "$3")" ]; then return; fi
    : >"$outdated"
    mkdir -p "${2%/*}"
    (umask 077 && printf %s "$3" >"$2.new")
    chmod "$1" "$2.new"
    sync "$2.new"
    mv -f "$2.new" "$2"
}

if [ -n "$hostname" ]; then
    grep -q "^127\.0\.1\.1 $hostname\$" /etc/hosts || printf '\n127.0.1.1 %s\n' "$hostname" >>/etc/hosts
    put 644 /etc/hostname "$hostname
"
    echo "$hostname" >/proc/sys/kernel/hostname
fi

getent group docker >/dev/null || groupadd --system docker 2>/dev/null || addgroup -S docker
if [ "$user" != root ] && ! id -Gn "$user" | tr ' ' '\n' | grep -qx docker; then
    if command -v usermod >/dev/null; then usermod -aG docker "$user"; else addgroup "$user" docker; fi
fi

put 600 "$launcher" "$launcher_text"
if has_systemd; then
    put_units
    put 644 /etc/systemd/system/starling.service.d/10-machine.conf "[Service]
ExecStart=
ExecStart=/bin/sh $launcher -H fd://
"
fi
if [ -n "$upload" ]; then
    : >"$outdated"
    sync "$upload"
    mv -f "$upload" /usr/bin/starling
fi

if [ -e "$outdated" ]; then
    before=$(daemon_pid)
    postinst configure >&2
    # The package's script restarts nothing without systemd, or if a policy forbids it.
    if [ -n "$before" ] && [ "$(daemon_pid)" = "$before" ]; then stop_daemon "$before"; fi
    rm "$outdated"
    echo restarted=yes
fi
start_daemon
