#!/usr/bin/env bash
# Reads tests/tiers.txt. docs/internals/testing.md describes the tiers.
#
#   scripts/tiers.sh count           prints how many tests and scripts each tier has; builds the tests to list them
#   scripts/tiers.sh tests TIER…     prints the names of the tests that the table gives these tiers
#   scripts/tiers.sh scripts TIER…   prints their scripts and test programs, each with its arguments
#
# A TIER is ci, slow or all. `drawn` is the share of slow that the number in RINGCASK_DRAW chooses, and `undrawn` is the rest.
set -euo pipefail

# The slow lines are dealt in turn into this many shares. So each has the same chance, and each share has some of every area.
share_count=6

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
table=$top/tests/tiers.txt

wrong() {
    echo "tiers.sh: $1; see --help" >&2
    exit 2
}

# list tests|scripts TIER…
list() {
    local kind=$1 tier
    shift
    for tier; do
        case $tier in
        ci | slow | all) ;;
        drawn | undrawn) [[ ${RINGCASK_DRAW-} =~ ^[0-9]+$ ]] || wrong "$tier needs a number in RINGCASK_DRAW" ;;
        *) wrong "there is no tier $tier" ;;
        esac
    done
    awk -v kind="$kind" -v tiers=" $* " -v draw="${RINGCASK_DRAW-0}" -v share_count="$share_count" '
        !NF || /^#/ { next }
        { share = $1 != "slow" ? "-" : slow_count++ % share_count == draw % share_count ? "drawn" : "undrawn" }
        kind == ($2 ~ /\// ? "scripts" : "tests") && (index(tiers, " " $1 " ") || index(tiers, " " share " ")) {
            sub(/^[a-z]+ +/, "")
            print
        }' "$table"
}

# Counts what the test programs themselves list. It fails if they do not list a test of the table exactly once.
count() {
    awk '
        NR == FNR && (!NF || /^#/) { next }
        NR == FNR && $2 ~ /\// { script_count[$1]++; next }
        NR == FNR { tier_of[$2] = $1; next }
        sub(/: test$/, "") { test_count[$0 in tier_of ? tier_of[$0] : "quick"]++; listed_count[$0]++ }
        END {
            split("quick ci slow all", tiers)
            for (i = 1; i in tiers; i++) printf "%-5s %5d tests, %d scripts\n", tiers[i], test_count[tiers[i]], script_count[tiers[i]]
            for (name in tier_of) if (listed_count[name] != 1) {
                printf "tiers.sh: %d tests have the name %s\n", listed_count[name], name >"/dev/stderr"
                code = 1
            }
            exit code
        }' "$table" -
}

case ${1-} in
-h | --help) sed -n '2,8s/^# \?//p' "${BASH_SOURCE[0]}" ;;
count) cargo test --manifest-path "$top/Cargo.toml" --workspace --quiet --tests -- --list | count ;;
tests | scripts) list "$@" ;;
*) wrong "give count, tests or scripts" ;;
esac
