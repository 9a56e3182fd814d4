#!/usr/bin/env bash
# Takes the manual's picture of the ECS's web page, docs/pictures/page.png, of a cluster under load.
# It needs chromium. RINGCASK_BINARIES names a folder with the programs; by default they are built.
set -euo pipefail
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
binaries=${RINGCASK_BINARIES:-$("$top/scripts/cluster.sh" build)}
dir=$(mktemp -d)
load=

clean_up() {
    [ -z "$load" ] || kill "$load" || true
    "$binaries/kvclient" local down --dir "$dir/cluster" >/dev/null || true
    rm -rf "$dir"
}
trap clean_up EXIT

said=$("$binaries/kvclient" local up 4 --dir "$dir/cluster")
page=$(grep -om1 'http://[^ ]*' <<<"$said")
server=$(awk '$1 == 1 { print $2; exit }' <<<"$said")
seq 2000 | sed 's/.*/put session:& a value/' | "$binaries/kvclient" -s "$server" import - >/dev/null
"$binaries/kvclient" -s "$server" backup --to "$dir/backup"
"$binaries/kvbench" -s "$server" --keys 1k --mix set --connections 2 --rate 200 --duration 600 >/dev/null &
load=$!

# Servers count their keys only while the page asks, and the rates need two samples.
for _ in {1..8}; do
    curl --silent --fail --output /dev/null "${page}status.json"
    sleep 1
done
flags=(--headless --disable-gpu --disable-background-networking --disable-component-update --no-first-run --hide-scrollbars)
# Chromium does not start as root otherwise.
[ "$(id -u)" != 0 ] || flags+=(--no-sandbox)
chromium "${flags[@]}" --user-data-dir="$dir/browser" --window-size=1100,870 --virtual-time-budget=1500 \
    --screenshot="$top/docs/pictures/page.png" "$page" 2>/dev/null
