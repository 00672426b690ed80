# Installs an uploaded binary, the units and the daemon's options, and restarts the daemon if any of them changed. Runs as
# root, after the variables and functions that mod.rs and start.sh define.
binary=/usr/bin/starling
if [ -n "$upload" ]; then
    trap 'rm -f "$upload"' EXIT
    binary=$upload
fi
# Uploads of interrupted commands. One that is in progress has a recent time.
find /usr/bin -maxdepth 1 -name '.starling.new.*' -mmin +60 -exec rm -f {} + || true

# The launcher replaces the daemon's command line. Flags that would be lost, such as --data-root, are refused.
advice='and pass its flags with --engine-opt, as in --engine-opt data-root=DIR, or move them to /etc/starling/daemon.json'
if has_systemd; then
    unit=/etc/systemd/system/starling.service
    custom=$(grep -Hs '^ *ExecStart *=.' $unit $unit.d/*.conf |
        grep -v -e /10-machine.conf: -e "^$unit:.*starling daemon -H fd://\$" | head -n 1)
    [ -z "$custom" ] || fail "${custom%%:*} sets the daemon's command: remove its ExecStart, $advice"
fi
running=$(daemon_pid)
if [ -n "$running" ] && [ ! -e "$launcher" ]; then
    usual='-H|--host|(-H=?|--host=)?(fd://|unix://(/var)?/run/(starling|docker)\.sock)'
    if tr '\0' '\n' <"/proc/$running/cmdline" | tail -n +3 | grep -Eqvx -e "$usual"; then
        fail "the host's daemon (process $running) was started with its own flags: stop it, $advice"
    fi
fi
if [ -n "$running" ] || [ -e "$launcher" ]; then
    data_root() { sed -n "s/.*'--data-root=\([^']*\)'.*/\1/p"; }
    old=$(cat "$launcher" 2>/dev/null | data_root)
    [ "$old" = "$(printf '%s\n' "$flags" | data_root)" ] ||
        fail "the daemon would lose its data root: use ${old:+--engine-opt data-root=}${old:-no --engine-opt data-root}. To change it, first stop the daemon, move the directory, and delete $launcher"
fi
# The binary that will run checks the options, daemon.json, and the supervisors and volume servers, before anything changes.
eval "\"\$binary\" daemon --validate $flags $(sockets)" >/dev/null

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
put 755 /usr/lib/starling/docker-names "$docker_names_text"
if has_systemd; then
    put_units
    put 644 /etc/needrestart/conf.d/starling.conf "$needrestart_text"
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

restarted=
if [ -e "$outdated" ]; then
    before=$(daemon_pid)
    postinst configure >&2
    # The package's script restarts nothing without systemd, or if a policy forbids it.
    if [ -n "$before" ] && [ "$(daemon_pid)" = "$before" ]; then stop_daemon "$before"; fi
    rm "$outdated"
    restarted=yes
fi
start_daemon
# With systemd, the unit does this.
has_systemd || /usr/lib/starling/docker-names directories >/dev/null 2>&1 9>&- || true
# Output ends the script if the connection is lost, so there is none while the daemon is stopped.
echo "restarted=$restarted"
