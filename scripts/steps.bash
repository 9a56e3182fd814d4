# Runs the steps of scripts/test.sh, scripts/check.sh and .ci/run, which read this file.
# The scripts in tests that install something read it too.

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

# Runs a program that installs packages. An installer can wait forever for a stalled download, so it
# is stopped after $RINGCASK_DOWNLOAD_SECONDS and started again. The default is four times what the
# slowest one needs. Any other failure is returned at once.
download() {
    local seconds_max=${RINGCASK_DOWNLOAD_SECONDS:-300}
    local try_count=3
    local try code
    for ((try = 1; try <= try_count; try++)); do
        code=0
        # The program stays in the caller's process group, so that Ctrl-C reaches it.
        timeout --foreground --kill-after=2 "$seconds_max" "$@" || code=$?
        # `timeout` exits with 124 after SIGTERM, and with 137 after SIGKILL.
        if [ "$code" -ne 124 ] && [ "$code" -ne 137 ]; then
            return "$code"
        fi
        echo "${0##*/}: stopped after $seconds_max s (try $try of $try_count): $*" >&2
    done
    echo "${0##*/}: on a slow network, raise RINGCASK_DOWNLOAD_SECONDS" >&2
    return "$code"
}

# Lets jemalloc use huge pages, which speeds up rustc, clippy and rustdoc. Redis reads the same
# variable, so call this only in a subshell that starts no servers.
use_huge_pages() {
    if [ -e /sys/kernel/mm/transparent_hugepage ]; then
        export MALLOC_CONF=${MALLOC_CONF-thp:always,metadata_thp:always}
    fi
}

# Builds the tests with these flags of `cargo test`. A later `cargo test` finds them built. A
# wrapper in RUSTC_WRAPPER replaces ours.
build_tests() (
    use_huge_pages
    CARGO_BUILD_RUSTC_WRAPPER=$PWD/scripts/rustc-for-tests.sh cargo test --workspace --no-run "$@"
)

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

# Starts a command in the background. It gets only the processor time that other processes leave, so it must have no time limits.
# The caller runs `stop_idle_job` when it exits.
start_idle_job() {
    idle_log=$(mktemp)
    # The job gets a process group of its own, so that all its processes can be stopped.
    set -m
    {
        chrt --idle --pid 0 "$BASHPID" || renice -n 19 -p "$BASHPID"
        "$@"
    } </dev/null >"$idle_log" 2>&1 &
    idle_job=$!
    set +m
}

# Waits for that command, prints its output, and returns its exit code.
finish_idle_job() {
    local code=0
    wait "$idle_job" || code=$?
    idle_job=
    cat "$idle_log"
    return "$code"
}

# Stops that command if it still runs, and removes its log.
stop_idle_job() {
    if [ -n "$idle_job" ]; then
        kill -- "-$idle_job" 2>/dev/null || true
    fi
    rm -f "$idle_log"
}
