#!/usr/bin/env bash
# Measures Ringcask beside Redis and memcached on this machine and prints a table in Markdown.
# `scripts/bench.sh --help` lists the options.
#
# All servers of a row run at the same time and are measured in turn (A B C A B C …) by the same client, bin/kvbench.
# They listen on free ports of 127.0.0.1 and keep their files in one temporary folder; both are gone at the end,
# whatever ends the script.
set -euo pipefail

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
runs=5
seconds=5
warmup=1
keys=1m
requests=200000
keys_large=2k
elements=1m
servers=ringcask,redis,memcached,kvrocks
rows=()
parent=$top/target
dir=
before=
has_transactions=
has_collections=
has_workers=
sync_delay=
# The command that Ringcask and Redis are started through.
wrapper=(env)
pids=()
third=()
declare -A addresses=()

# name : servers : connections : depth : mix : title. The second word says how the servers are started and
# filled: `memory` without syncing, `large` the same with values of 100 KiB, `sync` with every write synced. Those in 3 are
# clusters: an ECS and three kvservers beside a Redis with two replicas and WAIT 2 (`always3`, `second3`), or beside a Redis
# Cluster of three primaries, which keeps one copy of each key (`never3`). The last groups compare two things by redis-benchmark,
# in a table of their own. Of them `resp_sync` and `resp_three` sync every write, and there Redis does not wait for its replicas.
# The rows of `txn` are transactions on three servers, with their number of keys as the mix: see bench-transactions.sh.
# Those of `coll_*` are collections and job queues: see bench-collections.sh.
# Those of `workers*` share a queue on so many servers, and their mix has arguments of measure.py: see bench-workers.sh.
readonly grid="
get-50-1    : memory :  50 :  1 : get : GET, 50 connections
set-50-1    : memory :  50 :  1 : set : SET, 50 connections
get-200-1   : memory : 200 :  1 : get : GET, 200 connections
set-200-1   : memory : 200 :  1 : set : SET, 200 connections
get-50-16   : memory :  50 : 16 : get : GET, 50 connections, depth 16
set-50-16   : memory :  50 : 16 : set : SET, 50 connections, depth 16
get-50-64   : memory :  50 : 64 : get : GET, 50 connections, depth 64
set-50-64   : memory :  50 : 64 : set : SET, 50 connections, depth 64
get-100k-50 : large  :  50 :  1 : get : GET, 100 KiB values, 50 connections
set-100k-50 : large  :  50 :  1 : set : SET, 100 KiB values, 50 connections
sync-1      : sync   :   1 :  1 : set : SET, every write synced, 1 connection
sync-50     : sync   :  50 :  1 : set : SET, every write synced, 50 connections
sync-200    : sync   : 200 :  1 : set : SET, every write synced, 200 connections
put3-1      : always3 :   1 :  1 : set : put on three servers, synced, 1 connection
put3-50     : always3 :  50 :  1 : set : put on three servers, synced, 50 connections
put3-50-16  : always3 :  50 : 16 : set : put on three servers, synced, 50 connections, depth 16
put3-200    : always3 : 200 :  1 : set : put on three servers, synced, 200 connections
second3-50  : second3 :  50 :  1 : set : put on three servers, synced each second, 50 connections
second3-50-16 : second3 : 50 : 16 : set : put on three servers, synced each second, 50 connections, depth 16
put3n-1     : never3  :   1 :  1 : set : put on three servers, not synced, 1 connection
get3-50     : never3  :  50 :  1 : get : get over three servers, 50 connections
resp-set-1    : resp   : 50 :  1 : set : SET, depth 1, Ringcask and Redis
resp-get-1    : resp   : 50 :  1 : get : GET, depth 1, Ringcask and Redis
resp-incr-1   : resp   : 50 :  1 : incr : INCR, depth 1, Ringcask and Redis
resp-set-16   : resp   : 50 : 16 : set : SET, depth 16, Ringcask and Redis
resp-get-16   : resp   : 50 : 16 : get : GET, depth 16, Ringcask and Redis
resp-incr-16  : resp   : 50 : 16 : incr : INCR, depth 16, Ringcask and Redis
resp-sync-1   : resp_sync : 50 :  1 : set : SET, synced, depth 1, Ringcask and Redis
resp-sync-16  : resp_sync : 50 : 16 : set : SET, synced, depth 16, Ringcask and Redis
resp-script   : resp_sync : 50 :  1 : script : a script with one INCR, synced, Ringcask and Redis
resp3-set-1   : resp_three : 50 :  1 : set : SET on three servers, synced, depth 1, Ringcask and Redis
resp3-set-16  : resp_three : 50 : 16 : set : SET on three servers, synced, depth 16, Ringcask and Redis
resp3-get-16  : resp_three : 50 : 16 : get : GET on three servers, depth 16, Ringcask and Redis
resp3-script  : resp_three : 50 :  1 : script : that script on three servers, synced, Ringcask and Redis
txn-2-1       : txn :  1 :  1 : 2 : 2 keys, 1 connection
txn-2-50      : txn : 50 :  1 : 2 : 2 keys, 50 connections
txn-5-50      : txn : 50 :  1 : 5 : 5 keys, 50 connections
coll-lpush    : coll_command : 50 : 1 : lpush : LPUSH, standalone
coll-hset     : coll_command : 50 : 1 : hset : HSET, standalone
coll-sadd     : coll_command : 50 : 1 : sadd : SADD, standalone
coll-zadd     : coll_command : 50 : 1 : zadd : ZADD on a large sorted set, standalone
coll3-lpush   : coll_command3 : 50 : 1 : lpush : LPUSH, three servers
coll3-hset    : coll_command3 : 50 : 1 : hset : HSET, three servers
coll3-sadd    : coll_command3 : 50 : 1 : sadd : SADD, three servers
coll3-zadd    : coll_command3 : 50 : 1 : zadd : ZADD on a large sorted set, three servers
jobs-celery   : coll_jobs : 1 : 1 : celery : Celery, standalone
jobs-rq       : coll_jobs : 1 : 1 : rq : RQ, standalone
jobs-sidekiq  : coll_jobs : 1 : 1 : sidekiq : Sidekiq, standalone
jobs-bullmq   : coll_jobs : 1 : 1 : bullmq : BullMQ, standalone
jobs3-celery  : coll_jobs3 : 1 : 1 : celery : Celery, three servers
jobs3-rq      : coll_jobs3 : 1 : 1 : rq : RQ, three servers
jobs3-sidekiq : coll_jobs3 : 1 : 1 : sidekiq : Sidekiq, three servers
jobs3-bullmq  : coll_jobs3 : 1 : 1 : bullmq : BullMQ, three servers
size-lpush    : coll_size : 1 : 1 : lpush : LPUSH, at two sizes
size-rpop     : coll_size : 1 : 1 : rpop : RPOP, at two sizes
size-hset     : coll_size : 1 : 1 : hset : HSET, at two sizes
size-zadd     : coll_size : 1 : 1 : zadd : ZADD, at two sizes
size-zrank    : coll_size : 1 : 1 : zrank : ZRANK, at two sizes
memory-list   : coll_memory : 1 : 1 : list : memory of a list
memory-hash   : coll_memory : 1 : 1 : hash : memory of a hash
memory-zset   : coll_memory : 1 : 1 : zset : memory of a sorted set
reply-list    : coll_reply : 1 : 1 : list : LRANGE of a whole list, standalone
reply3-list   : coll_reply3 : 1 : 1 : list : LRANGE of a whole list, three servers
empty-get-1   : empty  : 50 :  1 : get : GET, depth 1, a server that does no work and Redis
empty-get-16  : empty  : 50 : 16 : get : GET, depth 16, a server that does no work and Redis
tls-set-1     : tls    : 50 :  1 : set : SET, depth 1, with and without TLS
tls-get-1     : tls    : 50 :  1 : get : GET, depth 1, with and without TLS
tls-set-16    : tls    : 50 : 16 : set : SET, depth 16, with and without TLS
tls-get-16    : tls    : 50 : 16 : get : GET, depth 16, with and without TLS
events-set-1   : events : 50 :  1 : set : SET, synced, depth 1, with and without notifications
events-set-16  : events : 50 : 16 : set : SET, synced, depth 16, with and without notifications
events3-set-1  : events_three : 50 :  1 : set : SET on three servers, synced, depth 1, with and without notifications
events3-set-16 : events_three : 50 : 16 : set : SET on three servers, synced, depth 16, with and without notifications
passed-get-1  : passed : 50 :  1 : get : GET, depth 1, an own key and one that is forwarded
w1-lpush           : workers1 :  50 : 1 : lpush : LPUSH on one key
w1-zadd            : workers1 :  50 : 1 : zadd : ZADD on one key
w1-enqueue         : workers1 :  50 : 1 : enqueue : enqueue
w1-job             : workers1 :  50 : 1 : job : job
w1-script          : workers1 :  50 : 1 : script : a script with one INCR
w1-one-lpush       : workers1 :   1 : 1 : lpush : LPUSH, 1 connection
w1-one-job         : workers1 :   1 : 1 : job : job, 1 connection
w1-plain-get       : workers1 :  50 : 1 : get : GET
w1-plain-set       : workers1 :  50 : 1 : set : SET
w3-enqueue         : workers3 :  50 : 1 : enqueue : enqueue
w3-enqueue-2ms     : workers3 :  50 : 1 : enqueue --delay-ms 2 : enqueue
w3-300-enqueue-2ms : workers3 : 300 : 1 : enqueue --delay-ms 2 : enqueue, 300 connections
w3-job             : workers3 :  50 : 1 : job : job
w3-job-2ms         : workers3 :  50 : 1 : job --delay-ms 2 : job
w3-300-job-2ms     : workers3 : 300 : 1 : job --delay-ms 2 : job, 300 connections
w3-burst-10ms      : workers3 : 300 : 1 : push --once --delay-ms 10 : a burst of 300 enqueues
w3-tag             : workers3 :  50 : 1 : job --tagged-via all : job with a tag
w3-tag-primary     : workers3 :  50 : 1 : job --tagged-via primary : job with a tag, at its primary
w3-tag-other       : workers3 :  50 : 1 : job --tagged-via other : job with a tag, through another server
w3-mixed-2ms       : workers3 :   1 : 1 : mixed --delay-ms 2 : mixed, 1 connection
w3-pipeline-multi  : workers3 :   1 : 1000 : push --once : a pipeline of 1,000 enqueues
w3-pipeline-mixed  : workers3 :   1 : 167 : mixed --once : a pipeline of 1,002 mixed writes
w3-lpush           : workers3 :  50 : 1 : lpush : LPUSH on one key
w3-zadd            : workers3 :  50 : 1 : zadd : ZADD on one key
w3-sidekiq-2ms     : workers3 :  50 : 1 : sidekiq --delay-ms 2 : Sidekiq, 50 jobs at a time
w3-bullmq-2ms      : workers3 :  50 : 1 : bullmq --delay-ms 2 : BullMQ, 50 jobs at a time
w3-one-lpush       : workers3 :   1 : 1 : lpush : LPUSH, 1 connection
w3-one-enqueue     : workers3 :   1 : 1 : enqueue : enqueue, 1 connection
w3-one-job         : workers3 :   1 : 1 : job : job, 1 connection
w3-plain-get       : workers3 :  50 : 1 : get : GET
w3-plain-set       : workers3 :  50 : 1 : set : SET
w3-idle-xadd-1     : workers3 :   1 : 1 : xadd --pause 50ms : XADD, 1 idle consumer
w3-idle-xadd-300   : workers3 : 300 : 1 : xadd --pause 50ms : XADD, 300 idle consumers
w3-idle-brpop-1    : workers3 :   1 : 1 : brpop : a job for BRPOP over 1 queue
w3-idle-brpop-100  : workers3 :   1 : 1 : brpop --lists 100 : a job for BRPOP over 100 queues
w6-enqueue-2ms     : workers6 :  50 : 1 : enqueue --delay-ms 2 : enqueue
w6-job-2ms         : workers6 :  50 : 1 : job --delay-ms 2 : job
"

