# Turns a test host into one with its own /etc, /usr and /var/lib, the users root and ops, and a configured sshd.
# Arguments: the host's directory, its address, the public key that may log in, and the directory for its own files.
set -eu
# Nothing below may reach the machine's own files.
[ "$(stat -f -c %T /run)" = tmpfs ] && [ "$(cat /proc/1/comm)" = starling-hosts ] || exit 1
if [ -d "$4" ]; then is_new=; else is_new=yes; fi
for top in etc usr; do
    mkdir -p "$4/$top/upper" "$4/$top/work"
    mount -t overlay overlay -o "lowerdir=/$top,upperdir=$4/$top/upper,workdir=$4/$top/work" "/$top"
done
mount --bind "$1/data" /var/lib
mount -t tmpfs tmpfs /var/log
# A test that fails prints this file.
ln -s "$1/daemon.log" /var/log/starling.log
[ ! -d /snap ] || mount -t tmpfs tmpfs /snap
mkdir -p /run/sshd /run/users/root/.ssh /run/users/ops /etc/sudoers.d

if [ "$is_new" ]; then
    rm -rf /etc/starling /usr/bin/starling /usr/bin/dockerd /usr/sbin/dockerd /usr/local/bin/dockerd
    case $(hostname) in m*) rm -f /usr/bin/docker /usr/local/bin/docker ;; esac
    hostname bare
    printf '127.0.0.1 localhost bare\n' >/etc/hosts
    sed -i 's|^root:.*|root:*:0:0::/run/users/root:/bin/sh|' /etc/passwd
    # sshd refuses a locked account even with a key.
    sed -i 's/^root:[^:]*:/root:*:/' /etc/shadow
    for file in passwd shadow group gshadow; do [ ! -e "/etc/$file" ] || sed -i '/^ops:/d' "/etc/$file"; done
    useradd -M -d /run/users/ops -s /bin/sh -p '*' ops
    echo 'ops ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ops
    ssh-keygen -q -t ed25519 -N '' -f "$4/host-key"
fi

echo "$3" >/run/users/keys
cat >/run/sshd/config <<CONFIG
ListenAddress $2
HostKey $4/host-key
AuthorizedKeysFile /run/users/keys
StrictModes no
AuthenticationMethods publickey
# The cheapest choices, since the story logs in about a hundred times.
KexAlgorithms curve25519-sha256
Ciphers aes128-gcm@openssh.com
Subsystem sftp internal-sftp
CONFIG
