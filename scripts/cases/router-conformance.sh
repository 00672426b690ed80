# Runs the suites httpwg (HTTP/2) and Autobahn (websockets) against the router, nginx and Caddy. Fails if a peer passes a case
# that the router fails, unless scripts/lib/router-known-failures explains it.
. scripts/lib/routers.sh

for suite; do
    case $suite in http2 | websockets) ;; *) die "there is no suite $suite: choose http2 or websockets" ;; esac
done
if [ -z "${ISOLATED:-}" ]; then
    install_proxies
    [ -x "$tools/httpwg/bin/httpwg" ] || compile run cargo install --locked --debug --root "$tools/httpwg" httpwg-cli@0.2.5
    if [ ! -x "$tools/autobahn/bin/wstest" ]; then
        run micromamba create -y -q -p "$tools/autobahn" -c conda-forge python=2.7 pip
        run "$tools/autobahn/bin/pip" install -q autobahntestsuite==25.10.1
    fi
    need jq
    isolate "$@"
fi
[ $# -gt 0 ] || set -- http2 websockets
known=$PWD/scripts/lib/router-known-failures
prepare

# httpwg has no TLS, so HAProxy adds it to the bytes. It is also the backend, because many cases need one that waits for the body.
http2_backend() {
    cat >http2.cfg <<END
listen tls
    bind :8080
    server proxy 127.0.0.1:443 ssl verify none alpn h2 sni str(localhost)
listen pages
    bind :8000
    mode http
    option http-buffer-request
    http-request return status 200 content-type text/plain string "a page of text"
END
    haproxy -q -f http2.cfg &
    backend=$!
}
# Prints `pass CASE` or `fail CASE` for each case.
http2_cases() {
    SEQUENTIAL=1 RUST_BACKTRACE=0 "$tools/httpwg/bin/httpwg" -a 127.0.0.1:8080 --frame-timeout 500 2>&1 |
        sed -n 's/.* Test passed: /pass /p; s/.* Test failed: /fail /p'
}

websockets_backend() {
    # `wstest -m testeeserver` would refuse a Host with the proxy's port.
    "$tools/autobahn/bin/python" -c 'from autobahntestsuite.testee import TesteeServerFactory, reactor
reactor.listenTCP(8000, TesteeServerFactory("ws://plain"))
reactor.run()' >backend.log 2>&1 &
    backend=$!
    curl -s -o /dev/null --retry 30 --retry-delay 1 --retry-all-errors http://localhost:8000/ || die "$(cat backend.log)"
}
# Sections 12 and 13 test the compression of the two ends, which no proxy reads, and take an hour.
websockets_cases() {
    echo '{"outdir": "report", "servers": [{"agent": "proxy", "url": "ws://plain"}], "cases": ["*"], "exclude-cases": ["12.*", "13.*"]}' >spec.json
    "$tools/autobahn/bin/wstest" -m fuzzingclient -s spec.json >client.log 2>&1
    jq -r '.proxy | to_entries[] | (if [.value.behavior, .value.behaviorClose] - ["OK", "INFORMATIONAL"] == [] then "pass " else "fail " end) + .key' report/index.json
    rm -r report
}

for suite; do
    "${suite}_backend"
    for name in starling nginx caddy; do
        start_proxy "$name" 1
        "${suite}_cases" >"$name.cases"
        stop_proxy
        sed -n 's/^pass //p' "$name.cases" | sort >"$name.passed"
        [ -s "$name.passed" ] || die "$name passed no case of $suite"
        say "$suite: $name passes $(wc -l <"$name.passed") of $(wc -l <"$name.cases")"
    done
    kill "$backend"
    wait "$backend" 2>/dev/null || true
    sort -u nginx.passed caddy.passed | comm -23 - starling.passed | grep -vxFf "$known" >>worse || true
done
[ ! -s worse ] || die "a peer passes these cases, and the router does not:
$(cat worse)"