# Seconds a server may take to listen, and between two looks.
readonly start_seconds_max=30 look_seconds=0.1
# Seconds before each run of redis-benchmark in a pair.
readonly pause_seconds=0.3
# memcached's memory in MiB: enough that nothing is thrown out.
readonly memcached_mib=2048

usage() {
    cat <<TXT
Usage: scripts/bench.sh [OPTIONS]

Builds (release), starts kvserver, redis-server and memcached (those that are installed), puts the same load on
each in turn, and prints a Markdown table: medians of operations a second (p99 in brackets) and ratios.

Options:
  --row NAME         only this row, or several, as in 'resp-*'; may be repeated [default: all]
  --runs N           rounds a row; medians are shown [default: $runs]
  --seconds S        measured in each round, for each server [default: $seconds]
  --warmup S         before each measurement [default: $warmup]
  --requests N       in each round of redis-benchmark; five times as many at depth 16 [default: $requests]
  --keys N           keys of 100 B values [default: $keys]
  --keys-large N     keys of 100 KiB values [default: $keys_large]
  --elements N       in the collections of '*-zadd', 'size-*' and 'reply*'; ten times as many in 'memory-*' [default: $elements]
  --servers A,B,C    which servers; kvrocks is only in the rows 'w1-*' [default: $servers]
  --dir FOLDER       where the temporary folder is made; a real disk, for the synced rows [default: target]
  --before FOLDER    in the rows 'resp*' and 'w*', also measure the programs in this folder, such as those of the last release
  --sync-delay MS    in the rows 'w*', add this to every sync of all stores [default: what the row's name says, or 0]
  --help             show this

RINGCASK_BINARIES names a folder with kvserver and kvbench to use instead of building them.

Rows ('w1-*', 'w3-*' and 'w6-*' have so many servers, and 50 connections unless they say otherwise):
$(each_row | awk -F' *: *' '{ printf "  %-18s %s\n", $1, $6 }')
TXT
}

fail() {
    echo "${0##*/}: $1" >&2
    exit "${2:-1}"
}

note() {
    echo "${0##*/}: $1" >&2
}

each_row() {
    sed -e '/^$/d' -e 's/^ *//' <<<"$grid"
}

parse() {
    while [ $# -gt 0 ]; do
        case $1 in
        --help | -h)
            usage
            exit 0
            ;;
        --row | --runs | --seconds | --warmup | --requests | --keys | --keys-large | --elements | --servers | --dir | --before | --sync-delay)
            [ $# -ge 2 ] || fail "$1 needs a value; see --help" 2
            set_option "$1" "$2"
            shift 2
            ;;
        *) fail "unknown option $1; see --help" 2 ;;
        esac
    done
}

