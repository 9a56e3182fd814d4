#!/usr/bin/env bash
# three_machines.sh MANUAL BINARIES kill|cut
#
# Starts the machines of the manual's section "Start by hand", and kills or cuts off each in turn while a client writes. Every write
# must be acknowledged, and be there at the end. tests/operations/three_machines.rs runs this in namespaces of mounts, network and processes.
set -euo pipefail
[ $$ = 1 ] || { echo 'this script changes mounts and networks: let tests/operations/three_machines.rs run it' >&2 && exit 2; }

# Lines such as `10.0.0.5$ ecs …`: a machine and its command.
commands=$(sed -n '/^## Start by hand$/,/^## /p' "$1" | grep -E '^[0-9.]+\$ ')
machines=$(cut -d '$' -f 1 <<<"$commands" | sort -u)
fault=$3
# Writes to wait for in each step. With three copies on three servers, every one needs the machine or its replacement.
readonly write_count=50 step_seconds_max=30
declare -A pids

fail() {
    echo "FAILED: $*"
    tail -n 30 /run/*/log /run/replies
    exit 1
}

# eventually WHAT COMMAND...
eventually() {
    local until=$((SECONDS + step_seconds_max))
    until "${@:2}"; do
        [ "$SECONDS" -lt "$until" ] || fail "waited in vain: $1"
        sleep 0.05
    done
    echo "$SECONDS s: $1"
}

# Gives each machine a network namespace on a bridge, and folders for /etc and /var/lib. The client is on the bridge itself.
build_machines() {
    local machine
    ip link add bridge type bridge
    ip address add 10.0.0.254/24 dev bridge
    ip link set bridge up
    for machine in $machines; do
        ip netns add "$machine"
        ip link add "to$machine" type veth peer name eth0 netns "$machine"
        ip link set "to$machine" master bridge up
        ip -n "$machine" address add "$machine/24" dev eth0
        ip -n "$machine" link set eth0 up
        ip -n "$machine" link set lo up
        mkdir -p "/run/$machine"/{lib,etc/ringcask}
        echo ours >"/run/$machine/etc/ringcask/secret"
        echo "$RINGCASK_PASSWORD" | kvclient passwd "/run/$machine/etc/ringcask/users" "$RINGCASK_USER" read write admin >/dev/null
    done
}

start() { # MACHINE
    local machine command
    pids[$1]=
    while read -r machine command; do
        [ "$machine" = "$1\$" ] || continue
        nsenter --net="/run/netns/$1" unshare --mount \
            sh -c "mount --bind /run/$1/lib /var/lib && mount --bind /run/$1/etc /etc && exec $command" </dev/null >>"/run/$1/log" 2>&1 &
        pids[$1]+=" $!"
    done <<<"$commands"
}

# Writes one key after the other through one client, until there is a file `stop`.
write() {
    local number=0 reply
    coproc kvclient --timeout "$step_seconds_max" 2>&1
    while [ ! -e stop ]; do
        number=$((number + 1))
        echo "put key$number value$number" >&"${COPROC[1]}"
        read -r reply <&"${COPROC[0]}"
        echo "$reply" >>replies
        [[ $reply == *"stored key$number" ]] || return 1
    done
}

has_written() { # COUNT
    kill -0 "$writer" || fail 'a write was not acknowledged'
    [ "$(wc -l <replies)" -ge "$1" ]
}

writes_go_on() { # WHEN
    eventually "writes go on $1" has_written $(($(wc -l <replies) + write_count))
}

# Whether every slot has its copies, and the ECS can bear the loss of a node.
is_whole() {
    kvclient --timeout 2 cluster health >/dev/null 2>&1 &&
        kvclient --timeout 2 cluster status --json 2>/dev/null | grep -qE '"spare_count": ?1'
}

export RINGCASK_USER=alice RINGCASK_PASSWORD=alice-word
mount -t tmpfs tmpfs /run
mkdir /run/bin
mount --bind "$2" /run/bin
cd /run
touch replies
PATH=/run/bin:$PATH:/usr/sbin:/sbin
RINGCASK_SERVERS=$(paste -sd, <<<"${machines//$'\n'/:5153$'\n'}:5153")
# Debug builds take long to move the usual 4,096 slots.
export RINGCASK_SERVERS RINGCASK_ECS_SLOTS=64

build_machines
for machine in $machines; do start "$machine"; done
eventually 'the cluster is whole' is_whole
write &
writer=$!
for machine in $machines; do
    writes_go_on 'with all machines'
    read -ra victims <<<"${pids[$machine]}"
    case $fault in
    kill) kill -9 "${victims[@]}" && { wait "${victims[@]}" 2>/dev/null || true; } ;;
    # The link stays up, so both sides meet silence and no error.
    cut) ip link set "to$machine" nomaster ;;
    esac
    writes_go_on "without $machine"
    case $fault in
    kill) start "$machine" ;;
    cut) ip link set "to$machine" master bridge ;;
    esac
    eventually "$machine is back" is_whole
done
touch stop
wait "$writer" || fail 'a write was not acknowledged'
count=$(wc -l <replies)
kvclient export - | sort >found
seq "$count" | sed 's/.*/put key& value&/' | sort | diff - found || fail 'acknowledged writes are lost'
echo "$count writes are all there"
