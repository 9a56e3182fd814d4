#!/usr/bin/env bash
# Measures the memory of a server with much data, and how soon it serves after kill -9, beside Redis.
#
# Usage: scripts/bench-restart.sh [KEYS [RUNS]]     by default 3100k values of 1,000 bytes, and 3 restarts
#
# Both servers sync each second. Redis keeps an append-only file, and rewrites it before it is measured, which favours it. Memory is
# what the process itself holds, without the page cache. The files are in the page cache at each restart.
set -euo pipefail
# shellcheck source=scripts/bench.sh
source "$(dirname "${BASH_SOURCE[0]}")/bench.sh"

# run NAME: starts that server on its folder and port, and waits until it answers a read.
run() {
    local own=${addresses[$1]#*:}
    case $1 in
    ringcask) "$binaries/kvserver" --port "$own" --dir "$dir/$1" --sync interval=1000 & ;;
    redis) redis-server --bind 127.0.0.1 --port "$own" --dir "$dir/$1" --save '' --appendonly yes & ;;
    esac </dev/null >"$dir/$1.log" 2>&1
    pid=$!
    pids+=("$pid")
    until [ "$(redis-cli -p "$own" exists probe 2>/dev/null)" = 0 ]; do
        kill -0 "$pid" || fail "$1 did not start"
        sleep 0.02
    done
}

crash() {
    kill -9 "$pid"
    wait "$pid" 2>/dev/null || true
}

wait_for_rewrite() {
    until is_redis "$port" "info persistence" aof_rewrite_in_progress:0; do sleep "$look_seconds"; done
}

# measure_one NAME: appends its megabytes and the median of its milliseconds to `figures`.
measure_one() {
    local count began times=()
    mkdir "$dir/$1"
    free_port
    addresses[$1]=127.0.0.1:$port
    run "$1"
    note "loading $1 ..."
    to_its_end "$binaries/kvbench" --proto "$1" -s "${addresses[$1]}" --keys "$keys" --value-bytes 1000 --load --ops 0 >&2
    if [ "$1" = redis ]; then
        wait_for_rewrite
        redis-cli -p "$port" bgrewriteaof >/dev/null
        wait_for_rewrite
    fi
    figures+=("$(awk '/^RssAnon/ { printf "%.0f", $2 * 1024 / 1e6 }' "/proc/$pid/status")")
    count=$(redis-cli -p "$port" dbsize)
    sync
    for _ in $(seq "$runs"); do
        crash
        began=$(date +%s%3N)
        run "$1"
        times+=($(($(date +%s%3N) - began)))
        [ "$(redis-cli -p "$port" dbsize)" = "$count" ] || fail "$1 has lost keys"
    done
    figures+=("$(printf '%s\n' "${times[@]}" | sort -n | sed -n "$(((runs + 1) / 2))p")")
    crash
    rm -rf "${dir:?}/$1"
}

keys=${1:-3100k} runs=${2:-3} figures=()
if ! [[ $keys =~ ^[0-9]+[km]?$ && $runs =~ ^[1-9][0-9]*$ ]]; then
    sed -n '2,7s/^# \?//p' "${BASH_SOURCE[0]}"
    [[ $keys == -h || $keys == --help ]] && exit 0 || exit 2
fi
command -v redis-server >/dev/null || fail "redis-server is not installed (Debian: apt-get install redis)"
build
check_quiet
trap stop EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
mkdir -p "$parent"
dir=$(mktemp -d "$parent/bench.XXXXXX")
measure_one ringcask
measure_one redis
echo "| $keys values of 1,000 bytes | Ringcask | Redis | Redis ÷ Ringcask |"
echo "|---|---|---|---|"
LC_ALL=C awk '{
    printf "| memory | %d MB | %d MB | %.1f × |\n", $1, $3, $3 / $1
    printf "| serves again after kill -9 | %.1f s | %.1f s | %.1f × |\n", $2 / 1000, $4 / 1000, $4 / $2
}' <<<"${figures[*]}"
