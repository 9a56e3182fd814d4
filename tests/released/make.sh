#!/usr/bin/env bash
# Writes the folders that a released version leaves behind, for the test that opens them with today's.
#
#   tests/released/make.sh BINARIES FOLDER
#
# BINARIES is the folder of `kvserver`, `ecs` and `kvclient` of that version, 0.1.16 or later. FOLDER is new, and is named after the commit. It gets:
#
#   {stopped,killed}/alone     a standalone server
#   {stopped,killed}/cluster   three servers and their ECS; databases 3 and 4 are pinned
#   killed/group               three servers and an ECS of three nodes, whose addresses are in `nodes`
#   */*/replies                what the servers answered to `read` for every key
#   */*/redis-replies          what they answered to the requests in `redis-reads`
#   */*/applications.json      their applications
#   */*/application-replies    what those answered to the requests in `application-reads`
#   backup, export.jsonl       a backup and an export of the plain databases of stopped/cluster
#   all.backup                 the file of its `backup --to`
#   history, history-time      its history, and the time of a moment with a key that was deleted later
set -euo pipefail
if [ $# != 2 ] || [ -e "$2" ]; then
    sed -n '2,17s/^# \{0,1\}//p' "$0" >&2
    exit 2
fi
binaries=$(cd "$1" && pwd)
mkdir -p "$2"
cd "$2"
work=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2>/dev/null || true; rm -rf "$work"' EXIT

# start NAME PROGRAM FLAG...: starts it, sets `at` to its address, and adds it to `pids`.
start() {
    local name=$1 program=$2
    shift 2
    : >"$work/$name"
    "$binaries/$program" --port 0 "$@" >"$work/$name" 2>"$work/$name.log" &
    pids+=("$!")
    until at=$(sed -n 's/^listening //p' "$work/$name") && [ -n "$at" ]; do
        kill -0 "$!" || { cat "$work/$name.log" >&2 && exit 1; }
        sleep 0.05
    done
}

ask() { nc -N "${at%:*}" "${at#*:}" | tr -d '\r'; }

# puts LENGTH: strings of every kind (text, bytes, empty, overwritten, deleted), and 70 of that length.
puts() {
    printf 'put city Reykjav\xc3\xadk\nput empty \nput a\\skey two lines:\\nof text\nput bytes \\0\\xff\\r\\\\\n'
    printf 'put twice first\nput twice second\nput gone soon\ndelete gone\nput back old\ndelete back\nput back new\n'
    local n
    for n in $(seq 1 70); do printf 'put key%d %0*d\n' $((n % 50)) "$1" "$n"; done
}
keys='city empty a\skey bytes twice gone back session ended once pair1 pair2'
reads() {
    local key
    for key in $keys $(seq -f 'key%.0f' 0 49); do printf 'read %s\n' "$key"; done
}

# encode WORD...: prints a Redis request.
encode() {
    local LC_ALL=C word
    printf '*%d\r\n' $#
    for word; do printf '$%d\r\n%s\r\n' "${#word}" "$word"; done
}

# Sends encoded requests, and prints the replies. Fails if one is an error.
send_redis() {
    nc -N "${at%:*}" "${at#*:}" | tee "$work/replies"
    ! grep -a '^-[A-Z]' "$work/replies" >&2
}

# Does the same with a request for each line of words.
ask_redis() {
    local LC_ALL=C words
    while read -ra words; do encode "${words[@]}"; done | send_redis
}

# Each type twice: within its head, and with several pages of 1 KiB. Expiries are in the year 2128.
redis_writes() {
    local n members=(member-of-a-collection-{1..100}) fields=() scores=()
    for n in {1..100}; do
        fields+=("field$n" "${members[n - 1]}")
        scores+=("$n.5" "${members[n - 1]}")
    done
    echo MULTI
    for n in {1..100}; do echo "XADD paged:stream $n-1 job number-$n"; done
    cat <<END
EXEC
MSET pair1 a pair2 b
INCRBY counter 41
SETBIT bits 100 1
SET expiring text PXAT 5000000000000
RPUSH small:list a Reykjavík $(printf '\xff\x01') a
HSET small:hash name Ada born 1815
SADD small:set 1 2 three
ZADD small:zset -inf low 0.1 middle inf high
XADD small:stream 1-1 a b c d
XGROUP CREATE small:stream workers 0
XGROUP CREATE empty:stream workers 0 MKSTREAM
RPUSH paged:list ${members[*]}
LPOP paged:list
LSET paged:list 50 $(printf '%02000d' 7)
HSET paged:hash ${fields[*]}
HDEL paged:hash field7
SADD renamed ${members[*]}
RENAME renamed paged:set
ZADD paged:zset ${scores[*]}
XGROUP CREATE paged:stream workers 0
XGROUP CREATE paged:stream late 90-1
XREADGROUP GROUP workers ada COUNT 3 STREAMS paged:stream >
XREADGROUP GROUP workers bob COUNT 2 STREAMS paged:stream >
XACK paged:stream workers 2-1
XDEL paged:stream 100-1
PEXPIREAT small:set 5000000000001
PEXPIREAT paged:hash 5000000000002
RPUSH expired ${members[*]}
PEXPIRE expired 1
SELECT 1
SET counter other PXAT 5000000000003
RPUSH paged:list ${members[*]}
SELECT 2
SET flushed soon
FLUSHDB
SELECT 15
HSET small:hash database last
RPUSH deleted ${members[*]}
DEL deleted
END
}

# Hashes with expiring fields, and notifications. Some fields expire a minute later, when the servers have ended.
field_writes() {
    local n fields=()
    for n in {1..100}; do fields+=("field$n" "member-of-a-collection-$n"); done
    cat <<END
CONFIG SET notify-keyspace-events Eh
HSET fields:small name Ada token secret due soon
HPEXPIREAT fields:small 5000000000004 FIELDS 1 token
HEXPIRE fields:small 60 FIELDS 1 due
HSET fields:paged ${fields[*]}
HPEXPIREAT fields:paged 5000000000005 FIELDS 1 field7
HPEXPIREAT fields:paged 5000000000006 FIELDS 1 field77
HEXPIRE fields:paged 60 FIELDS 2 field1 field99
HSET fields:due only soon
HEXPIRE fields:due 60 FIELDS 1 only
END
}

# Strings in pages, a list with elements in both buffers of its head, and a key of the greatest length.
long_writes() {
    local members=(element-of-a-long-list-{1..100})
    cat <<END
SET long:string $(printf '%016500d' 1)
SETRANGE long:string 990 across-two-chunks
APPEND long:string appended
PEXPIREAT long:string 5000000000007
SETBIT long:bits 7 1
SETBIT long:bits 200000 1
RPUSH long:list ${members[*]}
LPUSH long:list left1 left2 left3
RPUSH long:list right1 right2 right3
LPOP long:list
RPOP long:list
SET $(printf '%04096d' 4) long-key
END
}

# JSON documents, an index of them and one of hashes, and a string that a new deadline moves into a single page.
document_writes() {
    cat <<END
JSON.SET book:1 $ {"title":"Emma","year":1815,"tags":["novel","old"],"place":[1,0]}
JSON.SET book:2 $ {"title":"Ulysses","year":1922,"tags":["novel"],"place":[0,1],"text":"$(printf '%020000d' 2)"}
FT.CREATE books ON JSON PREFIX 1 book: SCHEMA $.title AS title TEXT $.year AS year NUMERIC SORTABLE $.tags[*] AS tag TAG $.place AS place VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2
JSON.SET book:3 $ {"title":"Faust","year":1808,"tags":["play"],"place":[1,1]}
JSON.ARRAPPEND book:3 $.tags "old"
PEXPIREAT book:3 5000000000010
FT.CREATE dropped SCHEMA name TAG
FT.DROPINDEX dropped
SET single:page $(printf '%05000d' 5) PXAT 5000000000011
PEXPIREAT single:page 5000000000012
SELECT 3
FT.CREATE people PREFIX 1 person: SCHEMA name TEXT born NUMERIC SORTABLE
HSET person:1 name Ada born 1815
HSET person:2 name Alan born 1912
JSON.SET pinned:document $ [1,2.5,null,true]
END
}

# A library of functions and the empty key, which lines of words cannot express.
encoded_writes() {
    encode FUNCTION LOAD "#!lua name=sums
redis.register_function('add', function(keys, args) return redis.call('incrby', keys[1], args[1]) end)"
    encode SET '' empty-key
}

# Databases that clusters have pinned: one with each type in pages, and one that is flushed. The first has its own channels.
pinned_writes() {
    local n members=(member-of-a-collection-{1..100}) fields=() scores=()
    for n in {1..100}; do
        fields+=("field$n" "${members[n - 1]}")
        scores+=("$n" "${members[n - 1]}")
    done
    cat <<END
CONFIG SET own-channels-databases 3
SELECT 3
MSET counter 7 {a}tagged 1 {b}tagged 2 gone soon
DEL gone
SET expiring text PXAT 5000000000008
SET long:string $(printf '%016500d' 3)
APPEND long:string appended
RPUSH paged:list ${members[*]}
HSET paged:hash ${fields[*]}
SADD paged:set ${members[*]}
ZADD paged:zset ${scores[*]}
XADD jobs 1-1 job first
XGROUP CREATE jobs workers 0
XREADGROUP GROUP workers ada STREAMS jobs >
SELECT 4
RPUSH flushed ${members[*]}
FLUSHDB
SET after flush
END
}

redis_reads() {
    local size
    for size in small paged; do
        printf 'PEXPIRETIME %s\n' "$size":{list,hash,set,zset,stream}
        cat <<END
LRANGE $size:list 0 -1
HGETALL $size:hash
SMEMBERS $size:set
ZRANGE $size:zset 0 -1 WITHSCORES
XRANGE $size:stream - +
XINFO GROUPS $size:stream
XPENDING $size:stream workers
END
    done
    cat <<END
HGET paged:hash field77
SISMEMBER paged:set member-of-a-collection-77
ZRANK paged:zset member-of-a-collection-77
XINFO GROUPS empty:stream
MGET pair1 pair2 counter bits expiring city bytes empty
PEXPIRETIME expiring
EXISTS expired renamed
GET long:string
PEXPIRETIME long:string
STRLEN long:bits
BITCOUNT long:bits
BITPOS long:bits 1 1
LRANGE long:list 0 -1
GET $(printf '%04096d' 4)
JSON.GET book:1
JSON.GET book:2
JSON.GET book:3
PEXPIRETIME book:3
FT._LIST
FT.SEARCH books @tag:{old} SORTBY year RETURN 1 title
FT.SEARCH books ulysses NOCONTENT
GET single:page
PEXPIRETIME single:page
SELECT 1
GET counter
PEXPIRETIME counter
LRANGE paged:list 0 -1
SELECT 2
KEYS *
SELECT 3
MGET counter {a}tagged {b}tagged gone expiring
PEXPIRETIME expiring
GET long:string
LRANGE paged:list 0 -1
HGETALL paged:hash
SMEMBERS paged:set
ZRANGE paged:zset 0 -1
XRANGE jobs - +
XPENDING jobs workers
JSON.GET pinned:document
FT.SEARCH people * SORTBY born DESC RETURN 1 name
SELECT 4
KEYS *
SELECT 15
KEYS *
HGETALL small:hash
END
}

# password WORD: prints an application's password.
password() { printf 'rca_%s%026d\n' "$1" 0; }

# Adds an application of each kind, and removes one. `shop` has two passwords and one that only reads, and `legacy` adopts database 5.
add_applications() {
    local name flags
    printf 'SELECT 5\nSET adopted before\n' | ask_redis >/dev/null
    while read -r name flags; do
        password "$name" >"$work/password"
        [ "$name" != shop ] || password second >>"$work/password"
        # shellcheck disable=SC2086
        "$binaries/kvclient" -s "$at" app add "$name" $flags --password-file "$work/password" >/dev/null 2>&1
    done <<END
mail --queue
gone --store
shop --store --databases 2 --maxmemory 32MiB --deny flushall
pages --cache --maxmemory 16MiB --cluster-clients
legacy --adopt 5
END
    password reader >"$work/password"
    "$binaries/kvclient" -s "$at" app password shop --read-only --password-file "$work/password" >/dev/null 2>&1
    printf 'AUTH %s\nSET removed soon\n' "$(password gone)" | ask_redis >/dev/null
    "$binaries/kvclient" -s "$at" app remove gone --yes >/dev/null 2>&1
}

# Adds the closed application `archive`, whose key and library a swap has brought.
add_closed_application() {
    local name
    for name in archive staging; do
        password "$name" >"$work/password"
        "$binaries/kvclient" -s "$at" app add "$name" --store --pinned --maxmemory 8MiB --password-file "$work/password" >/dev/null 2>&1
    done
    {
        encode AUTH "$(password staging)"
        encode SET owner staging
        encode FUNCTION LOAD "#!lua name=years
redis.register_function('year', function() return 1815 end)"
    } | send_redis >/dev/null
    "$binaries/kvclient" -s "$at" app swap archive staging >/dev/null 2>&1
    "$binaries/kvclient" -s "$at" app remove staging --yes >/dev/null 2>&1
    "$binaries/kvclient" -s "$at" app close archive >/dev/null 2>&1
}

# The key `owner` is in each application, with another value.
application_writes() {
    local name jobs=(job-in-the-queue-of-mail-{1..60})
    for name in mail shop pages legacy; do printf 'AUTH %s\nSET owner %s\n' "$(password $name)" $name; done
    cat <<END
AUTH $(password mail)
RPUSH jobs ${jobs[*]}
LMOVE jobs running LEFT RIGHT
ZADD scheduled 5 later
AUTH $(password pages)
SET page text PXAT 5000000000009
AUTH $(password shop)
HSET cart apples 3
SELECT 1
SET owner second-database
JSON.SET item:1 $ {"color":"red"}
JSON.SET item:2 $ {"color":"blue"}
FT.CREATE items ON JSON PREFIX 1 item: SCHEMA $.color AS color TAG
END
}

application_library() {
    encode AUTH "$(password shop)"
    encode FUNCTION LOAD "#!lua name=prices
redis.register_function('price', function() return 7 end)"
}

application_reads() {
    local name
    for name in mail shop pages legacy; do printf 'AUTH %s\nMGET owner\nEXISTS removed\n' "$(password $name)"; done
    cat <<END
GET adopted
AUTH $(password mail)
LRANGE jobs 0 -1
LRANGE running 0 -1
ZRANGE scheduled 0 -1
AUTH $(password pages)
GET page
PEXPIRETIME page
AUTH $(password second)
HGETALL cart
FCALL price 0
EXISTS mistake
SELECT 1
GET owner
FT.SEARCH items @color:{red}
END
}

moment_count() { find history -name '*.moment' | wc -l; }

# change_shop REQUEST: executes it in `shop`, and waits for the next moment of the history.
change_shop() {
    local count
    count=$(moment_count)
    printf 'AUTH %s\n%s\n' "$(password shop)" "$1" | ask_redis >/dev/null
    until [ "$(moment_count)" -gt "$count" ]; do sleep 0.2; done
}

# Records a history, during which a key of `shop` is written and deleted.
record_history() {
    mkdir history
    "$binaries/kvclient" -s "$at" backup --to history --follow --every 1s --with-caches 2>/dev/null &
    local recorder=$!
    until [ "$(moment_count)" -gt 0 ]; do sleep 0.2; done
    change_shop 'SET mistake made'
    # The time has whole seconds, and must lie between the two moments.
    sleep 1
    date -u +%FT%TZ >history-time
    change_shop 'DEL mistake'
    kill "$recorder"
    wait "$recorder" || true
}

# record FOLDER SERVER...: writes Redis's types and the settings of caches, and keeps what the servers then answer.
record() {
    local at=$2
    redis_writes | ask_redis >/dev/null
    field_writes | ask_redis >/dev/null
    long_writes | ask_redis >/dev/null
    pinned_writes | ask_redis >/dev/null
    document_writes | ask_redis >/dev/null
    encoded_writes | send_redis >/dev/null
    # Neither limit is reached.
    echo CONFIG SET maxmemory 1gb maxmemory-policy volatile-lfu | ask_redis >/dev/null
    "$binaries/kvclient" -s "$at" cache --database 1 --maxmemory 64MiB --policy allkeys-lru >/dev/null
    add_applications
    application_writes | ask_redis >/dev/null
    application_library | send_redis >/dev/null
    add_closed_application
    # This leaves the file `scrub`.
    "$binaries/kvclient" -s "$at" cluster verify >/dev/null
    ask_redis <redis-reads >"$1/redis-replies"
    ask_redis <application-reads >"$1/application-replies"
    "$binaries/kvclient" -s "$at" app list --json >"$1/applications.json" 2>/dev/null
    for at in "${@:2}"; do reads | ask; done >"$work/lines"
    grep -av ^server_ "$work/lines" | sort -u >"$1/replies"
}

# fill_cluster FOLDER ECS: starts three servers, and writes all keys.
fill_cluster() {
    local n servers=()
    for n in 1 2 3; do
        start "server$n" kvserver --dir "$1/server$n" --file-bytes 64KiB --bootstrap "$2" --stay
        servers+=("$at")
    done
    "$binaries/kvclient" -s "$at" cluster health --settled --wait 60 >/dev/null
    for n in 3 4; do "$binaries/kvclient" -s "$at" cluster pin $n >/dev/null; done
    # Each server takes the writes of its own slots and refuses the others.
    for at in "${servers[@]}"; do
        puts 9 | ask >/dev/null
        printf 'with ttl=3000000000000 put session for a hundred years\nwith ttl=1 put ended at once\nwith id=77:1 if=absent put once only\n' |
            ask >/dev/null
    done
    record "$1" "${servers[@]}"
}

# end SIGNAL: ends all processes.
end() {
    kill "-$1" "${pids[@]}"
    wait "${pids[@]}" 2>/dev/null || true
    pids=()
}

redis_reads >redis-reads
application_reads >application-reads
for signal in TERM KILL; do
    name=$([ $signal = TERM ] && echo stopped || echo killed)
    mkdir -p "$name/alone" "$name/cluster"
    start alone kvserver --dir "$name/alone/server" --file-bytes 64KiB
    # Enough for several data files.
    puts 999 | ask >/dev/null
    record "$name/alone" "$at"
    end $signal

    start ecs ecs --dir "$name/cluster/ecs" --slots 16
    fill_cluster "$name/cluster" "$at"
    if [ $signal = TERM ]; then
        "$binaries/kvclient" -s "$at" backup --cluster "$work/backup" >/dev/null
        cp -r "$work/backup" .
        "$binaries/kvclient" -s "$at" backup --to all.backup >/dev/null
        "$binaries/kvclient" -s "$at" export --without applications,functions export.jsonl
        record_history
    fi
    end $signal
done

# The test must start the nodes at the same addresses, so these are ones that nothing else uses.
nodes=
for n in 1 2 3; do
    start "ecs$n" ecs --dir "killed/group/ecs$n" --slots 16 --address "127.51.52.$n" --port 9752 ${nodes:+--join "$nodes"}
    nodes+=${nodes:+,}$at
done
echo "$nodes" >killed/group/nodes
until echo nodes | ask | grep -q '"spare_count":1'; do sleep 0.1; done
fill_cluster killed/group "$nodes"
end KILL

# These hold no data, and each start makes them anew.
find . \( -name LOCK -o -name RESERVE \) -delete
