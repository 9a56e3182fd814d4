#!/usr/bin/env bash
# Measures what order costs the pipelines of one Redis client on three servers, and how long FLUSHALL of a million keys takes.
# From anywhere: scripts/bench-pipelines.sh. Prints Markdown; needs redis-cli. RINGCASK_BINARIES names a folder with the programs.
set -euo pipefail
if [ $# -gt 0 ]; then
    sed -n '2,3s/^# //p' "${BASH_SOURCE[0]}"
    [[ $1 == -h || $1 == --help ]] && exit || exit 2
fi
top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
if [ -z "${RINGCASK_BINARIES:-}" ]; then
    (cd "$top" && cargo build --release --quiet --bin ecs --bin kvserver --bin kvclient)
    export RINGCASK_BINARIES=$top/target/release
fi
mkdir -p "$top/target"
dir=$(mktemp -d "$top/target/bench.XXXXXX")
readonly pair_count=1000 round_count=5

local_cluster() { "$RINGCASK_BINARIES/kvclient" local --dir "$dir/$1" "${@:2}" >/dev/null; }

finish() {
    local name
    for name in usual ordered one; do local_cluster "$name" down; done
    rm -rf "$dir"
}

port_of() { sed 's/.*://' "$dir/$1/1/out"; }

# commands COUNT FORMAT: prints FORMAT for each number up to COUNT, which stands for each %d.
commands() { awk -v count="$1" -v format="$2" 'BEGIN { for (i = 0; i < count; i++) printf format, i, i }' | encode; }

encode() { awk '{ printf "*%d\r\n", NF; for (i = 1; i <= NF; i++) printf "$%d\r\n%s\r\n", length($i), $i }'; }

# Prints the seconds that a command takes.
seconds() {
    local begun_at=${EPOCHREALTIME/[.,]/}
    "$@" >/dev/null
    awk -v us=$((${EPOCHREALTIME/[.,]/} - begun_at)) 'BEGIN { printf "%.4f", us / 1e6 }'
}

# rate CLUSTER: the median of the commands a second in $dir/pipeline.
rate() {
    local took
    for _ in $(seq "$round_count"); do
        took=$(seconds redis-cli -p "$(port_of "$1")" --pipe <"$dir/pipeline")
        awk -v took="$took" -v count=$((2 * pair_count)) 'BEGIN { printf "%d\n", count / took }'
    done | sort -n | sed -n "$(((round_count + 1) / 2))p"
}

trap finish EXIT
trap 'exit 130' INT TERM
local_cluster usual up 3 --port 0
local_cluster ordered up 3 --port 0 -- --ordered-pipelines
printf '| commands a second, one connection | by default | with --ordered-pipelines |\n|---|---|---|\n'
for pair in 'SET a%d 1\nSET b%d 1' 'SET a%d 1\nEXPIRE a%d 900' 'SET a%d 1\nGET b%d' 'SET a%d 1\nINCR b%d'; do
    commands "$pair_count" "$pair\\n" >"$dir/pipeline"
    title=${pair//%d/}
    echo "| ${title/\\n/, } | $(rate usual) | $(rate ordered) |"
done
local_cluster ordered down
local_cluster one up 1 --port 0
echo
for name in one usual; do
    commands 500000 'SET a%d 1\nSET b%d 1\n' | redis-cli -p "$(port_of "$name")" --pipe >/dev/null
    took=$(seconds redis-cli -e -p "$(port_of "$name")" flushall async)
    echo "FLUSHALL of a million keys on ${name/usual/three}: $took s"
done
