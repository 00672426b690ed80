#!/bin/sh
# Runs Docker with its usual paths, on a host that machines/host.sh has given files of its own.
#   old-server.sh UNPACKED-PACKAGES DIRECTORY-OF-COMPOSE CGROUP REGISTRY
set -eu
[ "$(hostname)" = bare ] && [ "$(cat /proc/1/comm)" = starling-hosts ] || exit 1
hostname old
echo 127.0.0.1 old >>/etc/hosts
mkdir -p /usr/local/lib/docker/cli-plugins /etc/docker
echo '{}' >/etc/docker/daemon.json
ln -sf "$2/docker-compose" /usr/local/lib/docker/cli-plugins/
# containerd writes there.
[ ! -d /opt ] || mount -t tmpfs tmpfs /opt
PATH=$1/usr/sbin:$1/usr/bin:/usr/sbin:/usr/bin:/sbin:/bin
LD_LIBRARY_PATH=$(echo "$1"/lib/*-linux-gnu "$1"/usr/lib/*-linux-gnu | tr ' ' :)
export PATH LD_LIBRARY_PATH
exec dockerd --cgroup-parent "$3/docker" --exec-opt native.cgroupdriver=cgroupfs --insecure-registry "$4"
