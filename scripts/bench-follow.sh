#!/usr/bin/env bash
# Measures `kvclient import --follow` on three servers: its rate beside that of direct clients, and the pause of a switch.
# From anywhere: scripts/bench-follow.sh FOLDER, where FOLDER has the programs. Prints Markdown; needs Redis's programs and python3.
set -euo pipefail
if [ $# -ne 1 ] || [ ! -x "$1/kvclient" ]; then
    sed -n '2,3s/^# //p' "${BASH_SOURCE[0]}"
    [[ ${1-} == -h || ${1-} == --help ]] && exit || exit 2
fi
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
RINGCASK_BINARIES=$(realpath "$1")
export RINGCASK_BINARIES
readonly kvclient=$RINGCASK_BINARIES/kvclient write_count=${WRITE_COUNT:-100000}
mkdir -p "$top/target"
dir=$(mktemp -d "$top/target/bench.XXXXXX")

clean_up() {
    jobs -p | xargs -r kill
    "$kvclient" local --dir "$dir/cluster" down >/dev/null
    rm -rf "$dir"
}

# timed COMMAND…: sets `took_ms`.
timed() {
    local begun_at=${EPOCHREALTIME/[.,]/}
    "$@" >/dev/null
    took_ms=$(((${EPOCHREALTIME/[.,]/} - begun_at) / 1000))
}

# wait_for PID TEXT FILE: fails if the process ends before the file has the text.
wait_for() {
    until grep -qs "$2" "$3"; do
        kill -0 "$1"
        sleep 0.02
    done
}

catch_up() {
    rm -f "$dir/follow.out"
    "$kvclient" -p "$port" import "$source" --follow >"$dir/follow.out" &
    follower=$!
    wait_for "$follower" 'caught up' "$dir/follow.out"
}

finish() { "$kvclient" -p "$port" import "$source" --finish >/dev/null; }

flush() {
    redis-cli -e -p "$port" flushall >/dev/null
    redis-cli -e -p "$redis_port" flushall >/dev/null
}

# write PORT COUNT DEPTH COMMAND…
write() { redis-benchmark -q -p "$1" -n "$2" -P "$3" -c 50 -r 100000 "${@:4}" >/dev/null; }

# The follower works off a backlog, so the Redis and its clients take no processor time from it.
rates() {
    local row="| $1"
    timed write "$port" $((write_count / 5)) 1 "$@"
    row+=" | $((write_count * 200 / took_ms))"
    flush
    timed write "$port" "$write_count" 16 "$@"
    row+=" | $((write_count * 1000 / took_ms))"
    flush
    catch_up
    kill "$follower"
    wait "$follower" || true
    write "$redis_port" "$write_count" 16 "$@"
    timed catch_up
    echo "$row | $((write_count * 1000 / took_ms)) |"
    finish
    wait "$follower"
    flush
}

# pause KEY_COUNT: all keys expire, which is the slowest case for strings.
pause() {
    redis-cli -e -p "$redis_port" eval "for n = 1, $1 do redis.call('SETEX', n, 3600, '$value') end" 0 >/dev/null
    timed catch_up
    local copy_ms=$took_ms
    timed finish
    wait "$follower"
    echo "| $1 | $copy_ms | $took_ms |"
    flush
}

trap clean_up EXIT
trap 'exit 130' INT TERM
redis_port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
source=redis://127.0.0.1:$redis_port
redis-server --bind 127.0.0.1 --port "$redis_port" --dir "$dir" --save '' --repl-diskless-sync-delay 0 --repl-backlog-size 1gb >"$dir/redis.log" &
wait_for $! 'Ready to accept' "$dir/redis.log"
"$kvclient" local --dir "$dir/cluster" up 3 --port 0 >/dev/null
port=$(sed 's/.*://' "$dir/cluster/1/out")
value=$(printf '%0100d' 0)

printf '| writes a second | 50 clients | 50 clients, pipelines of 16 | --follow |\n|---|---|---|---|\n'
rates SET key:__rand_int__ "$value"
rates LPUSH queue "$value"
printf '\n| keys that expire | first copy, ms | --finish, ms |\n|---|---|---|\n'
pause $((write_count / 10))
pause "$write_count"
