#!/usr/bin/env bash
# Runs the quick tier: the tests of `cargo test --workspace`, without those that tests/tiers.txt gives another tier.
# The simulations use the processors while other tests wait for servers, and their output comes last.
# From anywhere: scripts/test.sh. To choose tests, use `cargo test`.
#
# Tests without time limits run beside the others, at idle priority. It starts three tests for each processor and at most
# 16, or RUST_TEST_THREADS in all. It builds faster than cargo alone, because it optimizes the libraries but not the test
# programs.
set -euo pipefail
case ${1-} in
'') ;;
-h | --help)
    sed -n '2,4s/^# //p' "${BASH_SOURCE[0]}"
    exit
    ;;
*)
    echo "test.sh: it takes nothing but --help; to choose tests, use cargo test" >&2
    exit 2
    ;;
esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/steps.bash

# The test programs that only compute, and have no time limits.
simulations=(coordinator gossip group lines machine messages scenarios sim)

# Most other tests wait, so several share a processor. tests/build.rs explains the numbers.
thread_count=$((3 * $(nproc)))
thread_count=${RUST_TEST_THREADS:-$((thread_count < 16 ? thread_count : 16))}

later_tests=$(scripts/tiers.sh tests ci slow all)
filters=(--exact)
for name in $later_tests; do
    filters+=("--skip=$name")
done

# Cargo has no flag that leaves out a test program, so it starts each through a runner. The first two arguments say what the runner
# does with a simulation and with any other program: `exec` runs it, and `true` skips it.
run_tests() {
    local pattern runner
    pattern=$(printf '|%s-*' "${simulations[@]}")
    runner="case \${0##*/} in ${pattern#|}) verb=$1 ;; *) verb=$2 ;; esac; \$verb \"\$0\" \"\$@\""
    shift 2
    cargo test --workspace --quiet --config "target.'cfg(all())'.runner = ['sh', '-c', '$runner']" "$@"
}

run_simulations() {
    run_tests exec true --tests -- "${filters[@]}"
}

run_other_tests() {
    run_tests true exec -- "${filters[@]}" --test-threads "$thread_count"
}

step build_tests
start_idle_job step run_simulations
trap stop_idle_job EXIT
step run_other_tests
finish_idle_job
printf '\nThe quick tests passed in %d s. docs/internals/testing.md says how to run the others.\n' "$SECONDS"
