#!/bin/sh
# Keeps a virtual IP address on the leader. It runs from the agent's hooks, and as a service.
# Run as root on every node, by the service manager: examples/address/address.sh 10.0.0.100/24 eth0
#
# The hooks in leader.toml move the address immediately, and a planned hand-over waits for its removal.
# An agent that is killed or hung runs no hook. So the service checks once a second: it removes the address unless this
# node leads, and announces it again if it does. Use a lease of 10 s or more: with a shorter one, the next leader can
# add the address before this check has removed it here.
# A machine that was frozen keeps the address for about a second after it resumes, while its neighbours already know the
# new location.
#
# The agent's sandbox forbids changing addresses, so install the package's drop-in address.conf. Even then, a hook may
# not announce the address to the neighbours, so the service does that, up to a second later.
# arping comes from iputils (Debian: iputils-arping).
set -eu
address=$1
interface=$2

if [ -z "${LEADER_EVENT-}" ]; then
    while :; do
        LEADER_EVENT=asked "$0" "$@" || :
        sleep 1
    done
fi

# The lock keeps a hook and the service from acting on an outdated check.
lock=${LEADER_RUNTIME_DIR:-/run/leader}/address.lock
# Any user who can open it could keep the address here, so it is private.
# Only a hook creates it: root must not write through a link in the agent's directory.
[ "$LEADER_EVENT" = asked ] || (umask 077 && : >>"$lock")
if [ -f "$lock" ]; then
    exec 9<"$lock"
    flock 9
fi

here() { [ -n "$(ip -oneline address show dev "$interface" to "${address%/*}")" ]; }

# An agent does not respond while it reloads, which can outlast the default timeout of 1 s.
leads() { leader is-leader --timeout 4s "${LEADER_ELECTION:-default}" 2>/dev/null; }

# Do not query the agent after a loss: the hand-over waits for this.
if [ "$LEADER_EVENT" != lost ] && leads; then
    here || ip address add "$address" dev "$interface"
    # run it in the background, since it waits for a reply that never comes
    arping -q -U -c 1 -I "$interface" "${address%/*}" >/dev/null 2>&1 9<&- &
elif here; then
    ip address delete "$address" dev "$interface"
fi
