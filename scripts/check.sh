#!/usr/bin/env bash
# What a change must pass before it is sent, in the order of how soon it tells: form, lints, the quick tests, documentation, scripts, licences.
# From anywhere: scripts/check.sh. Stops at the first failure and says which step it was. With CI=true no step may be skipped.
# With --quick it checks only form and lints, and runs the tests that need no server processes and no long simulations.
# With --no-tests it runs every step except the tests.
set -euo pipefail
is_quick=false
has_tests=true
case ${1-} in
'') ;;
--quick) is_quick=true ;;
--no-tests) has_tests=false ;;
-h | --help)
    sed -n '2,5s/^# //p' "${BASH_SOURCE[0]}"
    exit
    ;;
*)
    echo "check.sh: it takes nothing but --quick, --no-tests or --help" >&2
    exit 2
    ;;
esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."

source scripts/steps.bash

lint_clients() {
    local code=0
    tests/clients/run.sh --lint || code=$?
    [ "$code" -eq 3 ] || return "$code"
    skip "ruff, mypy and ESLint cannot be installed, because a registry cannot be reached"
}

step cargo fmt --all --check
step cargo clippy --workspace --all-targets --quiet -- -D warnings
if "$is_quick"; then
    quick_tests=(--lib --test tidy --test machine --test differential)
    step build_tests --quiet "${quick_tests[@]}"
    step cargo test --workspace --quiet "${quick_tests[@]}"
    printf '\nThe quick checks passed in %d s.\n' "$SECONDS"
    exit
fi
if "$has_tests"; then
    step scripts/test.sh
fi
# Private items are documented too, so a link to one leads somewhere.
RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" step cargo doc --workspace --no-deps --document-private-items --quiet
if command -v shellcheck >/dev/null; then
    step shellcheck scripts/*sh scripts/package/debian/p* scripts/package/*/*.sh bin/kvclient/src/deploy/*.sh tests/{clients,operations,released}/*.sh tests/containers/*sh tests/clients/*/*.sh tests/packages/* docs/examples/*.sh .ci/run
else
    skip "shellcheck is not installed"
fi
if command -v python3 >/dev/null && command -v npm >/dev/null; then
    step lint_clients
    step python3 -B -m unittest discover --quiet --start-directory scripts/bench
else
    skip "ruff, mypy, ESLint and the benchmark's tests need python3 and npm"
fi
if command -v cargo-deny >/dev/null; then
    step cargo deny --log-level error check licenses sources
else
    skip "cargo-deny is not installed"
fi
if [ "$skipped_count" -eq 0 ]; then
    printf '\nAll checks passed in %d s.\n' "$SECONDS"
else
    printf '\nNo check failed in %d s. Skipped steps: %d.\n' "$SECONDS" "$skipped_count"
fi
