#!/usr/bin/env bash
# Measures the rows `w1-*`, `w3-*` and `w6-*` of scripts/bench.sh, which runs this with its own options: many workers that share a queue,
# on one, three and six servers. All stores sync every write. Beside a cluster, Redis has two replicas and does not wait for them.
#
# This script starts the stores, once for each number of servers. tests/clients/workers has the rounds (measure.py), and the library
# that delays and counts syncs (syncs.c).
set -euo pipefail

# shellcheck source-path=SCRIPTDIR source=bench.sh
. "${BASH_SOURCE[0]%/*}/bench.sh"

readonly programs=$top/tests/clients/workers
# One for each connection: a worker of Kvrocks serves nobody else while it waits for a sync.
readonly kvrocks_workers=50
has_failed=

start_kvrocks() {
    free_port
    "${wrapper[@]}" kvrocks --bind 127.0.0.1 --port "$port" --dir "$dir/kvrocks" --workers "$kvrocks_workers" \
        --rocksdb.write_options.sync yes </dev/null >"$dir/kvrocks.log" 2>&1 &
    pids+=($!)
    wait_until kvrocks $! "$dir/kvrocks.log" is_redis "$port" ping PONG
}

# add_store NAME ADDRESSES COUNT: its servers are the last COUNT processes.
add_store() {
    stores+=(--store "$1 $2 ${pids[*]: -$3}")
}

# start_stores COUNT: sets `stores` to the flags of measure.py.
start_stores() {
    mkdir -p "$parent"
    dir=$(mktemp -d "$(realpath "$parent")/bench.XXXXXX")
    mkdir -p "$dir"/{ringcask,before/ringcask,redis,syncs}
    cc -O2 -shared -fPIC -Wall -o "$dir/syncs.so" "$programs/syncs.c"
    wrapper=(env "LD_PRELOAD=$dir/syncs.so" "SYNCS_DIR=$dir/syncs")
    start_ringcask_servers "$1"
    stores=()
    add_store ringcask "${addresses[ringcask]}" "$1"
    if [ -n "$before" ]; then
        dir=$dir/before binaries=$before start_ringcask_servers "$1"
        add_store before "${addresses[ringcask]}" "$1"
    fi
    if [[ $servers == *redis* && $1 -eq 1 ]]; then
        start_redis sync
        add_store redis "${addresses[redis]}" 1
    elif [[ $servers == *redis* ]]; then
        start_redis_cluster always3
        add_store redis "${addresses[redis]}" 3
    fi
    if [[ $servers == *kvrocks* && $1 -eq 1 ]]; then
        start_kvrocks
        add_store kvrocks "127.0.0.1:$port" 1
    fi
}

head_of_table() {
    echo
    echo "Servers: $1. Medians of $runs rounds. For one operation: syncs and bytes of the busiest server, and processor time of all."
    echo
    echo '| | store | a second | ringcask ÷ it | seconds | p50, µs | p99, µs | syncs | bytes | processor, µs | errors |'
    echo '|---|---|---|---|---|---|---|---|---|---|---|'
}

measure() {
    local group=none name kind connections depth mix title work
    while IFS=: read -r name kind connections depth mix title; do
        name=${name// /} kind=${kind// /}
        if [[ $kind != workers* ]] || ! is_wanted "$name"; then
            continue
        fi
        if [ "$kind" != "$group" ]; then
            stop
            group=$kind
            start_stores "${kind#workers}"
            head_of_table "${kind#workers}"
        fi
        read -ra work <<<"$mix"
        [ "${work[0]}" != bullmq ] || "$top/tests/clients/run.sh" --install </dev/null
        [ -z "$sync_delay" ] || work+=(--delay-ms "$sync_delay")
        note "$name ..."
        python3 -B "$programs/measure.py" "${work[@]}" "${stores[@]}" --title "${title# }" --kvbench "$binaries/kvbench" \
            --syncs-dir "$dir/syncs" --connections "${connections// /}" --depth "${depth// /}" --runs "$runs" --seconds "$seconds" </dev/null &
        pids+=($!)
        wait $! || has_failed=true
        unset 'pids[-1]'
    done < <(each_row)
}

parse "$@"
servers=${servers//memcached/}
check_servers
for program in cc python3; do
    command -v "$program" >/dev/null || fail "$program is not installed"
done
if [[ $servers == *kvrocks* ]] && ! command -v kvrocks >/dev/null; then
    note "kvrocks is not installed (conda-forge has it); its lines are left out"
    servers=${servers//kvrocks/}
fi
export NODE_PATH=${CLIENTS_DIR:-$top/target/clients}/node/node_modules
build
trap stop EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
measure
[ -z "$has_failed" ]
