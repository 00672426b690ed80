# Turns a test host into one with its own /etc, /usr and /var/lib, the users root and ops, and a configured sshd.
# Arguments: the host's directory, its address, and the public key that may log in.
set -eu
# Nothing below may reach the machine's own files.
[ "$(stat -f -c %T /run)" = tmpfs ] && [ "$(cat /proc/1/comm)" = starling-hosts ] || exit 1
for top in etc usr; do
    mkdir -p "/run/layers/$top/upper" "/run/layers/$top/work"
    mount -t overlay overlay -o "lowerdir=/$top,upperdir=/run/layers/$top/upper,workdir=/run/layers/$top/work" "/$top"
done
mount --bind "$1/data" /var/lib
mount -t tmpfs tmpfs /var/log
rm -rf /etc/starling /usr/bin/starling /usr/bin/dockerd /usr/sbin/dockerd /usr/local/bin/dockerd
[ ! -d /snap ] || mount -t tmpfs tmpfs /snap
[ "$(hostname)" = w1 ] || rm -f /usr/bin/docker /usr/local/bin/docker
hostname bare
printf '127.0.0.1 localhost bare\n' >/etc/hosts

mkdir -p /run/sshd /run/users/root/.ssh /run/users/ops /etc/sudoers.d
sed -i 's|^root:.*|root:*:0:0::/run/users/root:/bin/sh|' /etc/passwd
# sshd refuses a locked account even with a key.
sed -i 's/^root:[^:]*:/root:*:/' /etc/shadow
for file in passwd shadow group gshadow; do [ ! -e "/etc/$file" ] || sed -i '/^ops:/d' "/etc/$file"; done
useradd -M -d /run/users/ops -s /bin/sh -p '*' ops
echo 'ops ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ops
echo "$3" >/run/users/keys
ssh-keygen -q -t ed25519 -N '' -f /run/sshd/key
cat >/run/sshd/config <<CONFIG
ListenAddress $2
HostKey /run/sshd/key
AuthorizedKeysFile /run/users/keys
StrictModes no
AuthenticationMethods publickey
# The cheapest choices, since the story logs in about a hundred times.
KexAlgorithms curve25519-sha256
Ciphers aes128-gcm@openssh.com
Subsystem sftp internal-sftp
CONFIG
