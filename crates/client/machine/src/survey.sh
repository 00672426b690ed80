# Describes the host's networks and firewall, and changes nothing. Runs after probe.sh, which has set $sudo.
echo "addresses=$(ip -o address show scope global 2>/dev/null | while read -r _ device _ address _; do printf '%s=%s ' "$device" "$address"; done)"
echo "uplink=$(ip -4 route show default 2>/dev/null | sed -n '1s/.* dev \([^ ]*\).*/\1/p')"
echo "routes=$(ip -4 route show table all type unicast 2>/dev/null | head -n 1000 | cut -d ' ' -f 1 | tr '\n' ' ')"
$sudo sh -c '
    PATH=$PATH:/usr/sbin:/sbin
    export LC_ALL=C
    rules=$(iptables -S; nft list ruleset)
    has() { printf "%s\n" "$rules" | grep -Eq -e "$1"; }
    if ufw status | grep -q "^Status: active"; then kind=ufw
    elif firewall-cmd --state >/dev/null; then kind=firewalld
    elif has "^-P (INPUT|FORWARD) DROP"; then kind=iptables
    elif has "hook (input|forward) .*policy drop"; then kind=nftables
    else exit 0; fi
    echo "firewall=$kind"
    if [ $kind = firewalld ] || has "^-P FORWARD DROP|hook forward .*policy drop"; then
        has "starling[+*]" || echo drops_forwarded=yes
    fi
' 2>/dev/null || true
