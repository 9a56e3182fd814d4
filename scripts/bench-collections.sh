#!/usr/bin/env bash
# Measures the rows `coll*`, `jobs*`, `size*`, `memory-*` and `reply*` of scripts/bench.sh, which runs this with its own options.
#
#   coll, jobs   Ringcask beside Redis, both syncing every write. On three servers Redis has two replicas and does not wait for them.
#                The queues are those of tests/clients/applications, with one producer and one worker.
#   size         microseconds for a command on a collection of a tenth of --elements, and of --elements. One connection, and no
#                syncs, which would hide the difference.
#   memory       resident memory of a new server with ten times --elements of 100 bytes in one collection. Ringcask's cache is off.
#   reply        how far the resident memory of the client's server rises while it returns --elements of 100 bytes. The cache is off.
set -euo pipefail

# shellcheck source-path=SCRIPTDIR source=bench.sh
. "${BASH_SOURCE[0]%/*}/bench.sh"

# Elements in a command that fills a collection, and in the commands that are sent together.
readonly command_elements=1000 pipe_elements=10000
# Seconds in which a queue must run another job.
readonly job_seconds_max=60
# redis-benchmark turns this into a number of 12 digits below its -r.
readonly any=__rand_int__

# fill PORT TYPE COUNT [PADDING]: makes the collection TYPE:COUNT if it is not there. Its elements are named as redis-benchmark
# names them, followed by the padding.
fill() {
    [ "$(redis-cli -p "$1" exists "$2:$3")" = 0 ] || return 0
    note "filling a $2 of $3 ..."
    awk -v pipe="redis-cli -p $1 --pipe >/dev/null" -v type="$2" -v count="$3" -v padding="${4-}" \
        -v command_elements="$command_elements" -v pipe_elements="$pipe_elements" '
        function send(text) { printf "$%d\r\n%s\r\n", length(text), text | pipe }
        BEGIN {
            for (i = 0; i < count; i++) {
                if (i % command_elements == 0) {
                    n = count - i < command_elements ? count - i : command_elements
                    printf "*%d\r\n", 2 + (type == "list" ? n : 2 * n) | pipe
                    send(type == "list" ? "RPUSH" : type == "hash" ? "HSET" : "ZADD")
                    send(type ":" count)
                }
                if (type == "zset") send(i "")
                if (type == "hash") send(sprintf("%012d", i))
                send(sprintf("%012d%s", i, padding))
                if (((i + 1) % pipe_elements == 0 || i + 1 == count) && close(pipe) != 0) exit 1
            }
        }' || fail "the $2 could not be filled"
}

# command_rate NAME PORT COUNT CONNECTIONS: prints how often a second the command runs on a collection of COUNT elements.
command_rate() {
    local type words range=$3
    case $1 in
    lpush) type=list words=(lpush "list:$3" "$any") ;;
    rpop) type=list words=(rpop "list:$3") ;;
    hset) type=hash words=(hset "hash:$3" "$any" "$any") ;;
    sadd) type=set words=(sadd "set:$3" "$any") ;;
    zadd) type=zset words=(zadd "zset:$3" "$any" "$any") ;;
    zrank) type=zset words=(zrank "zset:$3" "$any") ;;
    esac
    # A collection that starts empty gets new elements only: Redis writes nothing for a member that a set has.
    if [ "$3" -eq 0 ]; then range=2000000000; else fill "$2" "$type" "$3"; fi
    rate -p "$2" -c "$4" -r "$range" -n "$request_count" "${words[@]}"
}

# measure_command NAME TITLE
measure_command() {
    local count=0 request_count=$requests name
    [ "$1" != zadd ] || count=$elements
    for _ in $(seq "$runs"); do
        for name in ringcask redis; do
            command_rate "$1" "${addresses[$name]##*:}" "$count" 50
        done | paste -s
    done >"$dir/rounds"
    print_row "$2"
}

# measure_size NAME TITLE
measure_size() {
    # The pops of all rounds take half of the smaller list at most.
    local count request_count=$((elements / 20 / runs < requests ? elements / 20 / runs : requests))
    for _ in $(seq "$runs"); do
        for count in "$elements" $((elements / 10)); do
            command_rate "$1" "${addresses[ringcask]##*:}" "$count" 1
        done | awk '{ print 1e6 / $1 }' | paste -s
    done >"$dir/rounds"
    print_row "$2"
}

# measure_memory TYPE TITLE
measure_memory() {
    local count=$((10 * elements)) padding
    # A hash's field has 12 of the 100 bytes.
    if [ "$1" = hash ]; then printf -v padding %076d 0; else printf -v padding %088d 0; fi
    launch kvserver data --sync never --cache-bytes 0
    start_redis memory
    fill "${address#*:}" "$1" "$count" "$padding"
    fill "${addresses[redis]#*:}" "$1" "$count" "$padding"
    awk '$1 == "VmRSS:" { print $2 / 1024 }' "/proc/${pids[0]}/status" "/proc/${pids[1]}/status" | paste -s >"$dir/rounds"
    runs=1 print_row "$2"
}