set_option() {
    case $1 in
    --row)
        grep -q "^${2/\*/[^ ]*} *:" < <(each_row) || fail "no row $2; see --help" 2
        rows+=("${2/\*/.*}")
        ;;
    --runs) runs=$2 ;;
    --seconds) seconds=$2 ;;
    --warmup) warmup=$2 ;;
    --requests) requests=$2 ;;
    --keys) keys=$2 ;;
    --keys-large) keys_large=$2 ;;
    --elements) elements=$2 ;;
    --servers) servers=$2 ;;
    --dir) parent=$2 ;;
    --before) before=$2 ;;
    --sync-delay)
        [[ $2 =~ ^[0-9]{1,3}(\.[0-9]+)?$ ]] || fail "--sync-delay needs milliseconds below 1000" 2
        # shellcheck disable=SC2034 # bench-workers.sh reads it.
        sync_delay=$2
        ;;
    esac
}

# Leaves in `servers` those that can be started, and says which cannot.
check_servers() {
    local name program found=()
    for name in ${servers//,/ }; do
        case $name in
        ringcask | kvrocks) program= ;;
        redis) program=redis-cli ;;
        memcached) program=memcached ;;
        *) fail "no server $name: ringcask, redis, memcached or kvrocks" 2 ;;
        esac
        if [ -n "$program" ] && ! command -v "$program" >/dev/null; then
            note "$program is not installed (Debian: apt-get install ${program/redis-cli/redis}); its column stays empty"
            continue
        fi
        found+=("$name")
    done
    [ ${#found[@]} -gt 0 ] || fail "no server to measure"
    servers=${found[*]}
}

build() {
    if [ -n "${RINGCASK_BINARIES-}" ]; then
        binaries=$RINGCASK_BINARIES
        return
    fi
    command -v cargo >/dev/null || fail "cargo is not installed; see https://rustup.rs"
    note "building (release) ..."
    cargo build --release --quiet --manifest-path "$top/Cargo.toml" -p kvbench -p kvserver -p ecs -p kvclient || fail "the build failed"
    local target
    target=$(cargo metadata --manifest-path "$top/Cargo.toml" --format-version 1 --no-deps |
        sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')
    binaries=${target:-$top/target}/release
}

# Ends what was started and removes its files.
stop() {
    local pid
    for pid in ${pids[@]+"${pids[@]}"}; do
        kill -TERM "$pid" 2>/dev/null || true
    done
    for pid in ${pids[@]+"${pids[@]}"}; do
        wait "$pid" 2>/dev/null || true
    done
    pids=() third=()
    addresses=()
    [ -z "$dir" ] || rm -rf "$dir"
    dir=
}

is_listening() {
    (: <>"/dev/tcp/127.0.0.1/$1") 2>/dev/null
}

free_port() {
    local tries
    for tries in {1..100}; do
        # Ten thousand above it a Redis Cluster needs another one: below those that the system gives to whoever asks for any.
        port=$((12000 + (RANDOM * 32768 + RANDOM) % 10000))
        is_listening "$port" || return 0
    done
    fail "no free port after $tries tries"
}

# Starts the servers of a group; addresses[name] is where each listens.
start() {
    local group=$1 name
    mkdir -p "$parent"
    dir=$(mktemp -d "$parent/bench.XXXXXX")
    if is_pair "$group"; then
        mkdir "$dir/ringcask" "$dir/redis"
        "start_pair_$group"
        return
    fi
    for name in ${servers//kvrocks/}; do
        [[ "$group $name" != "sync memcached" && "$group $name" != *"3 memcached" ]] || continue
        mkdir "$dir/$name"
        case $group in
        *3) "start_${name}_cluster" "$group" ;;
        *) "start_$name" "$group" ;;
        esac
    done
}

# launch PROGRAM NAME FLAG …: starts one of ours in the folder NAME, and sets `address`.
launch() {
    local program=$1 home=$dir/ringcask/$2
    shift 2
    "${wrapper[@]}" "$binaries/$program" --port 0 --dir "$home" --log-level warn "$@" </dev/null >"$home.out" 2>"$home.log" &
    pids+=($!)
    wait_until "$program" $! "$home.log" grep -qs listening "$home.out"
    read -r _ address <"$home.out"
}

start_ringcask() {
    local policy=never
    [ "$1" != sync ] || policy=always
    launch kvserver data --sync "$policy"
    addresses[ringcask]=$address
}

# start_ringcask_cluster GROUP FLAG …: ECS and three servers; ready when every slot has its three copies.
start_ringcask_cluster() {
    local policy=never ecs members=() i
    case $1 in
    always3) policy=always ;;
    second3) policy=interval=1000 ;;
    esac
    launch ecs ecs
    ecs=$address
    for i in 1 2 3; do
        launch kvserver "$i" --bootstrap "$ecs" --stay --sync "$policy" "${@:2}"
        members+=("$address")
    done
    wait_until "the cluster" $! "$dir/ringcask/ecs.log" has_all_copies "$ecs"
    addresses[ringcask]=$(IFS=,; echo "${members[*]}")
}

