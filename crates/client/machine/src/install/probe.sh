# Describes the host, and changes nothing. Runs as the SSH user. Whatever precedes the first line comes from its profile.
echo "system=$(uname -s)"
echo "kernel=$(uname -r)"
echo "architecture=$(uname -m)"
# The address at which this connection arrived.
set -- ${SSH_CONNECTION:-}
echo "address=${3:-}"
# The same at each address of one host, and different on any other.
echo "instance=$(cat /proc/sys/kernel/random/boot_id 2>/dev/null) $(readlink /proc/self/ns/net)"
if [ "$(id -un)" = root ]; then sudo=; else sudo='sudo -n'; fi
# Root can write to any directory, unless its file system is read-only.
read_only='for d in /etc /usr/lib/systemd/system /usr/bin; do [ ! -d $d ] || [ -w $d ] || echo read_only=$d; done'
if said=$($sudo sh -c "$read_only" 2>&1); then
    printf 'root=yes\n%s\n' "$said"
else
    printf 'sudo=%s\n' "$(printf %s "$said" | tr '\n' ' ')"
fi
if [ -d /run/systemd/system ]; then echo systemd=yes; fi
if [ -e /usr/bin/dockerd ] || [ -e /usr/sbin/dockerd ] || [ -e /usr/local/bin/dockerd ] || [ -e /snap/docker ]; then echo dockerd=yes; fi
if [ -x /usr/bin/starling ]; then
    echo "version=$(/usr/bin/starling --version)"
    echo "bytes=$(wc -c </usr/bin/starling)"
fi
