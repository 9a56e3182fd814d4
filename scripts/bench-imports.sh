#!/usr/bin/env bash
# Measures an import, a backup and a restore of mixed keys on three servers that sync every write, and prints a table in Markdown.
set -euo pipefail

# shellcheck source-path=SCRIPTDIR source=bench.sh
. "${BASH_SOURCE[0]%/*}/bench.sh"

usage() {
    cat <<TXT
Usage: scripts/bench-imports.sh FOLDER [FOLDER...] KEYS

Each FOLDER has the programs of one version. A fifth of the KEYS are strings, hashes, lists, sets and sorted sets each, and a
collection has five elements. A version without \`backup --to\` restores the copies of \`backup --cluster\`. Needs GNU time.
TXT
}

write_keys() {
    awk -v count="$keys" 'BEGIN {
        words = "[\"alpha\",\"bravo\",\"charlie\",\"delta\",\"echo\"]"
        held[0] = sprintf("\"value\":\"%0100d\"", 0)
        held[1] = "\"hash\":[[\"a\",\"alpha\"],[\"b\",\"bravo\"],[\"c\",\"charlie\"],[\"d\",\"delta\"],[\"e\",\"echo\"]]"
        held[2] = "\"list\":" words
        held[3] = "\"set\":" words
        held[4] = "\"zset\":[[\"alpha\",1],[\"bravo\",2],[\"charlie\",3],[\"delta\",4],[\"echo\",5]]"
        for (n = 0; n < count; n++) printf "{\"key\":\"key:%d\",%s}\n", n, held[n % 5]
    }'
}

start_empty() {
    stop
    dir=$(mktemp -d "$scratch/servers.XXXXXX")
    mkdir "$dir/ringcask"
    start_ringcask_servers 3
}

# measure WORDS OF KVCLIENT: prints a row, if the cluster has all keys afterwards.
measure() {
    command time -f '%e %M' -o "$scratch/time" "$binaries/kvclient" -s "$address" "$@" >&2
    [ "$("$binaries/kvclient" -s "$address" keys | wc -l)" -eq "$keys" ] || fail "keys are missing after the $1"
    awk -v start="| $binaries | $1" -v count="$keys" \
        '{ printf "%s | %.1f | %d | %.1f |\n", start, $1, count / ($1 > 0 ? $1 : 0.01), $2 / 1024 }' "$scratch/time"
}

if [[ ${1-} == --help || ${1-} == -h ]]; then
    usage
    exit 0
fi
keys=${*: -1}
[[ $# -ge 2 && $keys =~ ^[1-9][0-9]*$ ]] || fail "name folders and a number of keys; see --help" 2
type -P time >/dev/null || fail "GNU time is not installed (Debian: apt-get install time)"
mkdir -p "$parent"
scratch=$(mktemp -d "$parent/bench.XXXXXX")
trap 'stop; rm -rf "$scratch"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
write_keys >"$scratch/keys.jsonl"
echo "| programs | work | seconds | keys a second | the client's peak MiB |"
echo '|---|---|---|---|---|'
for binaries in "${@:1:$#-1}"; do
    start_empty
    measure import "$scratch/keys.jsonl"
    if [[ $("$binaries/kvclient" backup --help) == *'--to '* ]]; then
        measure backup --to "$scratch/backup"
    else
        "$binaries/kvclient" -s "$address" backup --cluster "$scratch/backup" >&2
    fi
    start_empty
    measure restore --cluster "$scratch/backup"
    rm -r "$scratch/backup"
done