# start_ringcask_servers COUNT FLAG …: a standalone server or a settled cluster, which syncs every write.
start_ringcask_servers() {
    local ecs members=() i
    if [ "$1" -eq 1 ]; then
        launch kvserver 1 "${@:2}"
        addresses[ringcask]=$address
        return
    fi
    launch ecs ecs --log-level info --replicas $(($1 < 3 ? $1 : 3))
    ecs=$address
    for i in $(seq "$1"); do
        launch kvserver "$i" --bootstrap "$ecs" --stay "${@:2}"
        members+=("$address")
    done
    wait_until "the cluster" $! "$dir/ringcask/ecs.log" has_registered "$1"
    "$binaries/kvclient" cluster --ecs "$ecs" health --settled --wait 120 >/dev/null || fail "the cluster did not settle"
    addresses[ringcask]=$(IFS=,; echo "${members[*]}")
}

has_registered() {
    [ "$(grep -c ' registered' "$dir/ringcask/ecs.log")" -ge "$1" ]
}

has_all_copies() {
    "$binaries/kvclient" cluster --ecs "$1" status 2>/dev/null | grep -q 'slots have their 3 copies$'
}

# Three of Redis: a primary with two replicas, or three primaries of a Redis Cluster.
start_redis_cluster() {
    local ports=() i settings=(--appendonly no)
    case $1 in
    always3) settings=(--appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0) ;;
    second3) settings=(--appendonly yes --appendfsync everysec --auto-aof-rewrite-percentage 0) ;;
    never3) settings+=(--cluster-enabled yes) ;;
    esac
    for i in 1 2 3; do
        free_port
        ports+=("$port")
        mkdir "$dir/redis/$i"
        "${wrapper[@]}" redis-server --bind 127.0.0.1 --port "$port" --cluster-port $((port + 10000)) --dir "$dir/redis/$i" --save '' \
            --repl-diskless-sync-delay 0 "${settings[@]}" </dev/null >"$dir/redis/$i.log" 2>&1 &
        pids+=($!)
        wait_until redis-server $! "$dir/redis/$i.log" is_listening "$port"
    done
    if [ "$1" = never3 ]; then
        redis-cli --cluster create "127.0.0.1:${ports[0]}" "127.0.0.1:${ports[1]}" "127.0.0.1:${ports[2]}" \
            --cluster-yes >"$dir/redis/create.log" 2>&1 || fail "redis-cli could not make a cluster"
        wait_until "the Redis Cluster" $! "$dir/redis/create.log" is_redis "${ports[2]}" "cluster info" cluster_state:ok
        addresses[redis]=127.0.0.1:${ports[0]},127.0.0.1:${ports[1]},127.0.0.1:${ports[2]}
        return
    fi
    for i in 1 2; do
        redis-cli -p "${ports[$i]}" replicaof 127.0.0.1 "${ports[0]}" >/dev/null
        wait_until "a Redis replica" $! "$dir/redis/1.log" is_redis "${ports[$i]}" "info replication" master_link_status:up
    done
    addresses[redis]=127.0.0.1:${ports[0]}
}

