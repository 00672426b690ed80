# Describes the host, and changes nothing. Runs as the SSH user.
echo "system=$(uname -s)"
echo "kernel=$(uname -r)"
echo "architecture=$(uname -m)"
# The address at which this connection arrived.
set -- ${SSH_CONNECTION:-}
echo "address=${3:-}"
if [ "$(id -un)" = root ] || sudo -n sh -c true 2>/dev/null; then echo root=yes; fi
if [ -d /run/systemd/system ]; then echo systemd=yes; fi
if [ -e /usr/bin/dockerd ] || [ -e /usr/sbin/dockerd ] || [ -e /usr/local/bin/dockerd ] || [ -e /snap/docker ]; then echo dockerd=yes; fi
if [ -x /usr/bin/starling ]; then
    echo "version=$(/usr/bin/starling --version)"
    echo "bytes=$(wc -c </usr/bin/starling)"
fi
