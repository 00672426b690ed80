# Like `router`, with a real daemon's router, and nginx as its task. The peers reach that task on the same path, through the
# ingress network.
#   STARLING_ROUNDS, STARLING_SECONDS    the rounds (5), and the length of each load (2)
. scripts/lib/routers.sh

if [ -z "${ISOLATED:-}" ]; then
    need h2load
    build_daemon
    STARLING_ROUTER=none
    install_proxies
    isolate "$@"
fi
rounds=${STARLING_ROUNDS:-5} seconds=${STARLING_SECONDS:-2}
prepare
export STARLING_HOST=/run/starling.sock
client() { "$STARLING_BIN" "$@" >>client.log 2>&1; }
wait_for() {
    for _ in $(seq 100); do
        ! "$@" >/dev/null 2>&1 || return 0
        sleep 0.2
    done
    client service ps --no-trunc site && client service logs site
    die "waited for: $*: $(tail client.log daemon.log)"
}
has_no_router() { ! pgrep -f ' router '; }

taskset -c 0 "$STARLING_BIN" daemon --data-root /run/data --host "unix://$STARLING_HOST" --cgroup-parent router-task >daemon.log 2>&1 &
wait_for client swarm init --advertise-addr 127.0.0.1
trap 'client swarm leave -f; rmdir /sys/fs/cgroup/router-task /sys/fs/cgroup/*/router-task 2>/dev/null || true' EXIT
configure_backend >backend.conf
tar -ch -C / etc/passwd etc/group | client import - base
client secret create bundle bundle.pem
mounts=$(for path in /bin /usr /lib /lib64 "$tools" /run/backend.conf; do echo "--mount type=bind,ro,src=$path,dst=$path"; done)
# shellcheck disable=SC2086 # words on purpose
client service create -d --name site --no-resolve-image --route "https://$site,port=8000,cert=bundle" $mounts base \
    /usr/bin/taskset -c 1 "$(command -v nginx)" -e stderr -p /run -c /run/backend.conf
wait_for curl -f --cacert cert.pem "https://$site/"
first=$(ip route | awk '$3 ~ /^sh/ { print $1 }')
second=$first

measure() {
    for protocol in "1 --h1 -c 64" "2 -c 16 -m 4"; do
        before=$(ticks)
        # shellcheck disable=SC2086 # words on purpose
        taskset -c 1 h2load ${protocol#? } -D "$seconds" "https://$site/" >said
        ! grep -Eq ' [1-9][0-9]* (failed|5xx|4xx)' said || die "$1 failed requests: $(cat said)"
        echo $(($(awk '/^requests:/ { print $8 }' said) * $(getconf CLK_TCK) / ($(ticks) - before))) >>"$1.http${protocol%% *}"
    done
}
for _ in $(seq "$rounds"); do
    client swarm update --router-constraint node.role==manager
    wait_for curl -f --cacert cert.pem "https://$site/"
    proxy=$(pgrep -f ' router ')
    measure starling
    client swarm update --router-constraint node.role==worker
    wait_for has_no_router
    for peer in nginx haproxy; do
        start_proxy $peer 1 taskset -c 0
        measure $peer
        stop_proxy
    done
done
echo "| Measurement | starling | nginx | haproxy |"
row "HTTP/1.1 requests a second for each core" http1 starling nginx haproxy
row "HTTP/2 requests a second for each core" http2 starling nginx haproxy
