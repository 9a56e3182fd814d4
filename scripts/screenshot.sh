#!/usr/bin/env bash
# Takes the manual's picture of the ECS's web page, docs/pictures/page.png, of a cluster under load.
# It needs chromium and redis-cli. RINGCASK_BINARIES names a folder with the programs; by default they are built.
set -euo pipefail
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
binaries=${RINGCASK_BINARIES:-$("$top/scripts/cluster.sh" build)}
dir=$(mktemp -d)
load=()

clean_up() {
    [ "${#load[@]}" = 0 ] || kill "${load[@]}" || true
    "$binaries/kvclient" local down --dir "$dir/cluster" >/dev/null || true
    rm -rf "$dir"
}
trap clean_up EXIT

said=$("$binaries/kvclient" local up 4 --dir "$dir/cluster")
page=$(grep -om1 'http://[^ ]*' <<<"$said")
server=$(awk '$1 == 1 { print $2; exit }' <<<"$said")

# add NAME FLAG...: adds an application, and prints its address.
add() {
    "$binaries/kvclient" -s "$server" app add "$@" | grep -om1 'redis://[^ ]*'
}

# repeat ADDRESS PAUSE COMMAND...: sends a command again and again, on a connection of its own.
repeat() {
    redis-cli --no-auth-warning -u "$1" -r -1 -i "$2" "${@:3}" >/dev/null &
    load+=($!)
}

pages=$(add pages --cache --maxmemory 8MiB)
sessions=$(add sessions --store --maxmemory 16MiB)
shop=$(add shop --queue --maxmemory 64MiB)
value=$(printf '%04000d' 0)
seq 2100 | sed "s/.*/SET page:& $value/" | redis-cli --no-auth-warning -u "$pages" --pipe >/dev/null
seq 1400 | sed "s/.*/SET session:& $value/" | redis-cli --no-auth-warning -u "$sessions" --pipe >/dev/null
seq 1800 | sed "s/.*/RPUSH orders $value/" | redis-cli --no-auth-warning -u "$shop" --pipe >/dev/null
"$binaries/kvclient" -s "$server" backup --to "$dir/backup"
for number in 1 2 3 4 5; do
    repeat "$pages" 0.01 GET "page:$number"
done
repeat "$pages" 0.2 EVAL "redis.call('SET', 'page:' .. redis.call('TIME')[2], ARGV[1])" 0 "$value"
repeat "$sessions" 0.02 GET session:1
repeat "$sessions" 0.02 GET session:2
repeat "$shop" 0.05 LINDEX orders 0
repeat "$shop" 0.5 LMOVE orders orders LEFT RIGHT

# Servers count their keys only while the page asks, and the applications' rates cover ten seconds.
for _ in {1..16}; do
    curl --silent --fail --output /dev/null "${page}status.json"
    sleep 1
done
flags=(--headless --disable-gpu --disable-background-networking --disable-component-update --no-first-run --hide-scrollbars)
# Chromium does not start as root otherwise.
[ "$(id -u)" != 0 ] || flags+=(--no-sandbox)
chromium "${flags[@]}" --user-data-dir="$dir/browser" --window-size=1100,1245 --virtual-time-budget=1500 \
    --screenshot="$top/docs/pictures/page.png" "$page" 2>/dev/null
