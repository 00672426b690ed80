# Shared by the cases `router`, `router-task` and `router-conformance`. Runs the router and its peers with the same
# job: TLS on port 443 and plain HTTP on port 80, in front of 127.0.0.1:8000 and 127.0.0.2:8000.
#   STARLING_TOOLS   where the peers are installed (target/tools)
#   STARLING_ROUTER  the router's example `standalone`, instead of building it

tools=${STARLING_TOOLS:-$(cargo_target_dir)/tools}
site=site0.example.com
# The backends of nginx and HAProxy.
first=127.0.0.1 second=127.0.0.2
PATH=$tools/routers/bin:$tools/routers/sbin:$PATH:/usr/sbin

install_proxies() {
    need ip openssl curl haproxy
    have micromamba || lacks micromamba "install micromamba, with which current versions of nginx, Caddy and Traefik are installed"
    [ -x "$tools/routers/bin/traefik" ] || run micromamba create -y -q -p "$tools/routers" -c conda-forge nginx caddy traefik=3.7.1
    if [ -z "${STARLING_ROUTER:-}" ]; then
        compile run cargo build --release --locked -p router --example standalone
        STARLING_ROUTER=$(built release examples/standalone)
    fi
}

# isolate ARGUMENT...  Runs the case again in namespaces of its own, which end with all their processes.
isolate() {
    export STARLING_ROUTER ISOLATED=1
    exec unshare --net --mount --pid --fork --kill-child --mount-proc "$self" --direct "$STARLING_CASE" "$@"
}

# Moves to an empty directory in memory, with a certificate for the sites.
prepare() {
    ip link set lo up
    mount -t tmpfs tmpfs /run
    cd /run
    echo "127.0.0.1 localhost plain $site" >hosts
    mount --bind hosts /etc/hosts
    # shellcheck disable=SC3045 # dash and bash have it
    ulimit -n "$(ulimit -Hn)"
    echo 1024 65000 >/proc/sys/net/ipv4/ip_local_port_range
    unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
    export HOME=/run XDG_DATA_HOME=/run XDG_CONFIG_HOME=/run SSL_CERT_FILE=/run/cert.pem
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=sites \
        -addext 'subjectAltName=DNS:*.example.com,DNS:localhost' -keyout key.pem -out cert.pem 2>/dev/null
    cat cert.pem key.pem >bundle.pem
}

# start_proxy NAME SITES [PREFIX...]  Starts it for localhost and siteN.example.com, waits until it answers, and sets $proxy to its pid.
start_proxy() {
    name=$1 sites="localhost $(seq -f 'site%g.example.com' 0 $(($2 - 1)))"
    shift 2
    "configure_$name" >"for-$name.yml"
    case $name in
    starling) set -- "$@" "$STARLING_ROUTER" 80 443 bundle.pem for-starling.yml ;;
    nginx) set -- "$@" nginx -e stderr -p /run -c /run/for-nginx.yml ;;
    haproxy) set -- "$@" haproxy -f for-haproxy.yml ;;
    caddy) set -- "$@" caddy run --adapter caddyfile --config for-caddy.yml ;;
    traefik)
        set -- "$@" traefik --entrypoints.https.address=:443 --providers.file.filename=for-traefik.yml --global.checknewversion=false \
            --serverstransport.maxidleconnsperhost=200
        ;;
    esac
    "$@" >"$name.log" 2>&1 &
    proxy=$!
    curl -sS >/dev/null 2>curl.log --cacert cert.pem --retry 30 --retry-delay 1 --retry-all-errors "https://$site/" ||
        die "$name does not answer: $(tail curl.log "$name.log")"
}

stop_proxy() {
    kill "$proxy"
    wait "$proxy" 2>/dev/null || true
}

configure_starling() {
    for host in $sites; do echo "https://$host,port=8000 127.0.0.1 127.0.0.2"; done
    echo "http://plain,port=8000 127.0.0.1 127.0.0.2"
}

