#!/usr/bin/env bash
# Writes the folders that a released version leaves behind, for the test that opens them with today's.
#
#   tests/released/make.sh BINARIES FOLDER
#
# BINARIES is the folder of that version's `kvserver`, `ecs` and `kvclient` (check it out and `cargo build --release`); FOLDER is new, and is
# named after the commit. Each has a server alone (`alone`) and a cluster of three with its ECS (`cluster`), stopped in good order and
# killed, and beside each a file `replies`: what the old servers answered to `read` for every key just before. `backup` is a backup of the cluster.
set -euo pipefail
[ $# = 2 ] && [ ! -e "$2" ] || { sed -n '2,8s/^# \{0,1\}//p' "$0" >&2; exit 2; }
binaries=$(cd "$1" && pwd)
mkdir -p "$2"
cd "$2"
work=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT

# start NAME PROGRAM FLAG...: starts it and sets `at` to its address and `pid`.
start() {
    local name=$1 program=$2
    shift 2
    : >"$work/$name"
    "$binaries/$program" --port 0 "$@" >"$work/$name" 2>"$work/$name.log" &
    pid=$!
    until at=$(sed -n 's/^listening //p' "$work/$name") && [ -n "$at" ]; do sleep 0.05; done
}

ask() { nc -N "${at%:*}" "${at#*:}" | tr -d '\r'; }

# Keys of every kind: text, bytes, empty, overwritten, deleted, and enough of them for several files.
puts() {
    printf 'put city Reykjav\xc3\xadk\nput empty \nput a\\skey two lines:\\nof text\nput bytes \\0\\xff\\r\\\\\n'
    printf 'put twice first\nput twice second\nput gone soon\ndelete gone\nput back old\ndelete back\nput back new\n'
    local n
    for n in $(seq 1 120); do printf 'put key%d %0999d\n' $((n % 50)) "$n"; done
}
keys='city empty a\skey bytes twice gone back session ended once pair1 pair2'
reads() {
    local key
    for key in $keys $(seq -f 'key%.0f' 0 49); do printf 'read %s\n' "$key"; done
}

for end in TERM KILL; do
    name=$([ $end = TERM ] && echo stopped || echo killed)
    mkdir -p "$name/alone" "$name/cluster"
    start alone kvserver --dir "$name/alone/server" --file-bytes 64KiB
    puts | ask >/dev/null
    # Several keys at once: an atomic batch.
    printf '%s\r\n' '*5' "\$4" MSET "\$5" pair1 "\$1" a "\$5" pair2 "\$1" b | ask >/dev/null
    reads | ask >"$name/alone/replies"
    kill -$end $pid
    wait $pid || true

    start ecs ecs --dir "$name/cluster/ecs" --slots 16
    ecs=$at pids=($pid)
    for n in 1 2 3; do
        start "server$n" kvserver --dir "$name/cluster/server$n" --file-bytes 64KiB --bootstrap "$ecs" --stay
        pids+=($pid)
    done
    until printf 'status\n' | at=$ecs ask | grep -q '"complete":16'; do sleep 0.1; done
    # Each server takes the writes of its own slots and refuses the others.
    servers=$(sed -n 's/^listening //p' "$work"/server?)
    for at in $servers; do
        puts | ask >/dev/null
        printf 'with ttl=3000000000000 put session for a hundred years\nwith ttl=1 put ended at once\nwith id=77:1 if=absent put once only\n' |
            ask >/dev/null
    done
    for at in $servers; do reads | ask; done | grep -av ^server_ | sort -u >"$name/cluster/replies"
    [ $end = KILL ] || { "$binaries/kvclient" -s "$at" backup --cluster "$work/backup" >/dev/null && cp -r "$work/backup" .; }
    kill -$end "${pids[@]}"
    wait "${pids[@]}" || true
done
# These hold no data, and each start makes them anew.
find . \( -name LOCK -o -name RESERVE \) -delete
