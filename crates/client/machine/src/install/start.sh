# Functions that stop and start the daemon, with systemd or without. Runs as root.
set -eu
umask 022
cd /
launcher=/etc/starling/machine.sh
# Exists while the running daemon is older than the installed files.
outdated=/run/starling-machine.outdated
shutdown_mark=/run/starling/host-shuts-down
log=/var/log/starling.log
# Seconds, as TimeoutStopSec of the unit.
patience=120

# The script of an interrupted command may still be running.
if command -v flock >/dev/null; then
    exec 9>/run/starling-machine.lock
    flock 9
fi

fail() {
    echo "$*" >&2
    exit 1
}
has_systemd() { [ -d /run/systemd/system ]; }
is_daemon() { { tr '\0' ' ' <"/proc/$1/cmdline"; } 2>/dev/null | grep -q 'starling daemon'; }

daemon_pid() {
    pid=$(cat /run/starling.pid 2>/dev/null) || return 0
    if [ -n "$pid" ] && is_daemon "$pid"; then echo "$pid"; fi
}

# Prints the daemon's -H flags. If Docker's daemon is installed, it owns /run/docker.sock.
sockets() {
    if has_systemd; then
        echo '-H fd://'
    elif [ -e /usr/bin/dockerd ] || [ -e /usr/sbin/dockerd ] || [ -e /usr/local/bin/dockerd ] || [ -e /snap/docker ]; then
        echo '-H unix:///run/starling.sock'
    else
        echo '-H unix:///run/starling.sock -H unix:///run/docker.sock'
    fi
}

stop_daemon() {
    if has_systemd && systemctl is-active --quiet starling.service; then
        systemctl restart starling.service || true
        return
    fi
    kill "$1"
    end=$(($(date +%s) + patience))
    while [ -d "/proc/$1" ] && ! grep -qs '^State:.Z' "/proc/$1/status"; do
        [ "$(date +%s)" -lt "$end" ] || fail "the daemon (process $1) does not stop"
        sleep 0.1
    done
}

# Without systemd, nothing else tells the daemon that its host shuts down, and waits for it.
reboot_host() {
    pid=$(daemon_pid)
    if ! has_systemd && [ -n "$pid" ]; then
        touch "$shutdown_mark"
        stop_daemon "$pid"
    fi
    reboot 9>&- || {
        rm -f "$shutdown_mark"
        start_daemon
        fail "the host does not reboot"
    }
}

start_daemon() {
    if has_systemd; then
        systemctl start starling.socket starling-docker.socket starling.service ||
            fail "the daemon does not start: $(journalctl -u starling.service -n 10 -o cat --no-pager)"
        return
    fi
    [ -z "$(daemon_pid)" ] || return 0
    (umask 077 && : >>"$log")
    env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin setsid sh "$launcher" $(sockets) >>"$log" 2>&1 9>&- &
    started=$!
    end=$(($(date +%s) + patience))
    # The supervisor keeps the socket open, so a client may wait for a daemon that has exited.
    until timeout 2 /usr/bin/starling -H unix:///run/starling.sock version >/dev/null 2>&1; do
        if ! kill -0 "$started" 2>/dev/null || [ "$(date +%s)" -ge "$end" ]; then
            fail "the daemon does not start: $(tail -n 10 "$log")"
        fi
        sleep 0.1
    done
}