# measure_reply TYPE TITLE
measure_reply() {
    local name padding port pid before_kib
    printf -v padding %088d 0
    # The client's server and Redis were started last.
    for name in ringcask:-2 redis:-1; do
        port=${addresses[${name%:*}]##*:} pid=${pids[${name#*:}]}
        fill "$port" "$1" "$elements" "$padding"
        # This resets the peak.
        echo 5 >"/proc/$pid/clear_refs"
        before_kib=$(awk '$1 == "VmRSS:" { print $2 }' "/proc/$pid/status")
        [ "$(redis-cli -p "$port" lrange "$1:$elements" 0 -1 | wc -l)" -eq "$elements" ] || fail "the reply is not whole"
        awk -v before="$before_kib" '$1 == "VmHWM:" { print ($2 - before) / 1024 }' "/proc/$pid/status"
    done | paste -s >"$dir/rounds"
    runs=1 print_row "$2"
}

# queue NAME ACTION SERVER: becomes a program of the queue.
queue() {
    JOB_LOG=$dir/$3.jobs exec "$top/tests/clients/applications/run.sh" "$1" "$2" "${addresses[$3]##*,}" >>"$dir/queue.log" 2>&1
}

# run_jobs NAME SERVER COUNT: sends jobs, and waits until they have run.
run_jobs() {
    local log=$dir/$2.jobs count=0 before deadline
    : >"$log"
    seq "$3" | queue "$1" send "$2" || fail "the producer of $1 failed: $(tail -n 5 "$dir/queue.log")"
    while [ "$count" -lt "$3" ]; do
        [ "$count" = "${before-}" ] || deadline=$((SECONDS + job_seconds_max))
        [ "$SECONDS" -lt "$deadline" ] || fail "$1 ran only $count jobs on $2: $(tail -n 5 "$dir/queue.log")"
        sleep "$look_seconds"
        before=$count count=$(wc -l <"$log")
    done
}

# measure_jobs NAME TITLE: a round has about as many jobs as ran in --seconds in the round before.
measure_jobs() {
    local name rate round
    local -A counts=([ringcask]=20 [redis]=20)
    for name in ringcask redis; do
        queue "$1" work "$name" </dev/null &
        workers+=($!)
    done
    # Round 0 waits for the workers to start, and does not count.
    for round in $(seq 0 "$runs"); do
        for name in ringcask redis; do
            run_jobs "$1" "$name" "${counts[$name]}"
            rate=$(sort -k2,2n "$dir/$name.jobs" | awk 'NR == 1 { first = $2 } END { print (NR - 1) / ($2 - first) }')
            counts[$name]=$(awk "BEGIN { print 20 + int($rate * $seconds) }")
            [ "$round" -eq 0 ] || printf '%s ' "$rate"
        done
        [ "$round" -eq 0 ] || echo
    done >"$dir/rounds"
    stop_workers
    print_row "$2"
}

workers=()

# The workers end before their servers, or they would try to reach them again.
stop_workers() {
    [ ${#workers[@]} -eq 0 ] || { kill -TERM "${workers[@]}" 2>/dev/null; wait "${workers[@]}"; } || true
    workers=()
}

print_row() {
    LC_ALL=C printf '| %s | %.0f | %.0f | %.2f × |\n' "$1" "$(median first)" "$(median second)" "$(median first/second)"
}

head_of_table() {
    case $1 in
    command) printf '\n| commands a second, synced, 50 connections | ringcask | redis | ÷ redis |\n' ;;
    jobs) printf '\n| jobs a second, synced | ringcask | redis | ÷ redis |\n' ;;
    size) printf '\n| µs, not synced, 1 connection | %s elements | %s | ratio |\n' "$elements" $((elements / 10)) ;;
    memory) printf '\n| MiB for %s elements of 100 bytes | ringcask | redis | ÷ redis |\n' $((10 * elements)) ;;
    reply) printf '\n| MiB more for a reply of %s elements of 100 bytes | ringcask | redis | ÷ redis |\n' "$elements" ;;
    esac
    echo '|---|---|---|---|'
}

start_servers() {
    mkdir -p "$parent"
    dir=$(mktemp -d "$parent/bench.XXXXXX")
    mkdir "$dir/ringcask" "$dir/redis"
    case $1 in
    command | jobs) start_pair_resp_sync ;;
    command3 | jobs3) start_pair_resp_three ;;
    size) start_ringcask memory ;;
    reply)
        launch kvserver data --sync never --cache-bytes 0
        addresses[ringcask]=$address
        ;;
    reply3) start_ringcask_cluster never3 --cache-bytes 0 ;;
    esac
    [[ $1 != reply* ]] || start_redis memory
}

measure() {
    local group=none name kind mix title
    while IFS=: read -r name kind _ _ mix title; do
        name=${name// /} kind=${kind// /}
        if [[ $kind != coll_* ]] || ! is_wanted "$name"; then
            continue
        fi
        kind=${kind#coll_}
        [ "${kind%3}" = "${group%3}" ] || head_of_table "${kind%3}"
        [[ $kind != jobs* ]] || "$top/tests/clients/run.sh" --install
        if [[ $kind != "$group" || $kind == memory ]]; then
            stop
            start_servers "$kind"
        fi
        group=$kind
        note "$name ..."
        "measure_${kind%3}" "${mix// /}" "${title# }" </dev/null
    done < <(each_row)
}

parse "$@"
before=
elements=$(numfmt --from=si "${elements^^}") || fail "--elements needs a number, such as 100k" 2
[ "$elements" -ge $((20 * runs)) ] || fail "--elements needs at least 20 for each of --runs" 2
command -v redis-server >/dev/null || fail "redis-server is not installed (Debian: apt-get install redis)"
build
trap 'stop_workers; stop' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
measure
