# Runs the steps of scripts/check.sh and .ci/run, which read this file.

# Runs a command under a heading, prints how long it took, and returns its exit code.
step() {
    local begun=$SECONDS code=0
    printf '\n== %s\n' "$*"
    "$@" || code=$?
    if [ "$code" -eq 0 ]; then
        echo "-- $((SECONDS - begun)) s: $*"
    else
        echo "${0##*/}: failed in: $* (after $((SECONDS - begun)) s)" >&2
    fi
    return "$code"
}

# Says why a check cannot run here. In continuous integration that is a failure.
skip() {
    if [ "${CI-}" = true ]; then
        echo "${0##*/}: may not be skipped in CI: $*" >&2
        return 1
    fi
    echo "SKIPPED: $*"
    skipped_count=$((skipped_count + 1))
}
skipped_count=0