# is_redis PORT COMMAND TEXT: whether what the command says holds the text.
is_redis() {
    # shellcheck disable=SC2086
    redis-cli -p "$1" $2 2>/dev/null | grep -q "$3"
}

# Redis may rewrite its log only if it wants to; here it need not, which is in its favour.
start_redis() {
    local persistence=(--appendonly no)
    [ "$1" != sync ] || persistence=(--appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0)
    free_port
    "${wrapper[@]}" redis-server --bind 127.0.0.1 --port "$port" --dir "$dir/redis" --save '' "${persistence[@]}" \
        </dev/null >"$dir/redis/log" 2>&1 &
    pids+=($!)
    wait_until redis-server $! "$dir/redis/log" is_listening "$port"
    addresses[redis]=127.0.0.1:$port
}

start_memcached() {
    local user=()
    [ "$(id -u)" -ne 0 ] || user=(-u root)
    free_port
    memcached -l 127.0.0.1 -p "$port" -U 0 -t 2 -m "$memcached_mib" -c 4096 ${user[@]+"${user[@]}"} \
        </dev/null >"$dir/memcached/log" 2>&1 &
    pids+=($!)
    wait_until memcached $! "$dir/memcached/log" is_listening "$port"
    addresses[memcached]=127.0.0.1:$port
}

