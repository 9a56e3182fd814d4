#!/usr/bin/env bash
# redis-benchmark, one command at a time and 16 at once. Its MSET names one key ten times.
set -euo pipefail
for pipeline in 1 16; do
    output=$(redis-benchmark -u "redis://$1" \
        -t set,get,incr,mset,ping_inline,ping_mbulk -n 5000 -P "$pipeline" -q 2>&1 | tr '\r' '\n') || true
    for name in PING_INLINE PING_MBULK SET GET INCR 'MSET (10 keys)'; do
        grep -q "^$name: [0-9.]* requests per second" <<<"$output" || {
            printf 'no result for %s with -P %s\n%s\n' "$name" "$pipeline" "$output"
            exit 1
        }
    done
done
