#!/usr/bin/env bash
# Measures what a running scrub costs clients: one server scrubs without end at the default rate, and another never does.
#
# Usage: scripts/bench-scrub.sh [KEYS [ROUNDS]]     by default 600k values of 1,000 bytes, and 7 rounds
#
# The servers are measured in turn. The other one is paused meanwhile, because they share processors and disk.
set -euo pipefail
# shellcheck source=scripts/bench.sh
source "$(dirname "${BASH_SOURCE[0]}")/bench.sh"

declare -A pid_of

# start_paused NAME INTERVAL: starts a server, loads it, and pauses it.
start_paused() {
    launch kvserver "$1" --scrub-interval-s "$2"
    addresses[$1]=$address
    pid_of[$1]=${pids[-1]}
    to_its_end "$binaries/kvbench" -s "$address" --keys "$keys" --value-bytes 1000 --depth 16 --load --ops 0 >&2
    kill -STOP "${pid_of[$1]}"
}

# rate_of NAME FLAG …: prints the operations per second of one run.
rate_of() {
    kill -CONT "${pid_of[$1]}"
    "$binaries/kvbench" -s "${addresses[$1]}" --keys "$keys" --value-bytes 1000 --duration 2 --json "${@:2}" |
        grep -o '"ops_per_second": *[0-9.]*' | sed -n '1s/.*: *//p'
    kill -STOP "${pid_of[$1]}"
}

# compare TITLE FLAG …: prints a row with the median, the lowest and the highest ratio of the rounds.
compare() {
    for _ in $(seq "$runs"); do
        echo "$(rate_of scrubbing "${@:2}") $(rate_of idle "${@:2}")"
    done | LC_ALL=C awk '{ print $1 / $2 }' | LC_ALL=C sort -g | LC_ALL=C awk -v title="$1" '
        { ratios[NR] = $1 }
        END { printf "| %s | %.2f | %.2f to %.2f |\n", title, ratios[int((NR + 1) / 2)], ratios[1], ratios[NR] }'
}

stop_paused() {
    kill -CONT "${pid_of[@]}" 2>/dev/null || true
    stop
}

keys=${1:-600k} runs=${2:-7}
if ! [[ $keys =~ ^[0-9]+[km]?$ && $runs =~ ^[1-9][0-9]*$ ]]; then
    sed -n '2,6s/^# \?//p' "${BASH_SOURCE[0]}"
    [[ $keys == -h || $keys == --help ]] && exit 0 || exit 2
fi
build
check_quiet
trap stop_paused EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
mkdir -p "$parent"
dir=$(mktemp -d "$parent/bench.XXXXXX")
mkdir "$dir/ringcask"
start_paused scrubbing 1
start_paused idle 0
echo "| 50 connections | with a scrub ÷ without | rounds |"
echo "|---|---|---|"
compare "gets" --mix get
compare "gets, depth 16" --mix get --depth 16
compare "synced sets" --mix set
