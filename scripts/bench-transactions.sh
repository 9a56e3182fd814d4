#!/usr/bin/env bash
# Measures the rows `txn-*` of scripts/bench.sh, which runs this with its own options: transactions that store several keys, on three
# Ringcask servers, three members of etcd, and a Redis with two replicas and WAIT 2. All sync every write, and are measured in turn.
#
# Ringcask and Redis get MULTI, a SET for each key, and EXEC from kvbench. etcd gets one Txn with a put for each key, at its leader.
set -euo pipefail

# shellcheck source-path=SCRIPTDIR source=bench-etcd.sh
. "${BASH_SOURCE[0]%/*}/bench-etcd.sh"
runs=5

row_of_table() {
    jq -rs --arg title "$1" "$jq_functions"'
        "| \($title) | \(cell("ringcask")) | \(cell("etcd")) | \(cell("redis")) | \(ratio("etcd")) × | \(ratio("redis")) × |"' <<<"$figures"
}

measure() {
    local name kind connections count title round common
    echo
    echo "| transactions a second (p50, p99) | ringcask | etcd | redis | ÷ etcd | ÷ redis |"
    echo "|---|---|---|---|---|---|"
    start always3
    while IFS=: read -r name kind connections _ count title; do
        if [ "${kind// /}" != txn ] || ! is_wanted "${name// /}"; then
            continue
        fi
        note "${name// /} ..."
        figures=
        common=(-c "${connections// /}" --transaction-keys "${count// /}" --keys "$keys" --value-bytes 100)
        common+=(--duration "$seconds" --warmup "$warmup")
        for ((round = 0; round < runs; round++)); do
            one_run ringcask "$binaries/kvbench" --proto redis -s "${addresses[ringcask]}" --mix set --pin --json "${common[@]}"
            one_run etcd "$etcd_client" --etcd "${addresses[etcd]}" "${common[@]}"
            one_run redis "$binaries/kvbench" --proto redis -s "${addresses[redis]}" --mix set --redis-wait 2 --json "${common[@]}"
        done
        row_of_table "${title# }"
    done < <(each_row)
}

parse "$@"
servers="ringcask etcd redis"
# etcd's client reads only digits.
keys=$(numfmt --from=si "${keys^^}")
run_beside_etcd etcd:etcd-server jq:jq redis-server:redis-server