# wait_until NAME PID LOG CONDITION …: waits for the condition while the process lives.
wait_until() {
    local name=$1 pid=$2 log=$3 looks=$((start_seconds_max * 10))
    shift 3
    until "$@"; do
        if ! kill -0 "$pid" 2>/dev/null; then
            tail -n 5 "$log" >&2
            fail "$name did not start"
        fi
        looks=$((looks - 1))
        [ "$looks" -gt 0 ] || fail "$name does not listen after $start_seconds_max s"
        sleep "$look_seconds"
    done
}

# Sets flags to kvbench's for the servers that run: the first is measured, the others are compared with it.
find_targets() {
    local name
    flags=()
    for name in $servers; do
        [ -n "${addresses[$name]-}" ] || continue
        if [ ${#flags[@]} -eq 0 ]; then
            flags+=(--proto "$name" -s "${addresses[$name]}")
        else
            flags+=(--compare "$name@${addresses[$name]}")
        fi
    done
}

# Runs kvbench on the servers.
client() {
    to_its_end "$binaries/kvbench" "${flags[@]}" "$@"
}

# Runs a program in the background, so that a signal to this script ends it at once.
to_its_end() {
    "$@" </dev/null &
    pids+=($!)
    wait $! || fail "${1##*/} failed"
}

load() {
    case $1 in
    memory) space=(--keys "$keys" --value-bytes 100) ;;
    large) space=(--keys "$keys_large" --value-bytes 100ki) ;;
    sync)
        space=(--keys "$keys" --value-bytes 100)
        return
        ;;
    always3 | second3)
        space=(--keys "$keys" --value-bytes 100 --pin --redis-wait 2)
        return
        ;;
    never3) space=(--keys "$keys" --value-bytes 100 --pin) ;;
    esac
    note "loading ..."
    client "${space[@]}" --load --ops 0 >&2
}

