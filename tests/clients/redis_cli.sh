#!/usr/bin/env bash
# redis-cli's pipe mode with 10,000 commands, its scans and statistics, and values of any bytes.
set -euo pipefail
cli=(redis-cli --no-auth-warning -u "redis://$1")
folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT

# Prints what went wrong if a command's output lacks a pattern.
expect() {
    local pattern=$1 output
    shift
    output=$("$@" 2>&1) || true
    grep -q -- "$pattern" <<<"$output" || {
        printf 'no "%s" in the output of: %s\n%s\n' "$pattern" "$*" "$output"
        exit 1
    }
}

awk 'BEGIN {
    for (i = 10000; i < 20000; i++)
        printf "*3\r\n$3\r\nSET\r\n$15\r\nredis_cli:%d\r\n$5\r\n%d\r\n", i, i
}' >"$folder/commands"
expect 'errors: 0, replies: 10000' "${cli[@]}" --pipe <"$folder/commands"

# A scan may repeat a key.
"${cli[@]}" --scan --pattern 'redis_cli:1????' | sort -u >"$folder/keys"
expect '^10000$' wc -l <"$folder/keys"
expect '^12345$' "${cli[@]}" get redis_cli:12345

# redis-cli keeps printing until its output is closed.
statistics() {
    stdbuf -oL "${cli[@]}" --stat -i 0.1 | head -n 4
}
expect '^[0-9]\+ .*[0-9][KMG] .*(+[0-9]\+)' statistics
expect 'Biggest string found .* has [0-9]* bytes' "${cli[@]}" --bigkeys

for byte in {0..255}; do
    printf '%b' "\\x$(printf %x "$byte")"
done >"$folder/bytes"
expect '^OK$' "${cli[@]}" -x set redis_cli:bytes <"$folder/bytes"
expect '^256$' "${cli[@]}" strlen redis_cli:bytes
# redis-cli ends a reply with a line feed.
"${cli[@]}" get redis_cli:bytes | head -c -1 | cmp - "$folder/bytes"

xargs -n 1000 "${cli[@]}" del <"$folder/keys" | awk '{ sum += $1 } END { print sum }' >"$folder/deleted"
expect '^10000$' cat "$folder/deleted"