configure_nginx() {
    cat <<END
user root; daemon off; master_process off; pid nginx.pid;
events { worker_connections 19000; }
http {
    access_log off; keepalive_requests 1000000000; server_names_hash_max_size 4096;
    client_body_temp_path /run; proxy_temp_path /run; fastcgi_temp_path /run; uwsgi_temp_path /run; scgi_temp_path /run;
    ssl_certificate cert.pem; ssl_certificate_key key.pem; http2 on;
    upstream tasks { server $first:8000; server $second:8000; keepalive 200; keepalive_requests 1000000000; }
    map \$http_upgrade \$connection_upgrade { default upgrade; '' ''; }
    proxy_http_version 1.1; proxy_set_header Host \$host;
    proxy_set_header Upgrade \$http_upgrade; proxy_set_header Connection \$connection_upgrade;
    proxy_set_header X-Forwarded-For \$remote_addr; proxy_set_header X-Forwarded-Proto \$scheme;
    server { listen 80; location / { proxy_pass http://tasks; } }
    server { listen 443 ssl default_server backlog=4096; return 404; }
END
    for host in $sites; do echo "server { listen 443 ssl; server_name $host; location / { proxy_pass http://tasks; } }"; done
    echo '}'
}

configure_haproxy() {
    cat <<END
global
    maxconn 11000
    no strict-limits
defaults
    mode http
    timeout connect 5s
    timeout client 60s
    timeout server 60s
    option forwardfor
    http-reuse always
frontend https
    bind :443 ssl crt bundle.pem alpn h2,http/1.1
    http-request set-header X-Forwarded-Proto https
    use_backend %[req.hdr(host),lower,field(1,:)]
END
    for host in $sites; do printf 'backend %s\n server a %s:8000\n server b %s:8000\n' "$host" "$first" "$second"; done
}

configure_caddy() {
    printf '{\n admin off\n auto_https off\n servers {\n protocols h1 h2\n }\n}\n'
    for host in $sites; do
        printf '%s {\n tls cert.pem key.pem\n reverse_proxy 127.0.0.1:8000 127.0.0.2:8000 {\n' "https://$host"
        printf ' transport http {\n keepalive_idle_conns_per_host 200\n }\n }\n}\n'
    done
    printf 'http://plain {\n reverse_proxy 127.0.0.1:8000 127.0.0.2:8000\n}\n'
}

configure_traefik() {
    printf 'tls: {certificates: [{certFile: cert.pem, keyFile: key.pem}]}\nhttp:\n  routers:\n'
    # shellcheck disable=SC2016 # Traefik's quotes
    for host in $sites; do printf '    %s: {rule: "Host(`%s`)", service: %s, tls: {}}\n' "${host%%.*}" "$host" "${host%%.*}"; done
    echo '  services:'
    servers='[{url: "http://127.0.0.1:8000"}, {url: "http://127.0.0.2:8000"}]'
    for host in $sites; do echo "    ${host%%.*}: {loadBalancer: {servers: $servers}}"; done
}

# Serves a page of 1 KiB for any request.
configure_backend() {
    cat <<END
user root; daemon off; master_process off; pid backend.pid;
events { worker_connections 19000; }
http {
    access_log off; keepalive_requests 1000000000;
    client_body_temp_path /run; proxy_temp_path /run; fastcgi_temp_path /run; uwsgi_temp_path /run; scgi_temp_path /run;
    server { listen 8000 backlog=4096; return 200 "$(printf '%01024d' 0)"; }
}
END
}

# start_backend [PREFIX...]
start_backend() {
    configure_backend >backend.conf
    "$@" nginx -e stderr -p /run -c /run/backend.conf &
    backend=$!
}

ticks() { awk '{ print $14 + $15 }' "/proc/$proxy/stat"; }

# row LABEL FIGURE PROXY...
row() {
    printf '| %s |' "$1"
    figure=$2
    shift 2
    for name; do printf ' %s |' "$(sort -n "$name.$figure" | awk '{ all[NR] = $0 } END { print all[int((NR + 1) / 2)] }')"; done
    echo
}
