#!/usr/bin/env bash
# dead_worker.sh MANUAL BINARIES
#
# Blocks a worker behind the manual's HAProxy, and takes its machine off the network. Then pushes a job, and prints the queue's length.
# tests/operations/dead_worker.rs runs this in namespaces of mounts, network and processes.
set -euo pipefail
[ $$ = 1 ] || { echo 'this script changes mounts and networks: let tests/operations/dead_worker.rs run it' >&2 && exit 2; }

# Far above the 10 s of the keepalive, and far below the system's two hours.
readonly step_seconds_max=40
PATH=$2:$PATH:/usr/sbin

# eventually WHAT COMMAND...
eventually() {
    local until=$((SECONDS + step_seconds_max))
    until "${@:2}"; do
        [ "$SECONDS" -lt "$until" ] || { echo "FAILED: waited in vain: $1" && tail -n 30 /run/*.log && exit 1; }
        sleep 0.1
    done
}

on_worker() { nsenter --net=/run/netns/worker "$@"; }
is_proxy_ready() { [ "$(on_worker redis-cli -h 10.0.0.9 PING 2>&1)" = PONG ]; }
has_blocked() { [[ $(redis-cli -p 5153 INFO clients) == *"blocked_clients:$1"* ]]; }

mount -t tmpfs none /run
ip link set lo up
ip netns add worker
ip link add proxy type veth peer name eth0 netns worker
ip address add 10.0.0.9/24 dev proxy
ip link set proxy up
on_worker ip address add 10.0.0.10/24 dev eth0
on_worker ip link set eth0 up

kvserver --dir /run/data --sync never --reserve-bytes 0 --metrics-port 9153 >/run/server.log 2>&1 &
# shellcheck disable=SC2016 # The backquotes are Markdown's.
sed -n '/^```haproxy$/,/^```$/p' "$1" |
    sed '/^```/d; /server t/d; s/127.0.0.1:6379/10.0.0.9:6379/; s/10.0.0.5/127.0.0.1/' >/run/haproxy.cfg
haproxy -n 100 -f /run/haproxy.cfg >/run/haproxy.log 2>&1 &
eventually 'the proxy serves' is_proxy_ready

on_worker redis-cli -h 10.0.0.9 BLPOP jobs 0 >/run/worker.log 2>&1 &
eventually 'the worker is blocked' has_blocked 1
# Without an address the machine answers no packet, and its connection sends no FIN.
on_worker ip address flush dev eth0
eventually 'the dead worker is noticed' has_blocked 0

redis-cli -p 5153 RPUSH jobs one >/dev/null
echo "jobs left: $(redis-cli -p 5153 LLEN jobs)"
