# Backs a volume up to SeaweedFS and to `rclone serve s3`, prunes, checks and restores it. Both come from conda-forge, unless
# STARLING_WEED and STARLING_RCLONE name them. The volume has duplicate content, which a restore reads in ranges.

need busybox
install_test_tools
export_test_tools
rclone=${STARLING_RCLONE:-$target/rclone/bin/rclone}
[ -x "$rclone" ] || run micromamba create -y -q -p "$target/rclone" -c conda-forge rclone
make_scratch
start_host
daemon=$(pgrep -of "^[^ ]* daemon --data-root $host/data")
export AWS_ACCESS_KEY_ID=ACCESS AWS_SECRET_ACCESS_KEY=SECRET
mkdir -p "$scratch/weed" "$scratch/rclone/backups"
nsenter -t "$daemon" -n "$rclone" serve s3 --addr 127.0.0.1:9000 --auth-key ACCESS,SECRET "$scratch/rclone" >"$scratch/rclone.log" 2>&1 &
servers=$!
nsenter -t "$daemon" -n "${STARLING_WEED:?must name the program weed}" server -ip=127.0.0.1 -dir="$scratch/weed" -volume.max=4 -master.telemetry=false \
    -master.peers=none -master.volumeSizeLimitMB=64 -s3 -s3.port.iceberg=0 >"$scratch/weed.log" 2>&1 &
servers="$servers $!"
# shellcheck disable=SC2086 # words on purpose
stop_servers() { kill -9 $servers; }
at_exit stop_servers

tar -C / -ch bin/busybox | starling import - busybox >/dev/null
starling run -d --init --name db -l starling.backup=track=writes,keep-last=2 -v data:/data busybox busybox sleep 100000 >/dev/null
in_volume() { starling exec -w /data db busybox sh -ec "$1"; }
in_volume 'busybox head -c 20000000 /dev/urandom >table; busybox cp table copy'
for port in 9000 8333; do
    tries=0
    until echo 'only for this test' | starling backup set s3://backups/shop --s3-endpoint "http://127.0.0.1:$port" --passphrase-file - 2>"$scratch/output"; do
        [ $((tries += 1)) -lt 60 ] || die "$(cat "$scratch/output")"
        echo 's3.bucket.create -name backups' | timeout 5 nsenter -t "$daemon" -n "$STARLING_WEED" -logtostderr shell -master=127.0.0.1:9333 >/dev/null 2>&1 || true
    done
    for row in 1 2 3 4; do
        in_volume "echo $row >>rows; echo $row >>table"
        starling volume backup create data
    done
    [ "$(starling volume backup ls -q data | wc -l)" = 2 ] || die "the backups on port $port were not pruned"
    starling volume backup verify --read-data data
    starling volume backup restore data --as "restored-$port"
    diff -r "$host/data/volumes/data/_data" "$host/data/volumes/restored-$port/_data"
done
