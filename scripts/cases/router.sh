# Measures the router beside nginx, HAProxy, Caddy and Traefik over TLS, and prints the medians.
#   STARLING_ROUNDS, STARLING_SECONDS    the rounds (3), and the length of each load (3)
# Each proxy has core 0 to itself; the clients and the backend share core 1. Rates are per second of the proxy's own CPU time,
# so they hold also when the clients cannot saturate it.
. scripts/lib/routers.sh

for name; do
    command -v "configure_$name" >/dev/null || die "there is no proxy $name: choose starling, nginx, haproxy, caddy or traefik"
done
if [ -z "${ISOLATED:-}" ]; then
    need wrk h2load
    install_proxies
    isolate "$@"
fi
[ $# -gt 0 ] || set -- starling nginx haproxy caddy traefik
rounds=${STARLING_ROUNDS:-3} seconds=${STARLING_SECONDS:-3} idle=10000 handshakes=1500
prepare
start_backend taskset -c 1

mebibytes() { awk '/^Pss:/ { printf "%.0f", $2 / 1024 }' "/proc/$proxy/smaps_rollup"; }
note() { echo "$2" >>"$name.$1"; }
# load COMMAND...  Runs a client, with its output in the file `said`, and sets $spent to the proxy's ticks.
load() {
    before=$(ticks)
    taskset -c 1 "$@" "https://$site/" >said
    spent=$(($(ticks) - before))
    ! grep -Eq 'Non-2xx|Socket errors| [1-9][0-9]* (failed|5xx|4xx)' said || die "$name failed requests: $(cat said)"
}
# note_rate FIGURE AWK-PROGRAM  The program finds the number of requests.
note_rate() { note "$1" $(($(awk "$2" said) * $(getconf CLK_TCK) / spent)); }

for round in $(seq "$rounds"); do
    for name; do
        say "round $round: $name" >&2
        start_proxy "$name" 1 taskset -c 0
        load wrk -t 1 -c 64 -d 1
        load wrk -t 1 -c 64 -d "$seconds"
        # shellcheck disable=SC2016 # awk's fields
        {
            note_rate http1 '/requests in/ { print $1 }'
            # wrk's percentiles include the time in which it opens its connections.
            load h2load --h1 -c 64 --warm-up-time 1 -D "$seconds" --log-file times
            note p99 "$(cut -f 3 times | sort -n | awk '{ all[NR] = $1 } END { printf "%.1f", all[int(NR * 0.99)] / 1000 }')"
            rm times
            load h2load -c 16 -m 4 -D "$seconds"
            note_rate http2 '/^requests:/ { print $8 }'
            load h2load --h1 -n $handshakes -c $handshakes -r 5 --rate-period 10ms
            note_rate handshakes '/^requests:/ { print $8 }'
        }
        stop_proxy
    done
done

for name; do
    say "memory: $name" >&2
    start_proxy "$name" 1 taskset -c 0
    # Each connection makes one request, and waits for its second.
    taskset -c 1 h2load --h1 -c $idle -n $((2 * idle)) --rps 0.001 -r 5 --rate-period 10ms "https://$site/" >said &
    clients=$!
    for _ in $(seq 50); do
        open=$(ss -Htn state established 'sport = :443' | wc -l)
        [ "$open" -lt $idle ] || break
        sleep 1
    done
    sleep 1
    if [ "$open" -ge $idle ]; then note connections "$(mebibytes)"; else note connections "($open)"; fi
    kill "$clients"
    wait "$clients" 2>/dev/null || true
    stop_proxy
    start_proxy "$name" 1000 taskset -c 0
    note routes "$(mebibytes)"
    stop_proxy
done

echo "| Measurement |$(printf ' %s |' "$@")"
row "HTTP/1.1 requests a second for each core" http1 "$@"
row "Their 99th percentile, ms" p99 "$@"
row "HTTP/2 requests a second for each core" http2 "$@"
row "Full handshakes a second for each core" handshakes "$@"
row "MiB with 10,000 connections" connections "$@"
row "MiB with 1,000 routes" routes "$@"
{ nginx -v; haproxy -v | head -1; caddy version; traefik version | head -1; } 2>&1 | cut -c1-40
