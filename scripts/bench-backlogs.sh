#!/usr/bin/env bash
# Measures large requests and job queues with a backlog beside Redis, and prints a table in Markdown. `--help` lists the options.
#
# Each measurement gets new servers, which sync every write. Redis is one server. The work and its checks are in
# tests/clients/backlogs.
set -euo pipefail

# shellcheck source-path=SCRIPTDIR source=bench.sh
. "${BASH_SOURCE[0]%/*}/bench.sh"

servers=redis,1,3,6
divisor=1
folders=()
server_flags=()
has_failed=
readonly clients=${CLIENTS_DIR:-$top/target/clients}

each_row() {
    cat <<'TXT'
pops-200      : a script pops 200 elements of 1 KB
pops-1000     : the same with 1,000
pops-2000     : the same with 2,000
pipeline      : MULTI over 1,025 keys
sort-by       : SORT BY of 100,000 elements
lpos          : LPOS in 200,000 elements of 600 bytes, beside a producer
lpos-large    : LPOS in 600 elements of 1 MiB; it fails if a server takes 1 GiB
ltrim         : LTRIM keeps 1,000 of 200,000 elements of 600 bytes
rename        : RENAME of 25,000 elements of 600 bytes
zunionstore   : ZUNIONSTORE of 160,000 ids
zremrange     : ZREMRANGEBYSCORE of 40,000 among 200,000 members of 200 bytes
clean-up      : a script scans and deletes 100,000 keys
expiry        : 100,000 keys expire together, until a subscriber has heard of each
huge-keys     : a script creates 1,000,000 keys
huge-changes  : a script writes 256 MiB to 16,384 keys
huge-rename   : RENAME of a list of 256 MiB
huge-hash     : HSET loads 5,000,000 fields of 100 bytes
queue-bullmq  : BullMQ with 100,000 jobs: the time of each phase, without a bystander
queue-celery  : the same for Celery
queue-rq      : the same for RQ
queue-sidekiq : the same for Sidekiq
TXT
}

usage() {
    cat <<TXT
Usage: scripts/bench-backlogs.sh [OPTIONS] [-- FLAGS OF KVSERVER]

Prints the time of each row, the latency of a bystander (100 GETs and SETs of other keys a second, on ten connections to the same server;
inf after an error), the highest peak memory of a server, and whether a server was removed from a slot.
Exits with 1 if a result is wrong or a server was removed.

Options:
  --row NAME         only this row, or several, as in 'pops-*'; may be repeated [default: all]
  --servers A,B,C    redis, or a number of Ringcask's servers [default: $servers]
  --programs FOLDER  measure the programs in this folder; may be repeated [default: a release build]
  --divide N         divide the counts of all rows by N [default: $divisor]
  --dir FOLDER       where the temporary folder is made; a real disk [default: target]
  --help             show this

Rows:
$(each_row | sed 's/^/  /; s/ : / /')
TXT
}

parse() {
    while [ $# -gt 0 ]; do
        case $1 in
        --help | -h)
            usage
            exit 0
            ;;
        --)
            server_flags=("${@:2}")
            break
            ;;
        --row | --servers | --dir | --programs | --divide) [ $# -ge 2 ] || fail "$1 needs a value; see --help" 2 ;;
        *) fail "unknown option $1; see --help" 2 ;;
        esac
        case $1 in
        --programs) folders+=("$2") ;;
        --divide) divisor=$2 ;;
        *) set_option "$1" "$2" ;;
        esac
        shift 2
    done
    [[ $divisor =~ ^[1-9][0-9]*$ ]] || fail "--divide needs a positive number" 2
    [[ $servers, =~ ^((redis|[1-9][0-9]*),)+$ ]] || fail "--servers needs a list such as redis,1,3" 2
}

# start_servers KIND: sets `address` to the last server's, and `server_pids`.
start_servers() {
    mkdir -p "$parent"
    dir=$(mktemp -d "$parent/bench.XXXXXX")
    mkdir "$dir/ringcask" "$dir/redis"
    case $1 in
    redis)
        start_redis sync
        address=${addresses[redis]}
        # Otherwise a long script makes it refuse the bystander.
        redis-cli -p "$port" config set busy-reply-threshold 600000 >/dev/null
        server_pids=("${pids[@]}")
        ;;
    *)
        start_ringcask_servers "$1" "${server_flags[@]}"
        server_pids=("${pids[@]: -$1}")
        ;;
    esac
}

removals() {
    grep -sE 'asked: .*(deposed|removed) |away for longer' "$dir/ringcask/ecs.log" || true
}

# run_row NAME: becomes the row's program.
run_row() {
    local folder=$top/tests/clients/backlogs
    case $1 in
    queue-*) exec "$folder/run.sh" "${1#queue-}" "$address" $((100000 / divisor)) ;;
    *) exec "$clients/requirements/bin/python" -B "$folder/large_requests.py" "$1" "$address" "$divisor" "${server_pids[@]}" ;;
    esac
}

# measure_row NAME KIND TITLE
measure_row() {
    local earlier removed=no code=0
    start_servers "$2"
    earlier=$(removals)
    run_row "$1" >"$dir/out" 2>"$dir/errors" &
    pids+=($!)
    wait $! || code=$? has_failed=true
    [ "$(removals)" = "$earlier" ] || removed=yes has_failed=true
    while read -r; do
        case $1 in
        queue-*) echo "| $1: ${REPLY% *} | $3 | ${REPLY##* } | | | | $removed |" ;;
        *) echo "| $1 | $3 | $REPLY | $removed |" ;;
        esac
    done <"$dir/out"
    [ "$code" -eq 0 ] || echo "| $1 | $3 | FAILED | | | | $removed |"
    if [[ $code -ne 0 || $removed == yes || $(<"$dir/out") == *inf* ]]; then
        tail -n 30 "$dir/errors" >&2
        find "$dir" -maxdepth 2 -name '*.log' -size +0 -exec tail -v -n 8 {} + >&2
    fi
    stop
}

measure() {
    local name kind title
    echo "| row | servers | seconds | bystander's p99, ms | its maximum, ms | peak MiB | a server removed |"
    echo '|---|---|---|---|---|---|---|'
    for name in $(each_row | cut -d ' ' -f 1); do
        is_wanted "$name" || continue
        for kind in ${servers//,/ }; do
            for binaries in "${folders[@]}"; do
                title=$kind
                [[ $kind == redis || ${#folders[@]} -eq 1 ]] || title+=" of $binaries"
                measure_row "$name" "$kind" "$title"
                [ "$kind" != redis ] || break
            done
        done
    done
}

parse "$@"
[[ $servers != *redis* ]] || command -v redis-server >/dev/null || fail "redis-server is not installed (Debian: apt-get install redis)"
if [ ${#folders[@]} -eq 0 ]; then
    build
    folders=("$binaries")
fi
"$top/tests/clients/run.sh" --install
check_quiet
trap stop EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
measure
[ -z "$has_failed" ]