is_wanted() {
    local row
    [ ${#rows[@]} -gt 0 ] || return 0
    for row in "${rows[@]}"; do
        [[ ! $1 =~ ^$row$ ]] || return 0
    done
    return 1
}

# Says so if the machine is not quiet: the table would show that more than anything else.
check_quiet() {
    local load rest
    read -r load rest </proc/loadavg || return 0
    [ "${load%.*}" -lt 1 ] || note "the load average is $load: something else runs here, and these figures will be worth little"
}

head_of_table() {
    local versions=()
    [[ " $servers " != *" redis "* ]] || versions+=("redis $(redis-server --version | sed 's/.* v=\([^ ]*\).*/\1/')")
    [[ " $servers " != *" memcached "* ]] || versions+=("$(memcached --version) -t 2")
    echo "$(nproc) cores, client on the same machine; $runs rounds of $seconds s each, medians; operations a second, p99 in brackets."
    [ ${#versions[@]} -eq 0 ] || (IFS=,; echo "Compared with: ${versions[*]}." | sed 's/,/, /g')
    echo
    echo "| | ringcask | redis | memcached | ÷ redis | ÷ memcached |"
    echo "|---|---|---|---|---|---|"
}

is_pair() {
    [[ $1 =~ ^(resp|resp_sync|resp_three|empty|tls|events|events_three|passed)$ ]]
}

# These start the servers of a pair, and set `first` and `second` to the flags of redis-benchmark for each side.
start_pair_resp() {
    start_beside_redis "" memory
}

start_pair_resp_sync() {
    start_beside_redis "" sync
}

start_pair_resp_three() {
    start_beside_redis _cluster always3
}

# start_beside_redis SUFFIX GROUP: also sets `third` to the flags for the programs of --before. Clients use a cluster's last server.
start_beside_redis() {
    if [ -n "$before" ]; then
        mkdir -p "$dir/before/ringcask"
        dir=$dir/before binaries=$before "start_ringcask$1" "$2"
        third=(-r 100000 -d 100 -p "${addresses[ringcask]##*:}")
    fi
    "start_ringcask$1" "$2"
    "start_redis$1" "$2"
    first=(-r 100000 -d 100 -p "${addresses[ringcask]##*:}") second=(-r 100000 -d 100 -p "${addresses[redis]#*:}")
}

start_pair_empty() {
    rustc -O --edition 2024 --out-dir "$dir" "$top/crates/resp/examples/empty_server.rs"
    binaries=$dir launch empty_server data
    start_redis memory
    first=(-r 100000 -p "${address#*:}") second=(-r 100000 -p "${addresses[redis]#*:}")
}

start_pair_tls() {
    "$binaries/kvclient" local certs --dir "$dir" >/dev/null
    launch kvserver data --sync never --tls-mode allow --tls-cert "$dir/certs/server.pem" --tls-key "$dir/certs/server.key"
    second=(-r 100000 -p "${address#*:}")
    first=("${second[@]}" --tls --cacert "$dir/certs/ca.pem")
}

start_pair_events() {
    start_with_and_without_events 1
}

start_pair_events_three() {
    start_with_and_without_events 3
}

# start_with_and_without_events COUNT: the first side announces everything, and one subscriber hears each event.
start_with_and_without_events() {
    local socket
    mkdir -p "$dir/silent/ringcask"
    dir=$dir/silent start_ringcask_servers "$1"
    second=(-r 100000 -d 100 -p "${address#*:}")
    start_ringcask_servers "$1"
    first=(-r 100000 -d 100 -p "${address#*:}")
    wait_until "the setting" $! "$dir/ringcask/1.log" is_redis "${address#*:}" "config set notify-keyspace-events KEA" OK
    exec {socket}<>"/dev/tcp/127.0.0.1/${address#*:}"
    printf '%s\r\n' '*2' "\$10" PSUBSCRIBE "\$12" '__keyevent@*' >&"$socket"
    cat <&"$socket" >/dev/null &
    pids+=($!)
    exec {socket}>&-
}

# A server on standby has no keys, so it forwards everything.
start_pair_passed() {
    launch ecs ecs --replicas 1
    local ecs=$address
    launch kvserver 1 --sync never --stay --bootstrap "$ecs"
    first=(-r 100000 -p "${address#*:}")
    launch kvserver 2 --sync never --stay --bootstrap "$ecs" --standby
    second=(-r 100000 -p "${address#*:}")
    wait_until "the cluster" $! "$dir/ringcask/2.log" is_redis "${address#*:}" "set probe 1" OK
}

# Prints the requests a second of one run of redis-benchmark.
rate() {
    redis-benchmark --csv "$@" </dev/null | awk -F'","' 'END { print $2 }'
}

# Prints the median of an expression of awk over the rounds.
median() {
    awk "{ first = \$1; second = \$2; third = \$3; print $1 }" "$dir/rounds" | sort -g | sed -n "$(((runs + 1) / 2))p"
}

# measure_round WORK …: prints the rates of `first`, `second` and `third`. A store's merges and write-backs slow down whoever is
# next. So the sides take their turns in random order, each after a pause: any fixed order favours one of them.
measure_round() {
    local one other old=0 side
    for side in $(printf '%s\n' first second ${third[0]+third} | sort -R); do
        sleep "$pause_seconds"
        case $side in
        first) one=$(rate "${first[@]}" "$@") ;;
        second) other=$(rate "${second[@]}" "$@") ;;
        third) old=$(rate "${third[@]}" "$@") || old=0 ;;
        esac
    done
    echo "$one $other $old"
}

# measure_pair TITLE CONNECTIONS DEPTH COMMAND: fills both sides, measures them in turn, and prints a row.
measure_pair() {
    local work=(-c "$2" -P "$3" -n $(($3 > 1 ? 5 * requests : requests)))
    case $4 in
    script) work+=(eval "return redis.call('incr', KEYS[1])" 1 counter:__rand_int__) ;;
    *) work+=(-t "$4") ;;
    esac
    measure_round -t set -P 64 -n 300000 >/dev/null
    for _ in $(seq "$runs"); do
        measure_round "${work[@]}"
    done >"$dir/rounds"
    LC_ALL=C printf '| %s | %.0f | %.0f | %.2f × |' "$1" "$(median first)" "$(median second)" "$(median first/second)"
    [ ${#third[@]} -eq 0 ] || LC_ALL=C printf ' before: %.2f ×' "$(median third/second)"
    echo
}

measure() {
    local group=none name kind connections depth mix title
    while IFS=: read -r name kind connections depth mix title; do
        name=${name// /} kind=${kind// /}
        is_wanted "$name" || continue
        if [ "$kind" = txn ]; then
            has_transactions=true
            continue
        fi
        if [[ $kind == coll_* ]]; then
            [[ $servers != *redis* || $servers != *ringcask* ]] || has_collections=true
            continue
        fi
        if [[ $kind == workers* ]]; then
            [[ $servers != *ringcask* ]] || has_workers=true
            continue
        fi
        if is_pair "$kind"; then
            [[ $servers == *redis* && $servers == *ringcask* ]] || continue
            is_pair "$group" || printf '\n| redis-benchmark, 50 connections | first | second | first ÷ second |\n|---|---|---|---|\n'
            [ "$kind" = "$group" ] || { stop; start "$kind"; }
            group=$kind
            measure_pair "${title# }" "${connections// /}" "${depth// /}" "${mix// /}"
            [[ $kind != events* ]] || is_redis "${first[-1]}" "pubsub numpat" 1 || fail "the subscriber was disconnected"
            continue
        fi
        [ "$group" != none ] || head_of_table
        if [ "$kind" != "$group" ]; then
            stop
            group=$kind
            start "$group"
            find_targets
            [ ${#flags[@]} -gt 0 ] || continue
            load "$group"
        fi
        [ ${#flags[@]} -gt 0 ] || continue
        note "$name ..."
        client "${space[@]}" -c "${connections// /}" --depth "${depth// /}" --mix "${mix// /}" \
            --runs "$runs" --duration "$seconds" --warmup "$warmup" --row "${title# }"
    done < <(each_row)
}

main() {
    parse "$@"
    check_servers
    build
    check_quiet
    trap stop EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    measure
    stop
    [ -z "$has_transactions" ] || RINGCASK_BINARIES=$binaries to_its_end "$top/scripts/bench-transactions.sh" "$@"
    [ -z "$has_collections" ] || RINGCASK_BINARIES=$binaries to_its_end "$top/scripts/bench-collections.sh" "$@"
    [ -z "$has_workers" ] || RINGCASK_BINARIES=$binaries to_its_end "$top/scripts/bench-workers.sh" "$@"
}

# Other benchmarks of this folder read this file for its functions.
[ "${BASH_SOURCE[0]}" != "$0" ] || main "$@"
