#!/usr/bin/env bash
# Everything a change must pass, in the order of how soon it tells: form, lints, tests, documentation, scripts, licences.
# From anywhere: scripts/check.sh. Stops at the first failure and says which step it was.
set -euo pipefail
case ${1-} in
'') ;;
-h | --help)
    sed -n '2,3s/^# //p' "${BASH_SOURCE[0]}"
    exit
    ;;
*)
    echo "check.sh: it takes nothing but --help" >&2
    exit 2
    ;;
esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."

step=
trap '[ -z "$step" ] || echo "check.sh: failed in: $step" >&2' EXIT

run() {
    step="$*"
    printf '\n== %s\n' "$step"
    "$@"
}

run cargo fmt --all --check
run cargo clippy --workspace --all-targets --quiet -- -D warnings
# Most tests wait for timers and processes, so there is room for two on each processor.
RUST_TEST_THREADS=${RUST_TEST_THREADS:-$((2 * $(nproc)))} run cargo test --workspace --quiet
# Private items are documented too, so a link to one leads somewhere.
RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" run cargo doc --workspace --no-deps --document-private-items --quiet
if command -v shellcheck >/dev/null; then
    run shellcheck scripts/*.sh scripts/package/debian/p* tests/*.sh tests/clients/*.sh tests/clients/applications/*.sh tests/packages/* .ci/run
else
    echo "SKIPPED: shellcheck is not installed"
fi
if command -v python3 >/dev/null && command -v npm >/dev/null; then
    # It ends with 3, and says so, if a registry cannot be reached.
    run tests/clients/run.sh --lint || [ $? -eq 3 ]
else
    echo "SKIPPED: ruff and ESLint need python3 and npm"
fi
if command -v cargo-deny >/dev/null; then
    run cargo deny --log-level error check licenses sources
else
    echo "SKIPPED: cargo-deny is not installed"
fi
step=
printf '\nAll checks passed.\n'
